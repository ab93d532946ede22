//! What an input of a core means for the sleep of its group.

use raft_core::{Body, Input, Node, NodeId, Payload, ReadConsistency, RoleKind};

/// Who has caused an input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Origin {
    /// A caller, here or at a follower.
    Caller,
    Leader,
    /// Another peer, the transport, or an operator.
    Other,
    /// The timers and threads of the node.
    Own,
}

impl Origin {
    pub(super) fn of(input: &Input, core: &Node) -> Self {
        match input {
            Input::Propose(_)
            | Input::Read { .. }
            | Input::ChangeMembership(_)
            | Input::TransferLeadership { .. } => Self::Caller,
            Input::Message(message)
                if matches!(message.body(), Body::Propose(_) | Body::ReadIndex(_)) =>
            {
                Self::Caller
            }
            Input::Message(message) if core.leader() == Some(message.from) => Self::Leader,
            Input::Message(_) | Input::PeerUnreachable(_) | Input::Campaign | Input::StepDown => {
                Self::Other
            }
            Input::Tick
            | Input::AcceptForwarded(_)
            | Input::Persisted(_)
            | Input::EntriesFetched(_)
            | Input::Applied(_)
            | Input::ApplyFailed(_)
            | Input::DurablyApplied(_)
            | Input::Compact
            | Input::SnapshotTaken(_)
            | Input::SnapshotSent(_) => Self::Own,
        }
    }
}

/// Whether the leader passes on what a caller has proposed at another member.
pub(super) fn has_command(input: &Input) -> bool {
    let Input::Message(message) = input else { return false };
    let Body::AppendEntries(append) = message.body() else { return false };
    append.entries().last().is_some_and(|entry| matches!(entry.payload, Payload::Command(_)))
}

/// Whether the input shows that the leadership may end, or needs to know which members respond.
pub(super) fn ends_support(input: &Input, core: &Node) -> bool {
    if let Input::Message(message) = input {
        return matches!(
            message.body(),
            Body::PreVote(_) | Body::RequestVote(_) | Body::TimeoutNow(_)
        );
    }
    matches!(
        input,
        Input::ChangeMembership(_)
            | Input::TransferLeadership { .. }
            | Input::Campaign
            | Input::StepDown
    ) || matches!(input, Input::PeerUnreachable(peer) if core.leader() == Some(*peer))
}

/// The leader of this follower, if it has committed a membership in which it does not vote. It has stepped down then.
pub(super) fn removed_leader(core: &Node) -> Option<NodeId> {
    let leader = core.leader_in_contact().filter(|_| core.role() == RoleKind::Follower)?;
    let (index, membership) = core.membership_at(core.commit_index())?;
    // The membership of an earlier term may be from before the leader was added.
    (!membership.is_voter(leader) && core.term_at(index) == Some(core.term())).then_some(leader)
}

/// Whether the core may be able to serve it without a message.
pub(super) const fn is_local_read(input: &Input) -> bool {
    matches!(input, Input::Read { consistency: ReadConsistency::Local { .. }, .. })
}
