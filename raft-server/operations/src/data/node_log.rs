//! The log of a node, in one of the stores that the configuration offers.

#![allow(
    clippy::wildcard_enum_match_arm,
    clippy::match_single_binding,
    reason = "without RocksDB, the store in files refuses such a log"
)]

use std::path::Path;

use raft_core::ports::LogStore;
use raft_core::{BrokenMark, Identity};
use raft_storage::data_directory::IdentityFile;
use raft_storage::{FileLogOptions, FileLogStore, OpenError};
#[cfg(feature = "rocksdb")]
use raft_storage::{RocksLogStore, RocksOptions};

use crate::config::LogStoreKind;
use crate::config::MemoryBudget;

/// The share of a log in RocksDB in the full memory budget.
#[cfg(feature = "rocksdb")]
const ROCKSDB_BYTES: u64 = 320 << 20;

/// Opens the log in a directory, in the store that it was created in. A new log is created in the store
/// `new`.
///
/// # Errors
/// See [`OpenError`].
pub fn open(
    directory: &Path,
    identity: Identity,
    new: LogStoreKind,
    #[cfg_attr(
        not(feature = "rocksdb"),
        expect(unused_variables, reason = "the log in files has no buffers")
    )]
    memory: MemoryBudget,
) -> Result<Box<dyn LogStore>, OpenError> {
    Ok(match store_in(directory)?.unwrap_or(new) {
        #[cfg(feature = "rocksdb")]
        LogStoreKind::RocksDb => {
            let bytes = usize::try_from(memory.share(ROCKSDB_BYTES)).unwrap_or(usize::MAX);
            Box::new(RocksLogStore::open(
                directory,
                identity,
                RocksOptions::default().memory_bytes(bytes),
            )?)
        }
        _ => Box::new(FileLogStore::open(directory, identity, FileLogOptions::default())?),
    })
}

/// Opens the log of a witness. That is usually short, so small segments save most of the space.
pub(crate) fn open_of_witness(
    directory: &Path,
    identity: Identity,
) -> Result<Box<dyn LogStore>, OpenError> {
    let options = FileLogOptions { segment_bytes: 4 << 20, ..FileLogOptions::default() };
    Ok(Box::new(FileLogStore::open(directory, identity, options)?))
}

/// A warning if the log is in RocksDB although the setting is `files`. The reverse needs none: the setting may be
/// absent.
pub(crate) fn other_store(directory: &Path, setting: Option<LogStoreKind>) -> Option<String> {
    let found = store_in(directory).ok()??;
    (setting == Some(LogStoreKind::Files) && found == LogStoreKind::RocksDb).then(|| {
        "log_store is `files`, but the existing log stays in RocksDB: to change that, replace this member with one \
         that has an empty data directory"
            .to_owned()
    })
}

/// The identity of the log in a directory; `None` if there is no log. Writes nothing.
///
/// # Errors
/// When the directory cannot be read, is damaged, or is of another format.
pub fn identity_of(directory: &Path) -> Result<Option<Identity>, OpenError> {
    match store_in(directory)? {
        #[cfg(feature = "rocksdb")]
        Some(LogStoreKind::RocksDb) | None => RocksLogStore::identity_of(directory),
        _ => FileLogStore::identity_of(directory),
    }
}

/// Removes the broken mark from a log and returns it.
///
/// # Errors
/// When the directory is in use, contains no log, or cannot be read or written.
pub fn mark_fixed(directory: &Path) -> Result<Option<BrokenMark>, OpenError> {
    match store_in(directory)? {
        #[cfg(feature = "rocksdb")]
        Some(LogStoreKind::RocksDb) | None => RocksLogStore::mark_fixed(directory),
        _ => FileLogStore::mark_fixed(directory),
    }
}

/// The store of the log in a directory; `None` if there is no log.
fn store_in(directory: &Path) -> Result<Option<LogStoreKind>, OpenError> {
    let is_files = IdentityFile::kind_in(directory)?.map(|kind| kind == FileLogStore::KIND);
    Ok(is_files.map(|is_files| if is_files { LogStoreKind::Files } else { LogStoreKind::RocksDb }))
}
