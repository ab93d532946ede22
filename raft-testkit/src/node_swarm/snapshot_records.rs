//! What the rules about the transfers of snapshots need to know of a node.

use std::collections::BTreeSet;

use raft_core::{Effect, Event, LogId, LogIndex, NodeId, SnapshotStage, Status};

use super::settings::has_ample_space;
use super::shared::Shared;

/// The snapshots of one process.
#[derive(Clone, Default)]
pub(super) struct SnapshotRecords {
    /// Its log begins after this index.
    base: LogIndex,
    /// The received snapshots that its state machine has accepted.
    checked: BTreeSet<LogId>,
}

impl SnapshotRecords {
    /// The state machine can restore this snapshot.
    pub(super) fn on_checked(&mut self, last: LogId) {
        self.checked.insert(last);
    }

    /// The core has handled an input.
    pub(super) fn on_step(&mut self, effects: &[Effect], status: &Status, shared: &Shared) {
        let node = status.node;
        for effect in effects {
            if let Effect::Event(Event::SnapshotInstalled { last, .. }) = effect
                && !self.checked.contains(last)
            {
                let observed = format!("node {node} installs {last} without a check");
                shared.violate("logs are reset only to snapshots that can be restored", &observed);
            }
        }
        let base = status.first_index.previous();
        let compacted = std::mem::replace(&mut self.base, base)..base;
        for (to, progress) in &status.progress {
            if let Some(snapshot) = progress.snapshot
                && let (SnapshotStage::Sending, Some(last)) = (snapshot.stage, snapshot.last)
                && compacted.contains(&last.index)
                && !progress.is_removed
                && has_ample_space(node)
                && !shared.records(|all| all.short_of_space.contains(&node))
            {
                let observed = format!("node {node} sends {last} to {to} and compacts to {base}");
                shared.violate("leaders with space keep the log after a snapshot", &observed);
            }
        }
    }

    /// The process sends a part of this snapshot.
    pub(super) fn on_chunk(&self, from: NodeId, last: LogId, shared: &Shared) {
        if last.index < self.base {
            let observed = format!("node {from} sends {last} and has compacted to {}", self.base);
            shared.violate("transfers of outdated snapshots end", &observed);
        }
    }
}
