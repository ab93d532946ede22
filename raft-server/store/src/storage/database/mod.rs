//! The RocksDB database below the store: its column families, and the revisions
//! that the writer and the readers share.

mod sweeping;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use raft_core::LogIndex;
use raft_server_protocol::commands::Revision;
use raft_storage::data_directory::{self, shown};
use raft_storage::remove_incomplete_writes;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamilyDescriptor, DEFAULT_COLUMN_FAMILY_NAME, FlushOptions, ReadOptions, ReadTier,
    WriteBatch, WriteOptions,
};

use super::change_blocks::ChangeBlocks;
use super::damage::Damage;
use super::directory::OwnedDirectory;
use super::holds::{Hold, Holds};
use super::memory::Memory;
use super::open_files::OpenFiles;
use super::recent::RecentVersions;
use super::staged::Newest;
use super::sweep_state::SweepState;
use super::tally::Tallies;
use super::tuning::{column_families, database_options, values_options};
use super::values::{Caching, OmittedValues, ValueNumbers, Values};
use crate::error::{OpenError, ReadError};
use crate::format::engine::{ColumnFamily, Db, Snapshot};
use crate::format::layout::{NEWEST, SESSIONS, STATE_KEY, SWEPT_KEY, State, VERSIONS};
use crate::format::total::COMPLETE_KEY;
use crate::format::value::VALUES;
use crate::options::KvOptions;
use crate::tables::table_set::Tables;

/// A column family other than the default one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Family {
    Versions,
    Sessions,
    /// Only a store of format 5 has it.
    Values,
}

impl Family {
    /// Its name in the database.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Versions => VERSIONS,
            Self::Sessions => SESSIONS,
            Self::Values => VALUES,
        }
    }
}

/// The database, shared by the writer, the readers and the background threads.
///
/// It has no write-ahead log of its own: the log of the node contains the commands whose effects are
/// not in table files yet. All column families are flushed together, so that the table files are
/// always the state after one batch.
pub(crate) struct Database {
    db: OpenFiles,
    /// Writes to memory only.
    unlogged: WriteOptions,
    /// Options of reads of the newest versions that must not wait for the disk, and of others. Creating
    /// them costs as much as a read, so they are kept.
    in_memory: ReadOptions,
    newest: ReadOptions,
    /// Versions that were superseded at this revision or before may be missing on disk. Never
    /// falls, and never exceeds a durable compact revision.
    swept: AtomicU64,
    /// The compact revision of the last completed sweep.
    sweep_ended: AtomicU64,
    sweep_state: SweepState,
    /// The revision of the write in progress, or of the last one.
    writing: AtomicU64,
    /// The revision of the last write. Equal to `writing` while no write is in progress.
    written: AtomicU64,
    /// The compact revision and the number of keys of the last write.
    compact_revision: AtomicU64,
    keys: AtomicU64,
    /// The applied index of the last write.
    written_applied: AtomicU64,
    /// The applied index that survives a crash. Never falls.
    durable_applied: AtomicU64,
    /// The bytes of all batches since the database was opened, and of those before the last flush.
    batch_bytes: AtomicU64,
    flushed_bytes: AtomicU64,
    skipped_to: AtomicU64,
    /// Whether a command of version 3 is written.
    is_upgraded: AtomicBool,
    memory: Memory,
    value_numbers: ValueNumbers,
    omitted_values: OmittedValues,
    families: RwLock<()>,
    tables: RwLock<Tables>,
    has_changed_tables: AtomicBool,
    holds: Holds,
    tallies: Tallies,
    damage: Damage,
}

