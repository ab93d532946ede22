//! The metrics with which etcd names a member and its peers.

use std::fmt;
use std::iter::once;

use raft_core::{NodeId, Status};
use raft_server_node::metrics::Page;
use raft_transport_quic::PeerStatus;

/// Writes them. Ids are hexadecimal, as `etcdctl` prints them.
pub(super) fn write(page: &mut Page<'_, '_>, raft: &Status, peers: &[PeerStatus]) -> fmt::Result {
    let id = |node: NodeId| format!("{:x}", node.get());
    let help = "Always 1. The label is the id of this node, in hexadecimal";
    page.gauges("etcd_server_id", help, "server_id", once((id(raft.node), 1)))?;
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
