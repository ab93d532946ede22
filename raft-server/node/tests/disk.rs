//! A log store that a test controls.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, Persist, Recovered};
use raft_server_node::SnapshotOptions;
use raft_storage::{MemLogStore, MemSnapshotStore};
use tokio::sync::watch;

use super::snapshot_store::{Gate, HeldSnapshots};

/// Free space that snapshots leave.
const RESERVE_BYTES: u64 = 1 << 20;

/// A log in memory that fails, panics or hangs where a test requests it, and snapshots. It outlives
/// the node.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) log: MemLogStore,
    pub(crate) snapshots: MemSnapshotStore,
    pub(crate) receptions: Arc<Gate>,
    pub(crate) fails: AtomicBool,
    pub(crate) panics: AtomicBool,
    /// Which thread wrote last.
    pub(crate) written_on: Mutex<Option<ThreadId>>,
    /// Bytes that other files take, of a disk without a limit.
    used_bytes: AtomicU64,
    hangs: Mutex<bool>,
    resumed: Condvar,
    /// The number of log stores that use it.
    pub(crate) open: watch::Sender<usize>,
}

/// Writes to the disk do not return until this is dropped.
pub(crate) struct HangGuard<'a>(&'a Disk);

impl Drop for HangGuard<'_> {
    fn drop(&mut self) {
        *self.0.hangs.lock().expect("no panic under this lock") = false;
        self.0.resumed.notify_all();
    }
}

impl Disk {
    pub(crate) fn hang(&self) -> HangGuard<'_> {
        *self.hangs.lock().expect("no panic under this lock") = true;
        HangGuard(self)
    }

    /// A disk with this log that has lost its snapshots.
    pub(crate) fn without_snapshots(&self) -> Self {
        Self { log: self.log.restarted(), ..Self::default() }
    }

    /// Leaves so much free space that one more byte could not be written, or frees all of it.
    pub(crate) fn fill(&self, is_full: bool) {
        let free_bytes = if is_full { RESERVE_BYTES } else { u64::MAX };
        self.used_bytes.store(u64::MAX - free_bytes, Ordering::SeqCst);
    }

    /// The snapshots. They leave a reserve of free space, if that is measured.
    pub(crate) fn snapshot_options(self: &Arc<Self>, measures_disk: bool) -> SnapshotOptions {
        let store = HeldSnapshots {
            store: self.snapshots.restarted(),
            receptions: Arc::clone(&self.receptions),
        };
        let options = SnapshotOptions::new(store);
        if !measures_disk {
            return options;
        }
        let disk = Arc::clone(self);
        let free_bytes = move || Ok(u64::MAX - disk.used_bytes.load(Ordering::SeqCst));
        options.disk(RESERVE_BYTES, free_bytes)
    }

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
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.inject_faults()?;
        self.log.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        let hangs = self.disk.hangs.lock().expect("no panic under this lock");
        let resumed = self.disk.resumed.wait_while(hangs, |hangs| *hangs);
        drop(resumed.expect("no panic under this lock"));
        self.inject_faults()?;
        *self.disk.written_on.lock().expect("no panic under this lock") =
            Some(thread::current().id());
        self.log.persist(changes)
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
