//! Opening a data directory.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::iter;
use std::path::Path;
use std::sync::{Arc, Mutex};

use raft_core::ports::{LogStore, StoreError};
use raft_core::{BrokenMark, HardState, Identity, TermRuns};

use super::FileLogStore;
use super::batch::{BatchWriter, Head, Mark};
use super::index::Index;
use super::options::FileLogOptions;
use super::segment::Segment;
use super::shared::Shared;
use crate::data_directory::{HeldDirectory, IdentityFile, IdentityRecord, Stage, shown};
use crate::error::OpenError;
use crate::host_group::HOST_GROUP;
use crate::last_sync::LastSync;
use crate::poison::Poison;
use crate::recovery::not_recovered;
use crate::store_directory::StoreDirectory;
use crate::summary::LogSummary;

/// The format of the data directory that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;
const SEGMENTS_DIRECTORY: &str = "segments";
/// The name of the mark in the identity file.
const MARK: &str = "mark";

impl FileLogStore {
    /// The first word of the identity file: see [`IdentityFile::kind_in`].
    pub const KIND: &str = "raft-log-files";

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
        options: FileLogOptions,
    ) -> Result<Self, OpenError> {
        let (held, lock, stage) = store_directory(directory.as_ref()).lock(&identity)?;
        let directory = held.path();
        let removals = store_directory(directory).removals()?;
        let file = store_directory(directory).identity_file;
        let segments = directory.join(SEGMENTS_DIRECTORY);
        let damaged =
            |detail: &str| OpenError::Damaged { path: shown(directory), detail: detail.to_owned() };
        let mark = match stage {
            Some(Stage::Ready) if segments.exists() => {
                let record = file.read_record()?;
                let mark = record.as_ref().and_then(|record| record.fact(MARK)?.parse().ok());
                Mark(mark.ok_or_else(|| damaged("its identity file contains no mark"))?)
            }
            Some(Stage::Ready) => return Err(damaged("its segments are missing")),
            None if segments.exists() => {
                return Err(damaged("there are segments, but no identity file"));
            }
            Some(Stage::Creating) | None => create(&file, identity, &segments)?,
        };
        let shared = Shared {
            index: Mutex::new(Index::default()),
            poison: Poison::default(),
            last_sync: LastSync::open(directory, stage != Some(Stage::Ready))?,
            segments: HeldDirectory::open(&segments)?,
            directory: held,
            mark,
            is_of_host: identity.group == HOST_GROUP,
            removals,
            _lock: lock,
        };
        Ok(Self { shared: Arc::new(shared), options, log: None })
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
        let open = |identity| Self::open(directory, identity, FileLogOptions::default());
        store_directory(directory).change_log(open, |mut store| {
            store.recover()?;
            let log = store.log.as_mut().ok_or_else(not_recovered)?;
            log.mark_fixed(&store.shared)
        })
    }
}

fn store_directory(directory: &Path) -> StoreDirectory<'_> {
    StoreDirectory::new(directory, FileLogStore::KIND, FORMAT)
}

/// Creates an empty log. What an interrupted creation has left is removed.
fn create(file: &IdentityFile, identity: Identity, segments: &Path) -> Result<Mark, OpenError> {
    let mark = Mark(RandomState::new().hash_one(0));
    let facts = vec![(MARK.to_owned(), mark.0.to_string())];
    let mut record = IdentityRecord { identity, stage: Stage::Creating, facts };
    file.write_record(&record)?;
    create_first_segment(mark, segments)
        .map_err(|source| OpenError::Store { path: shown(segments), source })?;
    record.stage = Stage::Ready;
    file.write_record(&record)?;
    Ok(mark)
}

fn create_first_segment(mark: Mark, directory: &Path) -> Result<(), StoreError> {
    let make_directory = || {
        if directory.exists() {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir(directory)
    };
    make_directory().map_err(|source| StoreError::Io {
        operation: format!("creating {}", shown(directory).display()),
        source: Box::new(source),
    })?;
    let head = Head::Beginning {
        summary: LogSummary::of(&TermRuns::default(), &[]),
        hard_state: HardState::default(),
        broken: None,
    };
    let mut writer = BatchWriter::default();
    let batch = writer.encode(mark, 1, &head, iter::empty())?;
    let first = Segment::create(directory, 0)?;
    batch.write(&first, 0)?;
    first.sync()
}
