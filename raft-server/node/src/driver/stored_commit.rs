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
    /// When the hard state was last stored to try the disk: the count of completed writes, and the time.
    pub(super) last_probe: Option<(u64, Timestamp)>,
}

impl StoredCommit {
    pub(super) const fn new(index: LogIndex) -> Self {
        Self {
            index,
            last_persist: PersistId(0),
            deadline: None,
            queries: Vec::new(),
            has_begun_replay: false,
            last_probe: None,
        }
    }

    pub(super) fn on_persist(&mut self, persist: &Persist) {
        self.index = persist.hard_state.map_or(self.index, |state| state.commit);
        (self.last_persist, self.deadline) = (persist.id, None);
    }
}