impl Database {
    /// Opens the database or creates an empty one, and reads the state record.
    pub(crate) fn open(
        directory: OwnedDirectory,
        options: &KvOptions,
    ) -> Result<(Self, State), OpenError> {
        let held = data_directory::hold(directory.path())?;
        let path = held.path();
        remove_incomplete_writes(path)?;
        let (memory, omitted_values) = (Memory::new(options), OmittedValues::default());
        let (options, mut families) = (database_options(options), column_families(&memory));
        // If the list cannot be read, the opening reports why.
        if Db::list_cf(&options, path).is_ok_and(|names| names.iter().any(|it| it == VALUES)) {
            families.push(ColumnFamilyDescriptor::new(
                VALUES,
                values_options(&memory, &omitted_values),
            ));
        }
        let db = Db::open_cf_descriptors(&options, path, families)
            .map_err(|source| open_error(path, source))?;
        let mut newest = ReadOptions::default();
        newest.set_timestamp(NEWEST);
        let mut in_memory = ReadOptions::default();
        in_memory.set_timestamp(NEWEST);
        in_memory.set_read_tier(ReadTier::BlockCache);
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        let database = Self {
            db: OpenFiles::new(db, held, directory),
            unlogged,
            in_memory,
            newest,
            swept: AtomicU64::new(0),
            sweep_ended: AtomicU64::new(0),
            sweep_state: SweepState::default(),
            writing: AtomicU64::new(0),
            written: AtomicU64::new(0),
            compact_revision: AtomicU64::new(0),
            keys: AtomicU64::new(0),
            written_applied: AtomicU64::new(0),
            durable_applied: AtomicU64::new(0),
            batch_bytes: AtomicU64::new(0),
            flushed_bytes: AtomicU64::new(0),
            skipped_to: AtomicU64::new(0),
            is_upgraded: AtomicBool::new(false),
            memory,
            value_numbers: ValueNumbers::default(),
            omitted_values,
            families: RwLock::default(),
            damage: Damage::default(),
            tables: RwLock::default(),
            has_changed_tables: AtomicBool::new(false),
            holds: Holds::default(),
            tallies: Tallies::default(),
        };
        let state = database
            .state(None)
            .and_then(|state| database.publish(state))
            .map_err(|source| OpenError::Read { path: shown(database.path()), source })?;
        Ok((database, state))
    }

    /// Publishes the recovered state. It is made durable first: a crash must not undo a compaction
    /// whose versions are swept.
    fn publish(&self, state: State) -> Result<State, ReadError> {
        self.value_numbers.load(&self.db)?;
        self.written_applied.store(state.applied.index.get(), Ordering::Release);
        self.flush()?;
        self.holds.release_before(state.compact_revision);
        self.raise_swept(state.compact_revision)?;
        let is_sampled = self.recorded_revision(COMPLETE_KEY)? == state.revision.get();
        // A sweep without totals may have left anything.
        let sweep_ended = if is_sampled { self.recorded_revision(SWEPT_KEY)? } else { 0 };
        self.sweep_ended.store(sweep_ended, Ordering::Release);
        self.sweep_state.set_sampled(is_sampled);
        self.publish_counts(&state);
        self.tallies.set_keys_changed_at(state.revision);
        self.writing.store(state.revision.get(), Ordering::Release);
        self.written.store(state.revision.get(), Ordering::Release);
        Ok(state)
    }

    /// Writes records of a restored state, which may be lost until [`Database::finish_restore`].
    pub(crate) fn write_restored(&self, batch: WriteBatch) -> Result<(), ReadError> {
        self.buffer(batch).map_err(|source| ReadError::io("writing a restored state", source))
    }

    /// Writes records that only the sweep reads. A crash may undo that.
    pub(crate) fn write_samples(&self, batch: WriteBatch) -> Result<(), ReadError> {
        self.buffer(batch).map_err(|source| ReadError::io("recording superseded versions", source))
    }

    /// Makes the restored records and their state record durable, and publishes that state.
    pub(crate) fn finish_restore(&self, state: State) -> Result<(), ReadError> {
        let mut batch = WriteBatch::default();
        batch.put(STATE_KEY, state.encode());
        self.write_restored(batch)?;
        self.publish(state).map(drop)
    }

    fn publish_counts(&self, state: &State) {
        self.compact_revision.store(state.compact_revision.get(), Ordering::Release);
        self.keys.store(state.keys, Ordering::Release);
    }

    /// The revision in a record of the sweep.
    fn recorded_revision(&self, key: &[u8]) -> Result<u64, ReadError> {
        let record = self.db.get_pinned(key);
        let record = record.map_err(|source| ReadError::io("reading what is removed", source))?;
        // Without a record the next sweep looks at everything.
        let revision = record.and_then(|record| <[u8; 8]>::try_from(&*record).ok());
        Ok(revision.map_or(0, u64::from_be_bytes))
    }

    /// Creates a checkpoint in a directory that does not exist: a database of its own that shares
    /// the table files of this one. No write may be in progress. The write buffers are written to
    /// table files first, so on return all writes are durable.
    pub(crate) fn checkpoint(&self, path: &Path) -> Result<(), ReadError> {
        let created = |source| ReadError::io("creating a checkpoint", source);
        let checkpoint = Checkpoint::new(&*self.db).map_err(created)?;
        checkpoint.create_checkpoint(path).map_err(created)?;
        self.flush()
    }

