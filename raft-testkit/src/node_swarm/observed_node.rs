//! What the observer keeps of each node.

use std::collections::VecDeque;

use raft_core::{Effect, Entry, Input, LogId, LogIndex};

use super::promotion_records::PromotionRecords;
use super::restore_records::RestoreRecords;
use super::snapshot_records::SnapshotRecords;
use crate::trace::record::NodeState;

/// A node between two steps.
#[derive(Clone, Default)]
pub(super) struct Observed {
    /// Its state at the last record; `None` before its first process starts.
    pub(super) state: Option<NodeState>,
    /// What its state machine has to do, in this order.
    pub(super) applying: VecDeque<Applying>,
    /// Whether the process has not reported yet how far its state machine is.
    pub(super) is_starting: bool,
    /// The record of the last request of a client.
    pub(super) request: Option<u64>,
    pub(super) snapshots: SnapshotRecords,
    pub(super) restores: RestoreRecords,
    pub(super) promotions: PromotionRecords,
}

impl Observed {
    /// Whether a step leaves a command without a response while the state machine is being restored.
    pub(super) fn delays_command(&self, input: &Input, effects: &[Effect]) -> bool {
        let Input::Propose(proposals) = input else { return false };
        let has_response =
            |id| effects.iter().any(|effect| matches!(effect, Effect::Respond(to) if to.id == id));
        self.applying.iter().any(|next| matches!(next, Applying::Restore(_)))
            && !proposals.iter().all(|proposal| has_response(proposal.id))
    }
}

#[derive(Clone)]
pub(super) enum Applying {
    Entry(Entry),
    Restore(LogId),
}

impl Applying {
    pub(super) const fn index(&self) -> LogIndex {
        match self {
            Self::Entry(entry) => entry.id.index,
            Self::Restore(last) => last.index,
        }
    }
}
