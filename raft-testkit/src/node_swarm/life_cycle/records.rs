//! What a run remembers of writes and of histories, for its rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use raft_server_node::HistoryId;

use super::directory::Beginning;

/// Each write has a number of its own, whatever its group.
#[derive(Default)]
pub(super) struct Ledger {
    /// The number of the last write that a client has begun.
    pub(super) last_write: u64,
    /// The write before each one, in the first state that had it.
    pub(super) previous: BTreeMap<u64, Option<u64>>,
    /// The history of the member that has acknowledged each write.
    pub(super) acknowledged: BTreeMap<u64, Option<HistoryId>>,
    /// The acknowledged writes of each history by their places, from 1.
    pub(super) places: BTreeMap<HistoryId, BTreeMap<u64, u64>>,
    /// The states from which the operator has restored or recovered.
    pub(super) first_states: Vec<Vec<u64>>,
    /// The writes of those states, which may be in any history.
    pub(super) inherited: BTreeSet<u64>,
    /// When the operator first requested the removal of a member from a history, or failed to add it. A promotion ends that.
    pub(super) removed_at: BTreeMap<(NodeId, GroupId, Option<HistoryId>), Duration>,
    /// When an accident last destroyed a copy of each write.
    pub(super) struck_at: BTreeMap<u64, Duration>,
    /// The writes whose last copy an accident has destroyed.
    pub(super) lost: BTreeSet<u64>,
}

impl Ledger {
    /// The place of the last write that a history has acknowledged.
    pub(super) fn length(&self, history: HistoryId) -> u64 {
        self.places.get(&history).and_then(|it| it.keys().last().copied()).unwrap_or(0)
    }

    /// A history begins with this state.
    pub(super) fn on_first_state(&mut self, writes: &[u64]) {
        self.inherited.extend(writes);
        self.first_states.push(writes.to_vec());
    }
}

/// What the operator has done for each history.
#[derive(Default)]
pub(super) struct Histories {
    /// Those of the founders that have reported it.
    pub(super) beginnings: BTreeMap<HistoryId, Vec<Beginning>>,
    pub(super) confirmed: BTreeSet<HistoryId>,
    /// Those from which a member was salvaged.
    pub(super) recovered: BTreeSet<HistoryId>,
    /// The last token that was given out.
    pub(super) last_token: u64,
}

impl Histories {
    pub(super) fn beginnings_of(&self, history: HistoryId) -> &[Beginning] {
        self.beginnings.get(&history).map_or(&[], Vec::as_slice)
    }
}