    /// Reads the tables into memory.
    pub(crate) fn load_tables(&self) -> Result<(), ReadError> {
        let tables = Tables::load(&self.db)?;
        self.is_upgraded.store(tables.indexed_after.is_some(), Ordering::Release);
        *self.tables_mut() = tables;
        Ok(())
    }

    pub(crate) fn tables(&self) -> RwLockReadGuard<'_, Tables> {
        self.tables.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// For the thread that applies commands.
    pub(crate) fn tables_mut(&self) -> RwLockWriteGuard<'_, Tables> {
        self.has_changed_tables.store(true, Ordering::Relaxed);
        self.tables.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the tables may have changed since the last call.
    pub(crate) fn take_change_of_tables(&self) -> bool {
        self.has_changed_tables.swap(false, Ordering::Relaxed)
    }

    /// Whether a command of version 3 is written.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Ordering::Acquire)
    }

    pub(crate) fn set_upgraded(&self) {
        self.is_upgraded.store(true, Ordering::Release);
    }

    pub(crate) const fn recent(&self) -> &RecentVersions {
        &self.memory.recent
    }

    pub(crate) const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Must be held around all that may flush, also a compaction. A flush that missed a new family would not be atomic.
    pub(crate) fn same_families(&self) -> RwLockReadGuard<'_, ()> {
        self.families.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether [`Database::add_values`] would have an effect now.
    pub(crate) fn can_add_values(&self) -> bool {
        !self.value_numbers.is_enabled() && self.families.try_write().is_ok()
    }

    /// Keeps large values apart from now on, unless a flush may be in progress. Release 0.1.2 cannot open the database
    /// afterwards.
    pub(crate) fn add_values(&self) -> Result<(), ReadError> {
        let Ok(_no_flush) = self.families.try_write() else { return Ok(()) };
        let added = self.db.add_family(VALUES, values_options(&self.memory, &self.omitted_values));
        added.map_err(|source| ReadError::io("adding the column family of values", source))?;
        self.value_numbers.load(&self.db)
    }

    pub(crate) fn values(&self, caching: Caching) -> Values<'_> {
        Values { db: &self.db, caching }
    }

    pub(crate) const fn value_numbers(&self) -> &ValueNumbers {
        &self.value_numbers
    }

    pub(crate) const fn omitted_values(&self) -> &OmittedValues {
        &self.omitted_values
    }

    pub(crate) const fn holds(&self) -> &Holds {
        &self.holds
    }

    pub(crate) const fn sweep_state(&self) -> &SweepState {
        &self.sweep_state
    }

    pub(crate) const fn change_blocks(&self) -> &ChangeBlocks {
        &self.memory.change_blocks
    }

    /// The last revision that a command has skipped since the database was opened.
    pub(crate) fn skipped_to(&self) -> Revision {
        Revision(self.skipped_to.load(Ordering::Acquire))
    }

    pub(crate) fn set_skipped_to(&self, revision: Revision) {
        self.skipped_to.store(revision.get(), Ordering::Release);
    }

    pub(crate) const fn tallies(&self) -> &Tallies {
        &self.tallies
    }

    /// The directory of the database.
    pub(crate) const fn directory(&self) -> &OwnedDirectory {
        self.db.directory()
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory().path()
    }

    /// The database itself.
    pub(crate) fn db(&self) -> &Db {
        &self.db
    }

    /// Options of reads of the newest versions that fail instead of waiting for the disk.
    pub(crate) const fn in_memory(&self) -> &ReadOptions {
        &self.in_memory
    }

    /// Options of reads of the newest versions.
    pub(crate) const fn newest(&self) -> &ReadOptions {
        &self.newest
    }

    /// A column family's handle.
    pub(crate) fn family(&self, family: Family) -> ColumnFamily<'_> {
        self.db.cf_handle(family.name()).expect("every column family was opened with the database")
    }

    /// The state record, as of a snapshot.
    pub(crate) fn state(&self, snapshot: Option<&Snapshot<'_>>) -> Result<State, ReadError> {
        let record = match snapshot {
            Some(snapshot) => snapshot.get_pinned(STATE_KEY),
            None => self.db.get_pinned(STATE_KEY),
        };
        match record.map_err(|source| ReadError::io("reading the state record", source))? {
            Some(record) => Ok(State::decode(&record)?),
            None => Ok(State::default()),
        }
    }

    /// A snapshot with its state. No sweep removes what it can read while the hold exists.
    pub(crate) fn held_snapshot(&self) -> Result<(Snapshot<'_>, State, Hold), ReadError> {
        loop {
            let snapshot = self.db.snapshot();
            let state = self.state(Some(&snapshot))?;
            if let Some(hold) = self.holds.hold(state.compact_revision) {
                return Ok((snapshot, state, hold));
            }
        }
    }

    /// Writes a batch that brings the store to `state`: atomic and in order, but in memory until the
    /// next flush. `changes` has the last change of each key in the batch.
    pub(crate) fn write(
        &self,
        batch: WriteBatch,
        changes: &Newest,
        state: &State,
    ) -> Result<(), rocksdb::Error> {
        let revision = state.revision.get();
        self.writing.store(revision, Ordering::Release);
        self.memory.recent.write(changes, || self.buffer(batch))?;
        self.written.store(revision, Ordering::Release);
        self.publish_counts(state);
        self.written_applied.store(state.applied.index.get(), Ordering::Release);
        Ok(())
    }

    fn buffer(&self, batch: WriteBatch) -> Result<(), rocksdb::Error> {
        let bytes = batch.size_in_bytes() as u64;
        self.db.write_opt(batch, &self.unlogged)?;
        self.batch_bytes.fetch_add(bytes, Ordering::AcqRel);
        Ok(())
    }

    /// The bytes of the batches since the last [`Database::flush`]. RocksDB may have flushed some of them by itself.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        let flushed = self.flushed_bytes.load(Ordering::Acquire);
        self.batch_bytes.load(Ordering::Acquire).saturating_sub(flushed)
    }

    /// The applied index that survives a crash: that of the last write before the last flush.
    pub(crate) fn durable_applied(&self) -> LogIndex {
        LogIndex(self.durable_applied.load(Ordering::Acquire))
    }

    pub(crate) const fn damage(&self) -> &Damage {
        &self.damage
    }

    /// The revision of the last write.
    pub(crate) fn revision(&self) -> Revision {
        Revision(self.written.load(Ordering::Acquire))
    }

    /// The compact revision of the last write.
    pub(crate) fn compact_revision(&self) -> Revision {
        Revision(self.compact_revision.load(Ordering::Acquire))
    }

    /// The number of keys after the last write.
    pub(crate) fn keys(&self) -> u64 {
        self.keys.load(Ordering::Acquire)
    }

    /// Whether no write has begun since [`Database::revision`] returned `revision`: data that was
    /// read in between is of that revision. A reader that read data of a later write also reads the
    /// revision that was stored before that write.
    pub(crate) fn is_still_at(&self, revision: Revision) -> bool {
        self.writing.load(Ordering::Acquire) == revision.get()
    }

    /// Stops background work of RocksDB, so that a sweep in progress ends.
    pub(crate) fn cancel_background_work(&self) {
        self.db.cancel_all_background_work(false);
    }

    /// A numeric property of one column family; 0 if RocksDB does not return it.
    pub(crate) fn property(&self, family: &str, name: &str) -> u64 {
        let Some(family) = &self.db.cf_handle(family) else { return 0 };
        self.db.property_int_value_cf(family, name).ok().flatten().unwrap_or(0)
    }

    /// Writes everything before this call to table files, and makes it durable.
    pub(crate) fn flush(&self) -> Result<(), ReadError> {
        let _same_families = self.same_families();
        let applied = self.written_applied.load(Ordering::Acquire);
        let bytes = self.batch_bytes.load(Ordering::Acquire);
        let names = [DEFAULT_COLUMN_FAMILY_NAME, VERSIONS, SESSIONS, VALUES];
        let families = names.map(|name| self.db.cf_handle(name));
        self.db
            .flush_cfs_opt(&Vec::from_iter(families.iter().flatten()), &FlushOptions::default())
            .map_err(|source| ReadError::io("writing table files", source))?;
        self.durable_applied.fetch_max(applied, Ordering::AcqRel);
        self.flushed_bytes.fetch_max(bytes, Ordering::AcqRel);
        Ok(())
    }
}

fn open_error(path: &Path, source: rocksdb::Error) -> OpenError {
    let path = shown(path);
    let message = source.to_string();
    if message.contains("lock hold by current process") || message.contains("While lock file") {
        return OpenError::Locked { path };
    }
    OpenError::Database { path, source }
}
