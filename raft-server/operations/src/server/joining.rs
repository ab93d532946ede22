//! The question of a node that is to join a cluster, and the response of a member.

use raft_server_node::NodeHandle;
use raft_transport_quic::{ClusterMember, MembersQuestion, QuicConfig, QuicTransport};

/// The question for the members, as the transport with this configuration would dial.
pub fn question_of(quic: &QuicConfig) -> MembersQuestion {
    let mut question = MembersQuestion::new(quic.tls.clone(), quic.peer_rules.clone());
    question.from = Some(quic.listen.ip()).filter(|ip| !ip.is_unspecified());
    question.network = quic.network.clone();
    question
}

/// Lets the transport respond to that question with the membership in force.
pub(super) fn list_members(node: &NodeHandle, transport: &QuicTransport) {
    let in_force = node.membership();
    transport.list_members_with(move || {
        let in_force = in_force.borrow();
        (in_force.version, ClusterMember::all_of(&in_force.membership))
    });
}
