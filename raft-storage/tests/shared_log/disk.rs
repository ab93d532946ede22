//! A store in memory that counts its calls and can fail, and what all tests do with a shared log.

use std::sync::{Arc, Mutex, MutexGuard};

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{Entry, GroupId, LogId, LogIndex, Persist, Recovered};
use raft_storage::MemLogStore;
use raft_storage::shared_log::{SharedLog, SharedLogOptions};

use crate::history::Found;

/// A clone is the same store.
#[derive(Clone, Default)]
pub(super) struct Disk(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) store: MemLogStore,
    /// The same records without any compaction.
    uncompacted: MemLogStore,
    pub(super) persists: u64,
    pub(super) compactions: u64,
    pub(super) is_full: bool,
    /// Runs at the beginning of the next read.
    pub(super) before_read: Option<Box<dyn FnOnce() + Send>>,
}

impl Disk {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(super) fn open(&self) -> SharedLog {
        SharedLog::open(Box::new(self.clone()), tiny_slack()).unwrap()
    }

    /// Loses the compactions after this base.
    pub(super) fn rewind_base(&self, base: LogId) {
        let mut state = self.state();
        state.store = state.uncompacted.clone();
        state.store.compact(base).unwrap();
    }
}

impl LogStore for Disk {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.state().store.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        assert_eq!(changes.len(), 1, "only a single change is all or nothing");
        let mut state = self.state();
        if state.is_full {
            return Err(StoreError::Io { operation: "writing".to_owned(), source: "full".into() });
        }
        state.persists += 1;
        state.uncompacted.persist(changes)?;
        state.store.persist(changes)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        let mut state = self.state();
        state.compactions += 1;
        state.store.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(self.clone())
    }
}

impl LogReader for Disk {
    fn read(
        &mut self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, StoreError> {
        let before_read = self.state().before_read.take();
        if let Some(run) = before_read {
            run();
        }
        self.state().store.reader().read(from, last, bytes_max)
    }
}

/// Options with which a few changes cause a cleaning.
pub(super) fn tiny_slack() -> SharedLogOptions {
    let mut options = SharedLogOptions::default();
    options.slack_bytes = 0;
    options
}

/// Syncs and cleans as a host does.
pub(super) fn settle(log: &mut SharedLog) {
    for _ in 0..10_000 {
        log.sync().unwrap();
        log.clean().unwrap();
        if !log.has_staged() {
            return;
        }
    }
    panic!("the cleaning does not end: {log:?}");
}

/// Appends an entry of 1 KiB to a group, and compacts it.
pub(super) fn stage_garbage(log: &mut SharedLog, group: GroupId) {
    let index = log.recovered(group).unwrap().terms.last().index.next().get();
    let entry = Entry::command(crate::history::id(1, index), vec![7; 1024].into());
    let change = Persist { entries: vec![entry.clone()].into(), ..crate::history::append(1, 1, 0) };
    log.persist(group, &change).unwrap();
    log.compact(group, entry.id).unwrap();
}

/// The contents of a group without staged changes.
pub(super) fn found(log: &SharedLog, group: GroupId) -> Found {
    let recovered = log.recovered(group).unwrap();
    let first = recovered.base.index.next();
    (recovered, log.reader(group).read(first, LogIndex(u64::MAX), u64::MAX).unwrap())
}
