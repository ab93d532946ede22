//! What a sweep does to the database, and how far it has come.

use std::sync::atomic::Ordering;

use raft_server_protocol::commands::Revision;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, WriteBatch};

use super::{Database, Family};
use crate::error::ReadError;
use crate::format::layout::{self, NEWEST, SWEPT_KEY, VERSIONS};
use crate::format::record_keys::{self, CHANGES};

impl Database {
    /// Versions that were superseded at this revision or before may be missing on disk.
    pub(crate) fn swept(&self) -> Revision {
        Revision(self.swept.load(Ordering::Acquire))
    }

    /// Writes everything to table files, and permits RocksDB to drop what was superseded or changed before a
    /// revision, which nobody holds.
    pub(crate) fn release_versions(&self, compact_revision: Revision) -> Result<(), ReadError> {
        if self.is_upgraded() {
            let mut batch = WriteBatch::default();
            batch.delete_range(CHANGES[0], &record_keys::change(compact_revision, 0)[..]);
            let removed = self.db.write_opt(batch, &self.unlogged);
            removed.map_err(|source| ReadError::io("removing compacted changes", source))?;
        }
        self.flush()?;
        if self.is_upgraded() {
            let end = record_keys::change(compact_revision, 0);
            let _same_families = self.same_families();
            self.db.compact_range(Some(CHANGES[0]), Some(&end[..]));
        }
        self.raise_swept(compact_revision)
    }

    /// The level, the lowest key and the size of each table file with versions.
    pub(crate) fn version_files(&self) -> Result<Vec<(i32, Vec<u8>, usize)>, ReadError> {
        let files = self.db.live_files();
        let files = files.map_err(|source| ReadError::io("listing the table files", source))?;
        let of_versions = files.into_iter().filter(|file| file.column_family_name == VERSIONS);
        let describe = |file: LiveFile| {
            let mut key = file.start_key.unwrap_or_default();
            key.truncate(key.len().saturating_sub(NEWEST.len()));
            (file.level, key, file.size)
        };
        Ok(of_versions.map(describe).collect())
    }

    /// Writes the versions from `start` to `end` again, without those that RocksDB may drop. RocksDB does not
    /// report whether it did.
    pub(crate) fn compact_versions(&self, start: &[u8], end: Option<&[u8]>) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let versions = &self.family(Family::Versions);
        let _same_families = self.same_families();
        self.db.compact_range_cf_opt(versions, Some(start), end, &options);
    }

    /// Records that the sweep for a compact revision has ended.
    pub(crate) fn end_sweep(&self, compact_revision: Revision) -> Result<(), ReadError> {
        self.db
            .put_opt(SWEPT_KEY, compact_revision.get().to_be_bytes(), &self.unlogged)
            .map_err(|source| ReadError::io("recording what is removed", source))?;
        self.sweep_ended.fetch_max(compact_revision.get(), Ordering::AcqRel);
        Ok(())
    }

    /// The compact revision of the last sweep that was completed.
    pub(crate) fn sweep_ended(&self) -> Revision {
        Revision(self.sweep_ended.load(Ordering::Acquire))
    }

    /// Permits RocksDB to drop the versions that were superseded before a revision, from now on.
    pub(super) fn raise_swept(&self, compact_revision: Revision) -> Result<(), ReadError> {
        self.swept.fetch_max(compact_revision.get(), Ordering::AcqRel);
        self.raise_horizon(compact_revision)
    }

    /// RocksDB may drop the versions that were superseded before this revision.
    pub(crate) fn horizon(&self) -> Result<Revision, ReadError> {
        let horizon = self.db.get_full_history_ts_low(&self.family(Family::Versions));
        let horizon = horizon.map_err(|source| ReadError::io("reading the horizon", source))?;
        // It is empty until it is set.
        Ok(layout::revision_of(&horizon).unwrap_or_default())
    }

    /// Permits RocksDB to drop the versions that were superseded before `horizon`, which is at most the
    /// revision after [`Database::swept`]. RocksDB persists it.
    pub(crate) fn raise_horizon(&self, horizon: Revision) -> Result<(), ReadError> {
        let failure = |source| ReadError::io("releasing superseded versions", source);
        let versions = &self.family(Family::Versions);
        if horizon <= self.horizon()? {
            return Ok(());
        }
        self.db.increase_full_history_ts_low(versions, layout::timestamp(horizon)).map_err(failure)
    }
}
