//! Nodes whose certificates name hosts, as those of etcd do.

use std::io::Write;
use std::net::TcpStream;

use raft_transport_quic::tls::issuer::{Template, Usage};

use super::cluster::Cluster;
use super::dashboard::overview_with;
use super::program::{finish, program};
use super::tls_files::write_certificate;

const BY_ADDRESS: &str = "peer_identity = 'address'\npeer_allowed_cn = ['peer']\n";

fn peer(host: &str) -> Template {
    Template::new("peer").names(&[host])
}

#[test]
fn new_member_does_not_start_with_a_certificate_that_its_peers_would_refuse() {
    let mut cluster = Cluster::new(2);
    let [ca, other] = ["ca", "other"].map(|name| Template::authority(name).self_signed().unwrap());
    std::fs::write(cluster.path("ca.pem"), ca.pem()).unwrap();
    cluster.configure(1, BY_ADDRESS);
    for (template, by, cause) in [
        (peer("127.0.0.2"), &ca, "is not valid for the dialled host 127.0.0.1"),
        (peer("127.0.0.1"), &other, "not a trusted authority"),
        (peer("127.0.0.1").usages(&[Usage::ServerAuth]), &ca, "CN=peer"),
        (peer("127.0.0.1").usages(&[Usage::ClientAuth]), &ca, "CN=peer"),
        (Template::new("a").names(&["127.0.0.1"]), &ca, "has none of the common names"),
    ] {
        write_certificate(&cluster.path("node-1"), &template.signed_by(by).unwrap());
        let start = finish(&mut cluster.command_on(1, &["serve"]));
        assert_ne!(start.code, Some(0));
        for part in ["peers refuse this node at 127.0.0.1", cause] {
            assert!(start.printed().contains(part), "{start:?}");
        }
    }

    cluster.configure(2, BY_ADDRESS);
    for node in [1, 2] {
        let issued = peer("127.0.0.1").signed_by(&ca).unwrap();
        write_certificate(&cluster.path(&format!("node-{node}")), &issued);
        cluster.start(node);
    }
    cluster.until_logged(2, "native clients refuse this node");
    // That needs a leader, and the overview of the other member.
    overview_with(&cluster, 1, |it| it["verdict"]["level"] == "healthy");
}

#[test]
fn members_with_data_start_although_each_allows_only_the_name_of_the_other() {
    let mut cluster = Cluster::new(2);
    let ca = Template::authority("ca").self_signed().unwrap();
    std::fs::write(cluster.path("ca.pem"), ca.pem()).unwrap();
    for (node, name) in [(1, "a"), (2, "b")] {
        let issued = Template::new(name).names(&["127.0.0.1"]).signed_by(&ca).unwrap();
        write_certificate(&cluster.path(&format!("node-{node}")), &issued);
        cluster.configure(node, "peer_identity = 'address'\npeer_allowed_cn = ['a', 'b']\n");
        cluster.start(node);
    }
    overview_with(&cluster, 1, |it| it["verdict"]["level"] == "healthy");
    cluster.kill_all();
    for (node, other) in [(1, "['b']"), (2, "['a']")] {
        cluster.reconfigure(node, "['a', 'b']", other);
        cluster.start(node);
    }
    cluster.until_logged(1, "peers refuse this node at 127.0.0.1");
    overview_with(&cluster, 1, |it| it["verdict"]["level"] == "healthy");
}

/// The data directories are on other machines, so a member must not be taken for a new one.
#[test]
fn files_of_members_with_different_certificate_settings_pass_the_check_without_their_data() {
    let cluster = Cluster::new(2);
    let ca = Template::authority("ca").self_signed().unwrap();
    std::fs::write(cluster.path("ca.pem"), ca.pem()).unwrap();
    for (node, name, allowed) in [(1, "a", "cn = ['b']"), (2, "b", "hostname = ['a']")] {
        let issued = Template::new(name).names(&["127.0.0.1", name]).signed_by(&ca).unwrap();
        write_certificate(&cluster.path(&format!("node-{node}")), &issued);
        cluster.configure(node, &format!("peer_identity = 'address'\npeer_allowed_{allowed}\n"));
    }
    let check = || finish(program(&["check"]).args([1, 2].map(|node| cluster.config(node))));
    check().expect(0, &["warning: peers refuse this node", "2 nodes and 0 clients"]);

    for node in [1, 2] {
        let text = cluster.config_text(node);
        let lines: Vec<_> = text.lines().filter(|line| !line.starts_with("tls_")).collect();
        std::fs::write(cluster.config(node), lines.join("\n")).unwrap();
        cluster.configure(node, "peer_identity = 'none'\n");
    }
    check().expect(0, &["2 nodes and 0 clients"]);
}

#[test]
fn single_member_starts_with_such_a_certificate_and_warns() {
    let mut cluster = Cluster::new(1);
    let ca = Template::authority("ca").self_signed().unwrap();
    std::fs::write(cluster.path("ca.pem"), ca.pem()).unwrap();
    write_certificate(&cluster.path("node-1"), &peer("127.0.0.2").signed_by(&ca).unwrap());
    cluster.configure(1, BY_ADDRESS);
    cluster.start(1);
    cluster.until_logged(1, "peers refuse this node at 127.0.0.1");
    cluster.until_logged(1, "started");
}

#[test]
fn other_protocol_at_the_peer_port_is_logged() {
    let cluster = Cluster::started(1);
    cluster.until_logged(1, "started");
    let mut stream = TcpStream::connect(cluster.ports(1).peer).unwrap();
    stream.write_all(b"GET /members HTTP/1.1\r\n\r\n").unwrap();
    cluster.until_logged(1, "rejected connection on peer endpoint");
}
