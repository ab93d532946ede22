//! Decides when a snapshot is taken, sent, replaced and needed no more.

use raft_core::{LogId, LogIndex};

use crate::capture::CapturePurpose;

/// What the driver knows about the snapshots of its node. The other parts do the work and report it.
///
/// One captured state at a time is on its way into the store: each may be a whole copy of the state machine.
/// Requests that arrive meanwhile share the next one.
#[derive(Debug, Default)]
pub(crate) struct SnapshotLife {
    /// The snapshot that the core sends to followers.
    latest: Option<LogId>,
    /// Whether the data of that one cannot be read. It stays in the store until another one replaces it.
    is_unreadable: bool,
    is_capturing: bool,
    /// A follower waits for a snapshot in the store.
    is_needed: bool,
    /// The applied entries are to be made durable, by a snapshot unless the state machine does it.
    is_due: bool,
}

impl SnapshotLife {
    /// The core requests a snapshot for a follower.
    pub(crate) const fn on_needed(&mut self) {
        self.is_needed = true;
    }

    /// The entries that are applied by now are to be made durable outside of the log.
    pub(crate) const fn on_due(&mut self) {
        self.is_due = true;
    }

    /// The capture that begins now, if one does.
    pub(crate) const fn begin_capture(&mut self) -> Option<CapturePurpose> {
        if self.is_capturing || !(self.is_needed || self.is_due) {
            return None;
        }
        (self.is_capturing, self.is_due) = (true, false);
        Some(if self.is_needed { CapturePurpose::ForFollowers } else { CapturePurpose::Durability })
    }

    /// The capture has ended without a snapshot, because the state machine is durable by itself.
    pub(crate) const fn on_secured(&mut self) {
        self.is_capturing = false;
    }

    /// The capture has failed. The core asks again after a pause. An unreadable snapshot is tried again then: its
    /// error may have passed, and the disk may have no room for another one.
    pub(crate) const fn on_not_taken(&mut self) {
        (self.is_capturing, self.is_needed, self.is_unreadable) = (false, false, false);
    }

    /// The captured state is in the store.
    pub(crate) fn on_taken(&mut self, last: LogId) {
        self.is_capturing = false;
        self.on_held(last);
    }

    /// The store has a snapshot of entries that the state machine has applied.
    pub(crate) fn on_held(&mut self, last: LogId) {
        self.is_needed = false;
        if Some(last) >= self.latest {
            (self.latest, self.is_unreadable) = (Some(last), false);
        }
    }

    /// A snapshot is damaged or missing. That matters only while no later one exists.
    pub(crate) fn on_unreadable(&mut self, last: LogId) {
        if self.latest == Some(last) {
            (self.is_unreadable, self.is_needed) = (true, true);
        }
    }

    /// Whether this snapshot is known to be damaged or missing.
    pub(crate) fn is_unreadable(&self, last: LogId) -> bool {
        self.is_unreadable && self.latest == Some(last)
    }

    /// Whether the node may depend on a received snapshot whose message the core has handled. One of committed
    /// entries may have been installed by an earlier message: its restore may still wait, and the log on the disk
    /// may begin after it. It is removed once the state machine is past it.
    pub(crate) fn may_depend_on(last: LogId, is_in_log: bool, commit: LogIndex) -> bool {
        is_in_log || last.index <= commit
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;

    fn at(index: u64) -> LogId {
        LogId::new(Term(1), LogIndex(index))
    }

    /// A state machine that is durable by itself leaves no snapshot for the follower.
    #[test]
    fn follower_that_waits_behind_a_capture_without_a_snapshot_gets_the_next_one() {
        let mut life = SnapshotLife::default();
        life.on_due();
        assert!(matches!(life.begin_capture(), Some(CapturePurpose::Durability)));
        life.on_needed();
        assert!(life.begin_capture().is_none());
        life.on_secured();
        assert!(matches!(life.begin_capture(), Some(CapturePurpose::ForFollowers)));
        life.on_taken(at(5));
        assert!(life.begin_capture().is_none());
    }

    /// A transfer that has not opened its snapshot yet finds it removed by the next one.
    #[test]
    fn only_the_latest_snapshot_is_replaced() {
        let mut life = SnapshotLife::default();
        life.on_held(at(9));
        life.on_unreadable(at(5));
        assert!(life.begin_capture().is_none());
        life.on_unreadable(at(9));
        assert!(life.begin_capture().is_some() && life.is_unreadable(at(9)));
        life.on_not_taken();
        assert!(!life.is_unreadable(at(9)), "without a replacement it is tried again");
        life.on_unreadable(at(9));
        life.on_taken(at(9));
        assert!(!life.is_unreadable(at(9)));
    }
}
