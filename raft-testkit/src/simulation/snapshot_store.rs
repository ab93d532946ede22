//! The snapshot store of a node on a simulated machine.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{LogId, LogIndex, Membership};

use super::machine::Machine;
use super::port_faults::SIMULATED_FAULT;
use crate::port_call::PortCall;

/// The store of one process, whose calls fail as the machine says.
pub(crate) struct Snapshots {
    pub(crate) store: Arc<dyn SnapshotStore>,
    machine: Arc<Machine>,
    damaged: Mutex<BTreeMap<LogId, Damage>>,
}

/// Why a snapshot cannot be read, until it is written again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Damage {
    /// It is listed, and cannot be opened.
    Corrupt,
    /// It is not listed.
    Deleted,
}

impl Snapshots {
    pub(crate) fn new(machine: &Arc<Machine>, store: Arc<dyn SnapshotStore>) -> Arc<Self> {
        Arc::new(Self { store, machine: Arc::clone(machine), damaged: Mutex::default() })
    }

    pub(crate) fn damaged(&self) -> MutexGuard<'_, BTreeMap<LogId, Damage>> {
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Damages the snapshots up to this entry.
    pub(crate) fn damage(&self, last: LogIndex, damage: Damage) {
        let older = self.store.list().into_iter().filter(|snapshot| snapshot.last.index <= last);
        self.damaged().extend(older.map(|snapshot| (snapshot.last, damage)));
    }

    fn is_listed(&self, snapshot: &SnapshotMetadata) -> bool {
        self.damaged().get(&snapshot.last) != Some(&Damage::Deleted)
    }

    fn begin(&self, call: PortCall) -> Result<(), SnapshotError> {
        let failed = self.machine.faults().begin(call);
        failed.map_err(|cause| SnapshotError::Io {
            operation: call.name().into(),
            source: cause.into(),
        })
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the store")]
impl SnapshotStore for Snapshots {
    fn list(&self) -> Vec<SnapshotMetadata> {
        self.store.list().into_iter().filter(|snapshot| self.is_listed(snapshot)).collect()
    }

    fn latest(&self) -> Option<SnapshotMetadata> {
        self.store.latest().filter(|latest| self.is_listed(latest)).or_else(|| self.list().pop())
    }

    fn create(
        &self,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.begin(PortCall::CreateSnapshot)?;
        self.damaged().remove(&last);
        self.store.create(last, membership)
    }

    fn receive(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.begin(PortCall::ReceiveSnapshot)?;
        self.damaged().remove(&metadata.last);
        self.store.receive(metadata)
    }

    fn prepare_reception(&self, metadata: &SnapshotMetadata) -> Result<u64, SnapshotError> {
        self.store.prepare_reception(metadata)
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        self.begin(PortCall::OpenSnapshot)?;
        match (self.store.open(last)?, self.damaged().get(&last)) {
            (reader, None) => Ok(reader),
            (None, Some(_)) | (_, Some(Damage::Deleted)) => Ok(None),
            (Some(_), Some(Damage::Corrupt)) => Err(SnapshotError::Corrupt {
                what: format!("the snapshot up to entry {last}"),
                detail: SIMULATED_FAULT.to_owned(),
            }),
        }
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        self.begin(PortCall::RemoveSnapshot)?;
        self.store.remove(last)
    }

    fn set_aside(&self, last: LogId) -> Result<Option<String>, SnapshotError> {
        self.store.set_aside(last)
    }

    /// Also removes the snapshots that are not listed.
    fn remove_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.begin(PortCall::RemoveSnapshot)?;
        self.store.remove_before(index)
    }
}
