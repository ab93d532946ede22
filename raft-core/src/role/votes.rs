//! Counting votes.

use alloc::collections::BTreeMap;

use crate::recorded::recorded;
use crate::state::NodeState;
use crate::types::{NodeId, Term};

/// The responses of one campaign. Each node counts once; only voters count.
#[derive(Clone, Debug, Default)]
pub(crate) struct VoteCount {
    granted: BTreeMap<NodeId, bool>,
}

recorded!(VoteCount { granted });

/// Proof that a quorum voted for this node in this term. Only [`VoteCount::won`] makes one.
#[derive(Debug)]
pub(crate) struct QuorumOfVotes {
    term: Term,
}

impl QuorumOfVotes {
    /// The term that was won.
    pub(crate) const fn term(&self) -> Term {
        self.term
    }
}

impl VoteCount {
    /// Records the response of a voter. The first one counts: a vote is final in its term.
    pub(crate) fn record(&mut self, voter: NodeId, granted: bool) {
        self.granted.entry(voter).or_insert(granted);
    }

    /// The response of a voter, if it is known.
    pub(crate) fn response(&self, voter: NodeId) -> Option<bool> {
        self.granted.get(&voter).copied()
    }

    /// Whether any node refused.
    pub(crate) fn has_refusal(&self) -> bool {
        self.granted.values().any(|&granted| !granted)
    }

    /// Whether enough voters granted to elect this node.
    pub(crate) fn is_granted(&self, state: &NodeState) -> bool {
        state.voting().can_elect(|voter| self.granted.get(&voter) == Some(&true))
    }

    /// Whether so many voters refused that the others cannot elect this node.
    pub(crate) fn is_lost(&self, state: &NodeState) -> bool {
        !state.voting().can_elect(|voter| self.granted.get(&voter) != Some(&false))
    }

    /// The proof, if enough voters voted for this node in the current term.
    pub(crate) fn won(&self, state: &NodeState) -> Option<QuorumOfVotes> {
        self.is_granted(state).then_some(QuorumOfVotes { term: state.term() })
    }
}
