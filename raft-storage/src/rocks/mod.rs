//! The log on disk, in RocksDB.
//!
//! # The data directory
//! | name | content |
//! | --- | --- |
//! | `IDENTITY` | text: format, cluster, group, node, incarnation, state, checksum. Read before anything is opened or written |
//! | `LOCK` | locked while a store is open; contains the process id of the holder |
//! | `SYNCED` | the sequence number of the last synced write |
//! | `db/` | the database |
//!
//! `IDENTITY` is written twice, each time to a temporary file that is synced and renamed: in state
//! `creating` before the database is created, in state `ready` afterwards. A `ready` directory
//! without a database has lost its log and is refused: a node that started there with an empty log
//! could vote twice in a term.
//!
//! # Keys
//! There are two column families, so that the small records, which are rewritten often, are not in
//! the same files as the log. The files of the log then cover disjoint ranges of keys: the database
//! moves them down its levels without rewriting them and drops whole files after a compaction.
//!
//! | column family | key | value |
//! | --- | --- | --- |
//! | `default` | `identity` | format and identity, as in the file |
//! | `default` | `hard_state` | the hard state |
//! | `default` | `base` | the base, and the newest membership at or before it |
//! | `default` | `summary` | the terms and memberships of the log up to an entry |
//! | `default` | `broken` | the broken mark, if there is one |
//! | `log` | index of the first entry, 8 bytes, big-endian | a run of entries |
//!
//! A value in `default` is the CRC-32C of key and payload (4 bytes, little-endian), then the
//! payload in postcard form.
//!
//! A value in `log` (numbers little-endian):
//! ```text
//! record  = count: u32, crc: u32 of (first index: u64, count), frame * count
//! frame   = crc: u32 of (index: u64, rest of the frame), payload length: u32, term: u64, kind: u8, payload
//! kind    = 0 empty | 1 command (raw) | 2 membership (postcard)
//! ```
//! A checksum covers the index, so that an entry at a wrong position is detected. It is computed
//! when the entry is persisted and verified whenever the entry is read.
//!
//! Records contain contiguous entries. From the record with the base on they do not overlap: a
//! record begins with the index after the last index of the record before it. A persist packs its
//! entries into records of about [`RocksOptions::record_bytes_max`], because an insertion costs the
//! database more than the bytes of an entry. A truncation inside a record rewrites the head of the
//! record in the same batch. A reset that keeps no entry removes all records and writes one with an
//! empty entry at the base, in the same batch, so that a record with the base is always there.
//!
//! # Recovery
//! The summary is written with every persist that removes entries, and once after some megabytes of
//! entries, in the batch of these entries. If the log holds the last entry that it covers, the
//! recovery reads only the entries after it. The opening of a log then takes the same time whatever
//! its length.
//!
//! # Durability
//! [`persist`](LogStore::persist) merges all its changes into one write batch, written with one
//! sync of the write-ahead log, or to a table file if it is large and syncs are quick.
//! On return the batch is durable; after a crash it is
//! either complete or absent. After an error the store refuses all calls: a second sync after a failed one can
//! report success for pages that the kernel has discarded.
//!
//! [`compact`](LogStore::compact) syncs the new base before it drops files. It drops whole files
//! only: entries before the base may remain on disk for some time, but are never returned.
//!
//! After a crash, an incomplete final record of the write-ahead log is removed: the write did not
//! return, so it was never acknowledged. Damage before the final record fails the opening: later
//! records were synced, and ignoring them would lose votes and acknowledged entries. So does the loss of a
//! record up to the one that `SYNCED` names.

mod compact;
#[cfg(unix)]
mod deleted_files;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod incomplete_writes;
mod keys;
mod open;
mod persist;
mod read;
mod record;
mod recover;
mod summary;
mod sync_speed;
mod write;
mod write_buffer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{LogId, LogIndex, Membership, Persist, Recovered};
use rocksdb::{ColumnFamily, DB, ErrorKind};

#[cfg(unix)]
pub use deleted_files::DeletedFiles;
pub use incomplete_writes::remove_incomplete_writes;
pub use open::FORMAT;

use crate::data_directory::{DirectoryLock, HeldDirectory, shown_in};
use crate::last_sync::LastSync;
use crate::outline::LogOutline;
use crate::poison::Poison;
use crate::recovery::{contradiction, not_recovered};
use crate::removals::Removals;
use crate::store_directory::check_before_write;

/// Memory and disk usage of a [`RocksLogStore`]. No value weakens durability.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RocksOptions {
    /// Bytes of entries that are kept in memory and in the write-ahead log before they are written
    /// to a table file. Entries that are compacted before are never written to one, so a larger value
    /// means fewer written bytes, more memory and a longer recovery after a crash. The log is summarized
    /// each time that a quarter of this value was written. A persist of 4 MiB, or of a quarter of this value, may go to a
    /// table file at once, and not to the write-ahead log. The other buffers and the cache are sized in proportion.
    ///
    /// The buffer is smaller while it would take more than a sixteenth of the free space of the disk.
    pub write_buffer_bytes: usize,
    /// A persist starts a new record once the current one has reached this number of bytes. A read
    /// or truncation in the middle of a record costs as much as the whole record.
    pub record_bytes_max: usize,
}

