//! A log store for a real thread that a test controls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, Persist, Recovered};
use raft_storage::MemLogStore;
use tokio::sync::watch;

/// A log in memory that fails, panics or hangs where a test requests it. It outlives the node.
#[derive(Default)]
pub(crate) struct Disk {
    log: MemLogStore,
    pub(crate) fails: AtomicBool,
    pub(crate) panics: AtomicBool,
    pub(crate) never_blocks: AtomicBool,
    /// Writes do not return while a test holds this lock.
    pub(crate) hang: tokio::sync::Mutex<()>,
    /// Which thread wrote last.
    pub(crate) written_on: Mutex<Option<ThreadId>>,
    /// The number of log stores that use it.
    pub(crate) open: watch::Sender<usize>,
}

impl Disk {
    /// Waits until no log store uses it.
    pub(crate) async fn is_closed(&self) {
        self.open.subscribe().wait_for(|&open| open == 0).await.expect("the sender exists");
    }
}

/// The log store of one node on a [`Disk`].
pub(crate) struct DiskStore {
    disk: Arc<Disk>,
    log: MemLogStore,
}

impl DiskStore {
    pub(crate) fn open(disk: &Arc<Disk>) -> Self {
        disk.open.send_modify(|open| *open += 1);
        Self { disk: Arc::clone(disk), log: disk.log.restarted() }
    }

    fn inject_faults(&self) -> Result<(), StoreError> {
        assert!(!self.disk.panics.load(Ordering::SeqCst), "injected panic");
        if self.disk.fails.load(Ordering::SeqCst) {
            let source = Box::new(std::io::Error::other("injected failure"));
            return Err(StoreError::Io { operation: "writing the log".to_owned(), source });
        }
        Ok(())
    }
}

impl LogStore for DiskStore {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.inject_faults()?;
        self.log.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        if !self.never_blocks() {
            drop(self.disk.hang.blocking_lock());
        }
        self.inject_faults()?;
        *self.disk.written_on.lock().expect("no panic under this lock") =
            Some(thread::current().id());
        self.log.persist(changes)
    }

    fn never_blocks(&self) -> bool {
        self.disk.never_blocks.load(Ordering::SeqCst)
    }

    /// It states what it can: the node calls it on its own thread nevertheless.
    fn is_quick(&self) -> bool {
        true
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.log.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.log.reader()
    }
}

impl Drop for DiskStore {
    fn drop(&mut self) {
        self.disk.open.send_modify(|open| *open -= 1);
    }
}
