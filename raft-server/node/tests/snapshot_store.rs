//! A snapshot store that a test holds up.

use std::sync::{Arc, Condvar, Mutex};

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{LogId, LogIndex, Membership};
use raft_storage::MemSnapshotStore;
use tokio::sync::watch;

/// Holds up work of the store while a test requests it.
#[derive(Default)]
pub(crate) struct Gate {
    are_held: Mutex<bool>,
    released: Condvar,
    /// Whether a call has waited.
    waiting: watch::Sender<bool>,
}

impl Gate {
    /// From now on calls wait.
    pub(crate) fn hold(&self) {
        *self.are_held.lock().expect("no panic under this lock") = true;
    }

    pub(crate) fn release(&self) {
        *self.are_held.lock().expect("no panic under this lock") = false;
        self.released.notify_all();
    }

    /// Waits until a call is held up.
    pub(crate) async fn is_holding(&self) {
        let mut waiting = self.waiting.subscribe();
        waiting.wait_for(|&waiting| waiting).await.expect("the sender exists");
    }

    fn wait(&self) {
        let held = self.are_held.lock().expect("no panic under this lock");
        if *held {
            self.waiting.send_replace(true);
        }
        drop(self.released.wait_while(held, |held| *held).expect("no panic under this lock"));
    }
}

/// Snapshots in memory, under the control of a test.
pub(crate) struct HeldSnapshots {
    pub(crate) store: MemSnapshotStore,
    pub(crate) receptions: Arc<Gate>,
}

impl SnapshotStore for HeldSnapshots {
    fn list(&self) -> Vec<SnapshotMetadata> {
        self.store.list()
    }

    fn create(
        &self,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.store.create(last, membership)
    }

    fn receive(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let writer = self.store.receive(metadata)?;
        Ok(Box::new(HeldWriter { writer, receptions: Arc::clone(&self.receptions) }))
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        self.store.open(last)
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        self.store.remove(last)
    }
}

struct HeldWriter {
    writer: Box<dyn SnapshotWriter>,
    receptions: Arc<Gate>,
}

impl SnapshotWriter for HeldWriter {
    fn offset(&self) -> u64 {
        self.writer.offset()
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.receptions.wait();
        self.writer.write(bytes)
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMetadata, SnapshotError> {
        self.writer.finish()
    }
}