impl RocksOptions {
    /// Lowers [`write_buffer_bytes`](Self::write_buffer_bytes) so that all buffers and caches of the log together stay
    /// within so many bytes. Less than 8 MiB counts as 8 MiB.
    ///
    /// Persists and entries are copied as a whole. The bound can be exceeded by a persist of more than a fifth of it, and
    /// by about ten times the largest entry while table files are written and read.
    #[must_use]
    pub fn memory_bytes(self, bytes: usize) -> Self {
        // Three write buffers; as much as one for small records, cache and indexes; one for the current batch.
        let write_buffer_bytes = self.write_buffer_bytes.min(bytes.max(8 << 20) / 5);
        Self { write_buffer_bytes, ..self }
    }
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self { write_buffer_bytes: 128 << 20, record_bytes_max: 64 << 10 }
    }
}

/// A log store on disk. The disk format is documented in `docs/internals/disk-format.md`.
///
/// The directory stays locked until the store and all of its readers are dropped.
#[derive(Debug)]
pub struct RocksLogStore {
    shared: Arc<Shared>,
    options: RocksOptions,
    /// The size of the write buffer in force.
    buffer_bytes: usize,
    /// The state of the log in memory; `None` until recovered.
    log: Option<Log>,
}

/// Shared by the store and its readers.
struct Shared {
    db: DB,
    #[cfg(unix)]
    _deleted_files: DeletedFiles,
    /// The base. Entries up to it may still be on disk, but are no longer part of the log.
    /// Increased before records are removed or files are dropped.
    base: AtomicU64,
    poison: Poison,
    directory: HeldDirectory,
    /// RocksDB has the path through this handle.
    _database: HeldDirectory,
    /// Contains the sequence number of the last synced write.
    last_sync: LastSync,
    removals: Removals,
    /// Fields drop in the order of their declaration: the lock is released after the database is
    /// closed.
    _lock: DirectoryLock,
}

/// The part of the log's state that is kept in memory.
#[derive(Debug, Default)]
struct Log {
    outline: LogOutline,
    /// All memberships in the log, ascending, and the newest at or before the base.
    memberships: Vec<(LogIndex, Membership)>,
    /// Bytes of the entries after the last summary.
    unsummarized_bytes: u64,
    /// Packs entries; reused to keep its buffer.
    records: record::RecordWriter,
    writer: write::Writer,
}

impl LogStore for RocksLogStore {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.shared.poison.check()?;
        let writer = write::Writer::recover(&self.shared)?;
        let (recovered, unsummarized_bytes) = self.shared.recover()?;
        self.shared.base.store(recovered.base.index.get(), Ordering::Release);
        self.log = Some(Log {
            outline: LogOutline {
                terms: recovered.terms.clone(),
                hard_state: recovered.hard_state,
            },
            memberships: recovered.memberships.clone(),
            unsummarized_bytes,
            records: record::RecordWriter::default(),
            writer,
        });
        Ok(recovered)
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        self.shared.poison.check()?;
        let log = self.log.as_mut().ok_or_else(not_recovered)?;
        let outcome = check_before_write(&self.shared.directory).and_then(|()| {
            persist::persist(&self.shared, log, changes, &self.options, self.buffer_bytes)
        });
        self.shared.poison.on_error(&self.shared.directory, outcome)
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.shared.poison.check()?;
        let log = self.log.as_mut().ok_or_else(not_recovered)?;
        if !log.outline.may_compact(up_to)? {
            return Ok(());
        }
        let mut outcome =
            compact::compact(&self.shared, log, up_to, &self.options, self.buffer_bytes);
        if outcome.is_ok() && self.buffer_bytes < self.options.write_buffer_bytes {
            outcome = self.shared.fit_write_buffer(&mut self.buffer_bytes, &self.options);
        }
        self.shared.poison.on_error(&self.shared.directory, outcome)
    }

    fn directory(&self) -> Option<&str> {
        self.shared.directory.to_str()
    }

    fn release_spare_space(&mut self) {
        if self.shared.poison.check().is_ok() {
            let outcome = self.shared.fit_write_buffer(&mut self.buffer_bytes, &self.options);
            // The next call reports it.
            let _ = self.shared.poison.on_error(&self.shared.directory, outcome);
        }
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(read::RocksLogReader { shared: Arc::clone(&self.shared) })
    }
}

impl Shared {
    fn log_family(&self) -> &ColumnFamily {
        self.db.cf_handle(keys::LOG_FAMILY).expect("opened with the log's column family")
    }

    fn base_index(&self) -> LogIndex {
        LogIndex(self.base.load(Ordering::Acquire))
    }

    /// An error of the database, with the operation.
    fn failed(&self, operation: &str, source: rocksdb::Error) -> StoreError {
        let detail = shown_in(source.as_ref()).into_owned();
        if source.kind() == ErrorKind::Corruption {
            return contradiction(detail);
        }
        let operation = format!("{operation} in {}", self.directory.name().display());
        StoreError::Io { operation, source: detail.into() }
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("directory", &self.directory.name())
            .field("base", &self.base)
            .finish()
    }
}
