//! The snapshot store of a node, in which snapshots are damaged or deleted now and then.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{LogId, LogIndex, Membership};
use raft_storage::MemSnapshotStore;

use super::shared::SIMULATED_FAULT;

/// The store of one process. The rest of the run has only weak references, which show whether it is still open.
pub(super) struct FaultySnapshotStore(pub(super) Arc<OpenSnapshots>);

/// The snapshots as one process finds them. Damage lasts until the snapshot is written again or the process
/// ends, also after the faults. The next process finds none: it may need the snapshot to start.
pub(super) struct OpenSnapshots {
    store: MemSnapshotStore,
    damaged: Mutex<BTreeMap<LogId, Damage>>,
}

/// Why a snapshot cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Damage {
    /// It is listed, and cannot be opened.
    Corrupt,
    /// It is not listed.
    Deleted,
}

impl OpenSnapshots {
    pub(super) fn new(store: MemSnapshotStore) -> Self {
        Self { store, damaged: Mutex::default() }
    }

    /// Damages the snapshots whose entries the process has applied. It restores none of these, so it has no
    /// reason to stop.
    pub(super) fn damage(&self, applied: LogIndex, damage: Damage) {
        for snapshot in self.store.list() {
            if snapshot.last.index <= applied {
                self.damaged().insert(snapshot.last, damage);
            }
        }
    }

    fn damage_of(&self, last: LogId) -> Option<Damage> {
        self.damaged().get(&last).copied()
    }

    fn damaged(&self) -> MutexGuard<'_, BTreeMap<LogId, Damage>> {
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SnapshotStore for FaultySnapshotStore {
    fn list(&self) -> Vec<SnapshotMetadata> {
        let mut listed = self.0.store.list();
        listed.retain(|snapshot| self.0.damage_of(snapshot.last) != Some(Damage::Deleted));
        listed
    }

    fn create(
        &self,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        // No time passes until the writer has finished.
        self.0.damaged().remove(&last);
        self.0.store.create(last, membership)
    }

    fn receive(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.0.store.receive(metadata)
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        match self.0.damage_of(last) {
            None => self.0.store.open(last),
            Some(Damage::Deleted) => Ok(None),
            Some(Damage::Corrupt) => Err(SnapshotError::Corrupt {
                what: format!("the snapshot up to entry {last}"),
                detail: SIMULATED_FAULT.to_owned(),
            }),
        }
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        self.0.store.remove(last)
    }

    /// Also removes the snapshots that are not listed.
    fn remove_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.0.store.remove_before(index)
    }
}
