//! Ports in use.

use std::net::{TcpListener, UdpSocket};

use super::serve;
use crate::process::cluster::Cluster;

#[test]
fn peer_port_in_use_is_named_with_its_protocol() {
    let cluster = Cluster::new(1);
    let address = cluster.ports(1).peer;
    let _bound = UdpSocket::bind(address).unwrap();
    serve(&cluster, &["--bootstrap"]).expect(69, &["UDP", &address.to_string(), "in use"]);
}

#[test]
fn client_port_in_use_is_named_with_its_protocol() {
    let cluster = Cluster::new(1);
    let address = cluster.ports(1).client;
    let _bound = UdpSocket::bind(address).unwrap();
    serve(&cluster, &["--bootstrap"]).expect(69, &["UDP", &address.to_string(), "in use"]);
}

#[test]
fn http_port_in_use_is_named_with_its_protocol() {
    let cluster = Cluster::new(1);
    let address = cluster.ports(1).http;
    let _bound = TcpListener::bind(address).unwrap();
    serve(&cluster, &["--bootstrap"])
        .expect(69, &["TCP", &address.to_string(), "in use", "listen_http"]);
}

/// No errors: the configuration may be one of another machine.
#[test]
fn check_warns_of_ports_that_cannot_be_bound() {
    let mut cluster = Cluster::new(1);
    let [peer, http] = [cluster.ports(1).peer, cluster.ports(1).http];
    let bound = (UdpSocket::bind(peer).unwrap(), TcpListener::bind(http).unwrap());
    let warnings = [format!("UDP {peer} cannot be bound"), format!("TCP {http} cannot be bound")];
    cluster.check(1, &[]).expect(0, &[&warnings[0], &warnings[1], "is valid"]);
    // An address for documentation, which no machine has.
    cluster
        .check(1, &["--listen-client=192.0.2.1:7001"])
        .expect(0, &["warning: UDP 192.0.2.1:7001 cannot be bound", "is valid"]);
    drop(bound);

    cluster.start(1);
    cluster.elected();
    let of_running = cluster.check(1, &[]);
    assert!(!of_running.printed().contains("cannot be bound"), "{}", of_running.printed());
    cluster.stop();
}
