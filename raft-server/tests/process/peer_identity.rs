//! Nodes whose certificates name hosts, as those of etcd do.

use raft_transport_quic::tls::issuer::{Issued, Template};

use super::cluster::Cluster;
use super::dashboard::overview_with;
use super::tls_files::write_certificate;

/// Writes a certificate without a URI in place of that of a node.
fn certify(cluster: &Cluster, ca: &Issued, node: u64, host: &str) {
    let certificate = Template::new("peer").names(&[host]).signed_by(ca).unwrap();
    write_certificate(&cluster.path(&format!("node-{node}")), &certificate);
}

#[test]
fn both_nodes_log_a_wrong_host_and_the_cluster_forms_once_that_certificate_is_replaced() {
    let mut cluster = Cluster::new(2);
    let ca = Template::authority("ca").self_signed().unwrap();
    std::fs::write(cluster.path("ca.pem"), ca.pem()).unwrap();
    for (node, host) in [(1, "127.0.0.1"), (2, "127.0.0.2")] {
        certify(&cluster, &ca, node, host);
        cluster.configure(node, "peer_identity = 'address'\npeer_allowed_cn = ['peer']\n");
        cluster.start(node);
    }
    let lines = [
        (2, "peers refuse this node at 127.0.0.1"),
        (2, "native clients refuse this node"),
        (
            1,
            "refused here: the certificate of \"CN=peer\" is not valid for the dialled host 127.0.0.1",
        ),
        (
            2,
            "by the other side: the certificate of \"CN=peer\" is not valid for the dialled host 127.0.0.1",
        ),
        (1, "dials from 127.0.0.1 is not valid for that address: it names 127.0.0.2"),
        (2, "dials from 127.0.0.1 is not valid for that address: it names 127.0.0.2"),
    ];
    for (node, line) in lines {
        cluster.until_logged(node, line);
    }

    certify(&cluster, &ca, 2, "127.0.0.1");
    // That needs a leader, and the overview of the other member.
    overview_with(&cluster, 1, |it| it["verdict"]["level"] == "healthy");
}
