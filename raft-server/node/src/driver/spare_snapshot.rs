//! Finds the snapshot of a group that only repeats the durable state of its state machine.
//!
//! Later writes would compact the log past that snapshot, and so remove it. Most groups of a host get too few writes.

use std::time::Duration;

use raft_core::{LogId, LogIndex, Node, Timestamp};

/// A snapshot stays for this time after its last use: a second follower may need it too.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// Has its own deadline, because an idle group gets no ticks.
#[derive(Debug, Default)]
pub(super) struct SpareSnapshot {
    /// The latest snapshot, until it is removed.
    held: Option<LogId>,
    pub(super) deadline: Option<Timestamp>,
}

impl SpareSnapshot {
    pub(super) fn on_held(&mut self, last: LogId) {
        (self.held, self.deadline) = (self.held.max(Some(last)), None);
    }

    pub(super) const fn is_held(&self) -> bool {
        self.held.is_some()
    }

    pub(super) const fn on_removed(&mut self) {
        self.held = None;
    }

    /// The snapshot that is to be removed now. If a follower may need it, the next cycle that has another cause sets
    /// the next deadline: an idle group does not poll.
    pub(super) fn due(
        &mut self,
        core: &Node,
        now: Timestamp,
        machine_durable: LogIndex,
    ) -> Option<LogId> {
        let (last, base) = (self.held?, core.log_base().index);
        if last.index < base || machine_durable < last.index.max(LogId::FIRST_STATE.index.next()) {
            self.deadline = None;
            return None;
        }
        if now < *self.deadline.get_or_insert_with(|| now.after(KEPT_FOR)) {
            return None;
        }
        self.deadline = None;
        let progress = core.status().progress;
        progress.values().all(|it| it.is_removed || it.snapshot.is_none()).then_some(last)
    }
}
