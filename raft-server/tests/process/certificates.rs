//! Certificates of a running node are renewed.

use std::fs::rename;

use raft_core::NodeId;
use raft_server::certificates::Validity;
use raft_transport_quic::tls::PeerIdentity;

use super::cluster::Cluster;
use super::http::get;
use super::poll::until_blocking;

/// The end of the validity that node 1 reports, in seconds since 1970.
fn expiry(cluster: &Cluster) -> Option<f64> {
    const METRIC: &str = "raft_tls_certificate_expiry_timestamp_seconds ";
    let metrics = get(cluster, "/metrics");
    metrics.lines().find_map(|line| line.strip_prefix(METRIC)).map(|value| value.parse().unwrap())
}

/// The files are replaced one after the other, so that they do not fit together meanwhile.
#[test]
fn running_node_uses_renewed_certificates_and_keeps_the_earlier_ones_until_they_are_complete() {
    let cluster = Cluster::started(1);
    let shown = || format!("node 1 does not report it: {}", cluster.log(1));
    let first = until_blocking(|| expiry(&cluster), shown);
    let holder = PeerIdentity::Node { cluster: cluster.id(), node: NodeId(1) };
    let Validity { from_year, to_year } = Validity::ten_years();
    cluster.certify("next", &holder, Validity { from_year, to_year: to_year + 10 });
    rename(cluster.path("next.pem"), cluster.path("node-1.pem")).unwrap();
    let refusal = "node-1.key does not belong to the certificate";
    cluster.until_logged(1, refusal);
    assert_eq!(expiry(&cluster), Some(first));
    rename(cluster.path("next.key"), cluster.path("node-1.key")).unwrap();
    until_blocking(|| expiry(&cluster).filter(|&expiry| expiry > first), shown);
}
