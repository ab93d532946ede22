//! Replaces the whole state by a captured one.

use std::sync::Arc;

use raft_core::LogId;
use raft_core::ports::{SnapshotSource, StorageFailure};

use super::KvStateMachine;
use crate::apply::store::Store;
use crate::error::OpenError;
use crate::maintenance::threads::Maintenance;
use crate::snapshot::{self, Origin, RestoreError};
use crate::storage::identity;

impl KvStateMachine {
    /// Replaces the whole state by one that was captured in another cluster, at the entry `applied`:
    /// the beginning of a new cluster. On return the state is durable.
    ///
    /// # Errors
    /// As for [`StateMachine::restore`](raft_core::ports::StateMachine::restore).
    pub fn import(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.import_skipping(applied, source, 0)
    }

    /// As [`import`](Self::import), and skips as many revisions: the next write has the one after them. Unless
    /// it is zero, all earlier revisions are compacted, and the store [awaits a floor](crate::KvReader::awaits_floor). Every
    /// member of the new cluster must skip the same number.
    ///
    /// # Errors
    /// As for [`import`](Self::import), and when no revisions would be left.
    pub fn import_skipping(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
        skipped_revisions: u64,
    ) -> Result<(), StorageFailure> {
        self.replace_state(applied, source, Origin::AnyCluster { skipped_revisions })
    }

    pub(super) fn replace_state(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
        origin: Origin,
    ) -> Result<(), StorageFailure> {
        self.check_usable()?;
        let restored = self.build_restored(applied, source, origin);
        let (store, maintenance) = restored.map_err(|error| {
            let reason = format!("the key-value store keeps its earlier state: {error}");
            StorageFailure { reason }
        })?;
        if let Err(error) = self.switch_to(store, maintenance) {
            let failure = format!("switching to a restored key-value store failed: {error}");
            return Err(self.record_failure(&failure));
        }
        Ok(())
    }

    /// Builds the store of a captured state. Nothing uses it yet.
    fn build_restored(
        &self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
        origin: Origin,
    ) -> Result<(Store, Maintenance), RestoreError> {
        let directory = self.directory.new_database()?;
        let keeps_values_apart =
            self.shared.permits_values_apart() || self.store.database.value_numbers().is_enabled();
        let (database, state) = snapshot::restore(
            source,
            (&self.identity, origin),
            applied,
            directory,
            &self.options,
            keeps_values_apart,
        )?;
        let mut store = Store::of(database, state)?;
        if let Origin::AnyCluster { skipped_revisions } = origin {
            store.forget_differing()?;
            if skipped_revisions > 0 {
                store.await_floor()?;
            }
        }
        let maintenance =
            Maintenance::start(&store.database, &self.rank).map_err(OpenError::Thread)?;
        Ok((store, maintenance))
    }

    /// Replaces the current store. The replaced database is closed and removed when the last read of
    /// it ends.
    fn switch_to(&mut self, store: Store, maintenance: Maintenance) -> Result<(), OpenError> {
        if store.database.value_numbers().is_enabled() {
            self.directory.upgrade(&self.identity, identity::FORMAT)?;
        } else if store.database.is_upgraded() {
            self.directory.upgrade(&self.identity, identity::UPGRADED_FORMAT)?;
        }
        if self.store.database.memory().follows_data() {
            store.database.fit_memory();
        }
        self.directory.switch_to(store.database.directory())?;
        self.digests.stop();
        self.shared.replace(Arc::clone(&store.database));
        self.written = store.state;
        self.flush_requested = self.written.applied.index;
        let replaced = std::mem::replace(&mut self.store, store).database;
        std::mem::replace(&mut self.maintenance, maintenance).stop(&replaced);
        replaced.directory().remove_when_dropped();
        Ok(())
    }
}
