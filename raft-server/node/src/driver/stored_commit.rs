//! The commit index in the log store, and the queries that wait for it after a restart.

use bytes::Bytes;
use raft_core::{LogIndex, Persist, PersistId, RequestId, Timestamp};

/// The last commit index that was passed to the log store.
#[derive(Debug)]
pub(super) struct StoredCommit {
    pub(super) index: LogIndex,
    pub(super) last_persist: PersistId,
    /// When a later one is stored.
    pub(super) deadline: Option<Timestamp>,
    /// They permit a state of any age, and wait for the entries that were committed before the start.
    pub(super) queries: Vec<(RequestId, Bytes)>,
    pub(super) has_begun_replay: bool,
    pub(super) own_write: OwnWrite,
}

/// The last write of the hard state alone, of which the core knows nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnWrite {
    /// The count of completed writes when it began.
    after: u64,
    pub(super) at: Timestamp,
}

impl OwnWrite {
    /// Whether no write has been completed since it began.
    pub(super) const fn is_pending(self, writes: u64) -> bool {
        self.after == writes
    }

    /// Behind a pending one, the earlier time counts.
    pub(super) const fn begin(&mut self, writes: u64, now: Timestamp) {
        if !self.is_pending(writes) {
            *self = Self { after: writes, at: now };
        }
    }
}

impl StoredCommit {
    pub(super) const fn new(index: LogIndex) -> Self {
        Self {
            index,
            last_persist: PersistId(0),
            deadline: None,
            queries: Vec::new(),
            has_begun_replay: false,
            own_write: OwnWrite { after: u64::MAX, at: Timestamp(0) },
        }
    }

    pub(super) fn on_persist(&mut self, persist: &Persist) {
        self.index = persist.hard_state.map_or(self.index, |state| state.commit);
        (self.last_persist, self.deadline) = (persist.id, None);
    }
}
