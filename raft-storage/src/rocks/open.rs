//! Opening a data directory.

use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Once};

use raft_core::{BrokenMark, Identity};
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode,
    ErrorKind, LogLevel, Options, WriteBatch,
};

use super::incomplete_writes::remove_incomplete_writes;
use super::{RocksLogStore, RocksOptions, Shared, keys, write, write_buffer};
use crate::data_directory::{self, HeldDirectory, Stage, shown, shown_in};
use crate::error::{OpenError, space_advice};
use crate::last_sync::LastSync;
use crate::poison::Poison;
use crate::store_directory::StoreDirectory;

/// The format of the data directory that this release writes, and the only one that it reads.
pub const FORMAT: u32 = 2;

const DATABASE_DIRECTORY: &str = "db";
/// A witness or a host of many groups keeps this file without data for a full disk, and creates it again.
const RESERVE_FILE: &str = "RESERVE";
/// A second buffer accepts writes while the first is flushed, a third if the disk is slow.
const WRITE_BUFFERS: i32 = 3;
/// All databases of a process share the threads that write table files, and have as many as one of them may use. A large
/// persist must not wait while that of the state machine uses its own.
const BACKGROUND_THREADS: &str = "max_background_flushes=3;max_background_compactions=3";
/// Each large persist may add a table file of small records. So many of them are compacted together.
const SMALL_RECORD_FILES: i32 = 12;
/// The first word of the identity file.
const KIND: &str = "raft-log";

impl RocksLogStore {
    /// Opens the log in a directory. Creates an empty log if the directory is empty or missing.
    ///
    /// If the directory has another format or another identity, the call fails before anything is
    /// written.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        directory: impl AsRef<Path>,
        identity: Identity,
        options: RocksOptions,
    ) -> Result<Self, OpenError> {
        let (directory, lock, stage) = store_directory(directory.as_ref()).lock(&identity)?;
        let removals = store_directory(&directory).removals()?;
        let database = hold_database(&directory, &identity, stage)?;
        let buffer_bytes = write_buffer::fitting_bytes(&directory, &options);
        let is_new = stage != Some(Stage::Ready);
        let open = || open_database(&database, &options, buffer_bytes, is_new);
        let db = open()
            .or_else(|error| if frees_reserve(&directory, &error) { open() } else { Err(error) })?;
        if is_new {
            complete_creation(&directory, &db, &identity)?;
        }
        check_database_owner(&db, &identity)?;
        let last_sync = LastSync::open(&directory, is_new)?;
        let lost = last_sync.check(db.latest_sequence_number());
        lost.map_err(|detail| OpenError::Damaged { path: shown(&database), detail })?;
        let shared = Shared {
            #[cfg(unix)]
            _deleted_files: super::DeletedFiles::watch(db.path()),
            db,
            base: AtomicU64::new(0),
            poison: Poison::default(),
            directory,
            _database: database,
            last_sync,
            removals,
            _lock: lock,
        };
        Ok(Self { shared: Arc::new(shared), options, buffer_bytes, log: None })
    }

    /// The identity of the log in a directory; `None` if there is no log. Writes nothing and
    /// acquires no lock.
    ///
    /// # Errors
    /// When the directory cannot be read, is damaged, or is of another format.
    pub fn identity_of(directory: impl AsRef<Path>) -> Result<Option<Identity>, OpenError> {
        store_directory(directory.as_ref()).owner()
    }

    /// Removes the broken mark from a log and returns it, for operators that have fixed the cause.
    /// The node must not be running.
    ///
    /// # Errors
    /// When the directory is in use, contains no log, or cannot be read or written.
    pub fn mark_fixed(directory: impl AsRef<Path>) -> Result<Option<BrokenMark>, OpenError> {
        let directory = directory.as_ref();
        let open = |identity| Self::open(directory, identity, RocksOptions::default());
        store_directory(directory).change_log(open, |store| {
            let broken = store.shared.small_record(keys::BROKEN)?;
            let mut batch = WriteBatch::default();
            batch.delete(keys::BROKEN);
            store.shared.write_ahead(batch, "removing the broken mark")?;
            Ok(broken)
        })
    }
}

fn store_directory(directory: &Path) -> StoreDirectory<'_> {
    StoreDirectory::new(directory, KIND, FORMAT)
}

/// Removes the reserve file if the error is that of a full disk, and returns whether there was one.
fn frees_reserve(directory: &Path, error: &OpenError) -> bool {
    !space_advice(error).is_empty() && std::fs::remove_file(directory.join(RESERVE_FILE)).is_ok()
}

