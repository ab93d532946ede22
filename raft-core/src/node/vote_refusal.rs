//! Why a node does not vote for a candidate.

use crate::explain::VoteRefusal;
use crate::state::NodeState;
use crate::types::{LogId, NodeId};

/// Why a vote or pre-vote was refused.
pub(super) fn vote_refusal(
    state: &NodeState,
    candidate: NodeId,
    last_log: LogId,
    is_protected: bool,
) -> VoteRefusal {
    let own = state.log().last();
    let voted_for_another = state.term.voted_for().filter(|&voted| voted != candidate);
    if is_protected {
        VoteRefusal::LeaderInContact
    } else if last_log < own {
        VoteRefusal::LogBehind { candidate: last_log, own }
    } else if !state.voting().may_vote_for(candidate, last_log) {
        VoteRefusal::NotAdmitted
    } else if state.storage_is_stalled() {
        VoteRefusal::DiskStalled
    } else if let Some(voted) = voted_for_another {
        VoteRefusal::VotedFor(voted)
    } else {
        VoteRefusal::TermNotLater
    }
}
