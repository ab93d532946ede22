//! The snapshot store of a whole node, with the faults that the test has requested.

use std::sync::Arc;

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{LogId, LogIndex, Membership};

use super::host::{Host, INJECTED};
use crate::port_call::PortCall;

/// Damage lasts until the snapshot is written again.
pub(super) struct ControlledSnapshots {
    pub(super) store: Arc<dyn SnapshotStore>,
    pub(super) host: Host,
}

impl ControlledSnapshots {
    fn check(&self, call: PortCall) -> Result<(), SnapshotError> {
        if self.host.fails(call) {
            let operation = call.name().to_owned();
            return Err(SnapshotError::Io { operation, source: INJECTED.into() });
        }
        Ok(())
    }

    /// Checks a call that writes this snapshot.
    fn check_write(&self, call: PortCall, last: LogId) -> Result<(), SnapshotError> {
        self.check(call)?;
        self.host.state().damaged.remove(&last);
        Ok(())
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the store")]
impl SnapshotStore for ControlledSnapshots {
    fn list(&self) -> Vec<SnapshotMetadata> {
        self.store.list()
    }

    fn latest(&self) -> Option<SnapshotMetadata> {
        self.store.latest()
    }

    fn create(
        &self,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.check_write(PortCall::CreateSnapshot, last)?;
        self.store.create(last, membership)
    }

    fn receive(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.check_write(PortCall::ReceiveSnapshot, metadata.last)?;
        self.store.receive(metadata)
    }

    fn prepare_reception(&self, metadata: &SnapshotMetadata) -> Result<u64, SnapshotError> {
        self.store.prepare_reception(metadata)
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        self.check(PortCall::OpenSnapshot)?;
        let reader = self.store.open(last)?;
        if reader.is_some() && self.host.state().damaged.contains(&last) {
            let what = format!("the snapshot up to entry {last}");
            return Err(SnapshotError::Corrupt { what, detail: INJECTED.to_owned() });
        }
        Ok(reader)
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        self.check(PortCall::RemoveSnapshot)?;
        self.store.remove(last)
    }

    fn remove_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.check(PortCall::RemoveSnapshot)?;
        self.store.remove_before(index)
    }
}