/// Opens the directory of the database, and creates it for a new log.
fn hold_database(
    directory: &Path,
    identity: &Identity,
    stage: Option<Stage>,
) -> Result<HeldDirectory, OpenError> {
    let database = directory.join(DATABASE_DIRECTORY);
    let damaged =
        |detail: &str| OpenError::Damaged { path: shown(directory), detail: detail.to_owned() };
    match stage {
        // Every database has the file `CURRENT`, which names the newest manifest. Without
        // it, `create_if_missing` would create an empty database.
        Some(Stage::Ready) if !database.join("CURRENT").exists() => {
            return Err(damaged("the database is missing"));
        }
        Some(Stage::Ready | Stage::Creating) => {}
        None if database.exists() => {
            return Err(damaged("there is a database, but no identity file"));
        }
        None => store_directory(directory).identity_file.write(identity, Stage::Creating)?,
    }
    Ok(data_directory::hold(&database)?)
}

/// Makes a new database that of this node. An earlier attempt may have been interrupted.
fn complete_creation(directory: &Path, db: &DB, identity: &Identity) -> Result<(), OpenError> {
    let record = keys::encode(keys::IDENTITY, &(FORMAT, identity));
    db.put_opt(keys::IDENTITY, record, &write::synced())
        .map_err(|error| failed(db.path(), error))?;
    Ok(store_directory(directory).identity_file.write(identity, Stage::Ready)?)
}

/// The database contains the identity too, so that a directory assembled from two is detected.
fn check_database_owner(db: &DB, identity: &Identity) -> Result<(), OpenError> {
    let path = shown(db.path());
    let bytes = db.get(keys::IDENTITY).map_err(|error| failed(&path, error))?;
    let Some(bytes) = bytes else {
        let detail = "it contains no identity".to_owned();
        return Err(OpenError::Damaged { path, detail });
    };
    let (found_format, found): (u32, Identity) = keys::decode(keys::IDENTITY, &bytes)
        .map_err(|source| OpenError::Store { path: path.clone(), source })?;
    if found_format > FORMAT {
        return Err(OpenError::NewerFormat { path, found: found_format, supported: FORMAT });
    }
    if found_format < FORMAT {
        return Err(OpenError::OlderFormat { path, found: found_format, supported: FORMAT });
    }
    if found != *identity {
        return Err(OpenError::OtherIdentity {
            path,
            found: Box::new(found),
            expected: Box::new(*identity),
        });
    }
    Ok(())
}

/// RocksDB is compiled with the instructions that the flags of this crate permit.
fn warn_of_slow_checksums() {
    static ONCE: Once = Once::new();
    if cfg!(all(target_arch = "x86_64", not(target_feature = "sse4.2"))) {
        ONCE.call_once(|| {
            tracing::warn!(
                "RocksDB is compiled without the CRC instructions of the processor: set \
                 rustflags = [\"-Ctarget-cpu=x86-64-v2\"] in .cargo/config.toml of the program"
            );
        });
    }
}

/// `buffer_bytes` is the write buffer that fits the disk. The cache takes no space there, and follows the options.
fn open_database(
    path: &Path,
    options: &RocksOptions,
    buffer_bytes: usize,
    create: bool,
) -> Result<DB, OpenError> {
    warn_of_slow_checksums();
    remove_incomplete_writes(path)?;
    let mut database = database_options();
    database.create_if_missing(create);
    database.create_missing_column_families(create);
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(options.write_buffer_bytes / 4));
    // The index of each open file is in memory, with a key for each block.
    tables.set_block_size(32 << 10);
    let families = [
        (rocksdb::DEFAULT_COLUMN_FAMILY_NAME, small_records_options(buffer_bytes)),
        (keys::LOG_FAMILY, log_options(buffer_bytes)),
    ];
    let families = families.map(|(name, mut family)| {
        family.set_block_based_table_factory(&tables);
        ColumnFamilyDescriptor::new(name, family)
    });
    DB::open_cf_descriptors(&database, path, families).map_err(|error| failed(path, error))
}

/// An error of the database in this directory.
fn failed(path: &Path, error: rocksdb::Error) -> OpenError {
    let (path, is_damaged) = (shown(path), error.kind() == ErrorKind::Corruption);
    let detail = shown_in(error.as_ref()).into_owned();
    if is_damaged {
        OpenError::Damaged { path, detail }
    } else {
        OpenError::Database { path, detail }
    }
}

