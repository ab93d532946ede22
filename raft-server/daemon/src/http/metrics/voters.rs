//! The metric of the voters that this node reaches.

use std::fmt;

use raft_core::{NodeId, Status};
use raft_server_node::NodeStatus;
use raft_server_node::metrics::Page;
use raft_transport_quic::PeerStatus;

/// Writes the metric from which a monitor derives how many further failures the cluster tolerates.
pub(super) fn write(
    page: &mut Page<'_, '_>,
    status: &NodeStatus,
    peers: &[PeerStatus],
) -> fmt::Result {
    page.gauge(
        "raft_voters_connected",
        "Voters that this node is connected to, including itself if it is a voter",
        connected(&status.raft, peers),
    )
}

fn connected(raft: &Status, peers: &[PeerStatus]) -> u64 {
    let is_connected = |voter: &&NodeId| {
        **voter == raft.node || peers.iter().any(|peer| peer.node == **voter && peer.connected)
    };
    raft.membership.voters.iter().filter(is_connected).count() as u64
}

#[cfg(test)]
mod tests {
    use raft_core::ports::PeerRefusal;
    use raft_server_node::{RefusedBy, metrics};

    use super::*;
    use crate::http::sample;

    /// A connected learner must not hide that a voter is missing.
    #[test]
    fn only_connected_voters_count() {
        let peers = [(2, true), (3, false), (4, true)].map(|(node, connected)| {
            let mut peer = PeerStatus::new(NodeId(node), String::new());
            peer.connected = connected;
            peer
        });
        assert_eq!(connected(&sample::healthy_node().raft, &peers), 2);
    }

    #[test]
    fn node_is_not_admitted_while_it_has_no_leader_and_its_incarnation_is_refused() {
        for (refusal, leader, expected) in [
            (PeerRefusal::WrongIncarnation, None, true),
            (PeerRefusal::WrongIncarnation, Some(NodeId(2)), false),
            (PeerRefusal::NotAPeer, None, false),
        ] {
            let mut status = sample::healthy_node();
            status.raft.leader = leader;
            status.refused_by.insert(NodeId(3), RefusedBy { refusal, reason: String::new() });
            let is_not_admitted = metrics::text(&status).contains("\nraft_not_admitted 1\n");
            assert_eq!(is_not_admitted, expected, "{refusal:?} {leader:?}");
        }
    }
}
