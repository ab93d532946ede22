//! etcd's flags for sockets and for the log.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use raft_server::loopback_ports::LoopbackPorts;
use raft_transport_quic::tls::issuer::Template;
use rustls::{ClientConnection, StreamOwned, version};
use serde_json::Value;

use super::flags::Members;
use crate::http_text::{exchange, request};
use crate::process::poll::{PATIENCE, until_contains};
use crate::process::tls_files::{builder, presenting, roots, write_certificate};

const READY: &str = "ready to serve client requests";
const MUTUAL_TLS: &str = "--cert-file=own.pem --key-file=own.key --trusted-ca-file=ca.pem";

/// One member that is ready. The certificate `own` is for it and for its clients.
fn started(flags: &str) -> Members {
    let mut members = Members::new(1);
    let authority = Template::authority("ca").self_signed().unwrap();
    let own = Template::new("own").host_name("localhost").years(2020, 2100);
    write_certificate(&members.path("ca"), &authority);
    write_certificate(&members.path("own"), &own.signed_by(&authority).unwrap());
    members.start(0, flags);
    until_contains(|| members.log(0), READY);
    members
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Whether a page is served without TLS, with TLS, and with TLS and a certificate.
fn is_served(members: &Members, address: SocketAddr, path: &str) -> [bool; 3] {
    let get = request(&format!("GET {path}"), &[], "");
    let secure = |name: Option<&str>| {
        let config =
            builder(&[&version::TLS13]).with_root_certificates(roots(&members.path("ca.pem")));
        let config = presenting(config, name.map(|name| members.path(name)));
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        exchange(StreamOwned::new(tls, connect(address)), &get)
    };
    [exchange(connect(address), &get), secure(None), secure(Some("own"))]
        .map(|response| response.contains(" 200 OK"))
}

#[test]
fn only_a_port_that_is_listed_with_both_schemes_serves_both() {
    let ports = LoopbackPorts::reserve(1, 2).unwrap();
    let [both, secure] = [0, 1].map(|it| ports.tcp().nth(it).unwrap());
    let urls = format!("http://{both},https://{both},https://{secure}");
    let members = started(&format!("{MUTUAL_TLS} --listen-client-urls={urls}"));
    assert_eq!(is_served(&members, both, "/debug/vars"), [true, false, true]);
    assert_eq!(is_served(&members, secure, "/debug/vars"), [false, false, true]);
}

#[test]
fn metrics_have_the_tls_of_clients_although_no_client_url_has_tls() {
    let ports = LoopbackPorts::reserve(1, 1).unwrap();
    let address = ports.tcp().next().unwrap();
    let members = started(&format!("{MUTUAL_TLS} --listen-metrics-urls=https://{address}"));
    assert_eq!(is_served(&members, address, "/metrics"), [false, false, true]);
}

#[test]
fn client_of_http2_learns_the_limit_of_streams() {
    let ports = LoopbackPorts::reserve(1, 1).unwrap();
    let address = ports.tcp().next().unwrap();
    let _members =
        started(&format!("--max-concurrent-streams=7 --listen-client-urls=http://{address}"));
    let (mut stream, mut head) = (connect(address), [0_u8; 9]);
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    stream.read_exact(&mut head).unwrap();
    let mut settings = vec![0_u8; usize::from(head[2])];
    stream.read_exact(&mut settings).unwrap();
    assert!(settings.chunks(6).any(|it| it == [0, 3, 0, 0, 0, 7]), "{settings:?}");
}

#[test]
fn log_is_appended_to_a_file_with_the_fields_of_etcd_and_stderr_replaces_a_file_that_fails() {
    let mut members = Members::new(1);
    fs::write(members.path("etcd.log"), "earlier\n").unwrap();
    members.start(0, "--log-outputs=etcd.log,absent/etcd.log --snapshot-catchup-entries=77");
    let log = until_contains(|| fs::read_to_string(members.path("etcd.log")).unwrap(), READY);
    assert!(members.log(0).contains("cannot open the log file absent/etcd.log"));
    assert!(log.contains(r#""snapshot-catchup-entries":77"#), "{log}");
    let first = log.strip_prefix("earlier\n").unwrap().lines().next().unwrap();
    let line: Value = serde_json::from_str(first).unwrap();
    let own = [&line["timestamp"], &line["target"], &line["fields"]["message"]];
    assert_eq!([&line["ts"], &line["caller"], &line["msg"]], own);
    assert!(own.iter().all(|it| it.is_string()), "{line}");
}
