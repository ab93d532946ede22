//! The log of a node, in one of the stores that the configuration offers.

use std::path::Path;

use clap::ValueEnum;
use raft_core::ports::LogStore;
use raft_core::{BrokenMark, Identity};
use raft_storage::data_directory::IdentityFile;
use raft_storage::{FileLogOptions, FileLogStore, OpenError, RocksLogStore, RocksOptions};
use serde::Deserialize;

/// The store of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[value(rename_all = "lower")]
#[serde(rename_all = "lowercase")]
pub enum LogStoreKind {
    /// A RocksDB database.
    #[default]
    RocksDb,
    /// Files of its own.
    Files,
}

impl LogStoreKind {
    /// The store of the log in a directory; `None` if there is no log.
    fn of(directory: &Path) -> Result<Option<Self>, OpenError> {
        let kind = IdentityFile::kind_in(directory)?;
        Ok(kind.map(|kind| if kind == FileLogStore::KIND { Self::Files } else { Self::RocksDb }))
    }
}

/// Opens the log in a directory, in the store that it was created in. A new log is created in the store
/// `new`.
///
/// # Errors
/// See [`OpenError`].
pub fn open(
    directory: &Path,
    identity: Identity,
    new: LogStoreKind,
) -> Result<Box<dyn LogStore>, OpenError> {
    Ok(match LogStoreKind::of(directory)?.unwrap_or(new) {
        LogStoreKind::RocksDb => {
            Box::new(RocksLogStore::open(directory, identity, RocksOptions::default())?)
        }
        LogStoreKind::Files => {
            Box::new(FileLogStore::open(directory, identity, FileLogOptions::default())?)
        }
    })
}

/// A warning if the log is in RocksDB although the setting is `files`. The reverse needs none: the setting may be
/// absent.
pub(crate) fn other_store(directory: &Path, setting: LogStoreKind) -> Option<String> {
    let found = LogStoreKind::of(directory).ok()??;
    (setting == LogStoreKind::Files && found == LogStoreKind::RocksDb).then(|| {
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
    match LogStoreKind::of(directory)? {
        Some(LogStoreKind::Files) => FileLogStore::identity_of(directory),
        Some(LogStoreKind::RocksDb) | None => RocksLogStore::identity_of(directory),
    }
}

/// Removes the broken mark from a log and returns it.
///
/// # Errors
/// When the directory is in use, contains no log, or cannot be read or written.
pub fn mark_fixed(directory: &Path) -> Result<Option<BrokenMark>, OpenError> {
    match LogStoreKind::of(directory)? {
        Some(LogStoreKind::Files) => FileLogStore::mark_fixed(directory),
        Some(LogStoreKind::RocksDb) | None => RocksLogStore::mark_fixed(directory),
    }
}
