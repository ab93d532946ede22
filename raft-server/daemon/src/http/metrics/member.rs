//! The metrics with which etcd names a member, its version and its peers.

use std::fmt;
use std::iter::once;

use raft_core::{NodeId, Status};
use raft_server_node::metrics::Page;
use raft_server_store::etcd_types::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use raft_transport_quic::PeerStatus;

/// Writes them. Ids are hexadecimal, as `etcdctl` prints them.
pub(super) fn write(page: &mut Page<'_, '_>, raft: &Status, peers: &[PeerStatus]) -> fmt::Result {
    let id = |node: NodeId| format!("{:x}", node.get());
    let cluster_version = ETCD_CLUSTER_VERSION.strip_suffix(".0").unwrap_or(ETCD_CLUSTER_VERSION);
    for (name, help, label, value) in [
        (
            "etcd_server_version",
            "Always 1. The label is the release of etcd whose API this node serves",
            "server_version",
            ETCD_VERSION.to_owned(),
        ),
        (
            "etcd_cluster_version",
            "Always 1. The label is the same release without its last number",
            "cluster_version",
            cluster_version.to_owned(),
        ),
        (
            "etcd_server_id",
            "Always 1. The label is the id of this node, in hexadecimal",
            "server_id",
            id(raft.node),
        ),
    ] {
        page.gauges(name, help, label, once((value, 1)))?;
    }
    let pair = |remote| [("Local", id(raft.node)), ("Remote", id(remote))];
    page.labelled_gauges(
        "etcd_network_known_peers",
        "1 for each member of the current membership. The ids are hexadecimal",
        raft.membership.members().into_iter().map(|member| (pair(member), 1)),
    )?;
    page.labelled_gauges(
        "etcd_network_active_peers",
        "1 if a peer is connected. The ids are hexadecimal",
        peers.iter().map(|peer| (pair(peer.node), u64::from(peer.connected))),
    )
}