fn database_options() -> Options {
    // Each part of a table file waits for the one before: on a slow disk they would queue in front of the syncs.
    let mut options = Options::default()
        .get_options_from_string(format!("strict_bytes_per_sync=true;{BACKGROUND_THREADS}"))
        .expect("RocksDB has these options");
    // The default mode ends the recovery silently at the first unreadable record, wherever it is,
    // which can lose synced votes. This mode ignores an incomplete final record only.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    // The opening fails if a write-ahead log file is missing or shorter than when it was closed.
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_paranoid_checks(true);
    // Each table file adds to the manifest, and an opening reads all of it.
    options.set_max_manifest_file_size(4 << 20);
    // Both families are flushed together. Otherwise the small records, which rarely fill their
    // buffer, would retain every write-ahead log file since their last flush.
    options.set_atomic_flush(true);
    // There is one writer, so that insertions need no compare-and-swap.
    options.set_allow_concurrent_memtable_write(false);
    // Few file descriptors: a node opens two databases and many connections.
    options.set_max_open_files(128);
    // With that limit an opening reads at most 16 files. By default it starts as many threads for each family.
    options.set_max_file_opening_threads(1);
    // Table files are written to the disk in small parts. Otherwise a sync of the write-ahead log would wait
    // for tens of megabytes of them.
    options.set_bytes_per_sync(1 << 20);
    // A longer record is written to its table file without a copy.
    options.set_writable_file_max_buffer_size(256 << 10);
    // The database's own log: warnings and errors, bounded in size.
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(1 << 20);
    options.set_keep_log_file_num(4);
    options.set_stats_dump_period_sec(0);
    options
}

fn small_records_options(buffer_bytes: usize) -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(write_buffer::small_records_bytes(buffer_bytes));
    options.set_level_zero_file_num_compaction_trigger(SMALL_RECORD_FILES);
    // Both families are flushed together, so the lower number would hold for both.
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    options
}

fn log_options(buffer_bytes: usize) -> Options {
    let mut options = Options::default();
    // Commands are not compressed: the log is written once, rarely read, and dropped. A state
    // machine may compress its commands.
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(buffer_bytes);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    // Files cover disjoint ranges, so that moving them below level 0 does not rewrite them. Only
    // below level 0 can a compaction of the log drop them as a whole.
    options.set_level_zero_file_num_compaction_trigger(2);
    options.set_target_file_size_base(buffer_bytes as u64);
    options.set_max_bytes_for_level_base(4 * buffer_bytes as u64);
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RocksDB writes the options of every family to a file.
    #[test]
    fn all_families_have_as_many_write_buffers_and_the_manifest_is_bounded() {
        let directory = tempfile::tempdir().unwrap();
        drop(open_database(directory.path(), &RocksOptions::default(), 128 << 20, true).unwrap());
        let files = std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().path());
        let options =
            files.filter(|path| path.to_string_lossy().contains("OPTIONS-")).max().unwrap();
        let text = std::fs::read_to_string(options).unwrap();
        let is_count = |line: &&str| line.trim().starts_with("max_write_buffer_number=");
        let counts: Vec<_> = text.lines().filter(is_count).map(str::trim).collect();
        assert_eq!(counts, ["max_write_buffer_number=3"; 2]);
        assert!(text.contains("max_manifest_file_size=4194304\n"));
    }

    #[test]
    fn start_on_a_tight_disk_keeps_the_whole_cache() {
        let directory = tempfile::tempdir().unwrap();
        let db =
            open_database(directory.path(), &RocksOptions::default(), 256 << 10, true).unwrap();
        assert_eq!(db.property_int_value("rocksdb.block-cache-capacity").unwrap(), Some(32 << 20));
    }

    #[test]
    fn buffers_cache_and_indexes_stay_within_the_memory_bound() {
        const BOUND: usize = 8 << 20;
        let directory = tempfile::tempdir().unwrap();
        let options = RocksOptions::default().memory_bytes(BOUND);
        let db =
            open_database(directory.path(), &options, options.write_buffer_bytes, true).unwrap();
        let log = db.cf_handle(keys::LOG_FAMILY).unwrap();
        for number in 0..3_000_u32 {
            db.put_cf(log, number.to_be_bytes(), [7; 8 << 10]).unwrap();
            db.get_cf(log, (number / 2).to_be_bytes()).unwrap();
            let parts = ["size-all-mem-tables", "block-cache-usage", "estimate-table-readers-mem"];
            let bytes = |part| db.property_int_value_cf(log, &format!("rocksdb.{part}")).unwrap();
            let parts = parts.map(|part| bytes(part).unwrap());
            assert!(parts.iter().sum::<u64>() < BOUND as u64, "{parts:?}");
        }
    }
}
