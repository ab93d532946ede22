//! Snapshots in files, one for each.
//!
//! # The directory
//! | name | content |
//! | --- | --- |
//! | `IDENTITY`, `LOCK` | as in the directory of a log |
//! | `INDEX-TERM.snapshot` | a complete snapshot; the name is its last entry |
//! | `INDEX-TERM.received` | the beginning of a snapshot that another node sends |
//! | `files-N` | the files of a snapshot that is a [set of files](crate::file_set) |
//! | `INDEX-TERM-CHECKSUM.aside` | a copy that the store never reads or removes, in the form of a saved snapshot |
//! | `INDEX-TERM.draft` | an incomplete snapshot of the local state machine |
//!
//! A draft is removed when the store is opened. All have the same form (numbers
//! little-endian). `removed-N` is a large file that is being removed
//! ([`Removals`](crate::removals::Removals)).
//! ```text
//! file    = header, chunk*, trailer (only in a complete file)
//! header  = "raftsnap", payload length: u32, crc: u32 of (payload length, payload), payload
//! payload = last entry, membership with its index, size and checksum if known (postcard)
//! chunk   = crc: u32 of (crc of the header: u32, number of the chunk: u64, data), data
//! trailer = size: u64 and checksum: u32 of the data, crc: u32 of (crc of the header, both)
//! ```
//! Every chunk but the last has 64 KiB of data. Each checksum continues that of the header, so that
//! a chunk or trailer of another file is detected.
//!
//! For a set of files the header begins with "raftfile", its payload ends with `N: u64` and the listing of the set,
//! and a chunk is only its checksum. The directory belongs to the file that names it: it is durable before that is
//! published, and removed after it.
//!
//! # Durability
//! A snapshot is published in four steps: trailer, sync of the file, rename, sync of the directory.
//! A file of another name is never used as a snapshot. Data is also synced at intervals while it is
//! written, so that no single sync delays those of the log for long.
//!
//! A reception continues after its last chunk that verifies. After an error of the disk it begins
//! anew: pages that a failed sync has discarded can still verify.

mod file;
mod file_sets;
mod format;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod groups;
mod open;
#[cfg(all(test, target_os = "linux"))]
mod random_removals;
mod reader;
mod receptions;
mod resumption;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{LogId, LogIndex, Membership};

pub use file::{SnapshotFileWriter, open_snapshot_file};
pub use groups::FileSnapshotStores;
pub use open::DamagedSnapshot;

use self::file_sets::RemovedFiles;
use crate::data_directory::{self, DirectoryLock, shown};
use crate::removals::{Removals, Removed};

/// A snapshot store in a directory. The format is documented in `docs/internals/disk-format.md`.
///
/// The directory stays locked until the store and all of its writers are dropped, and the readers of sets of
/// files that it has removed.
#[derive(Debug)]
pub struct FileSnapshotStore {
    shared: Arc<Shared>,
    damaged: Vec<DamagedSnapshot>,
}

/// Shared by the store and its writers.
#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    presence: Mutex<Presence>,
    contents: Mutex<Contents>,
    /// Held while complete files are renamed or removed, so that a removal and a publication of the
    /// same snapshot do not overlap, and while one is opened. `contents` stays available meanwhile.
    changes: Mutex<()>,
    removals: Removals,
    /// The number of the next directory for a set of files.
    next_files: AtomicU64,
    lock: Arc<DirectoryLock>,
}

/// Whether the directory of a store exists. Only that of a group of [`FileSnapshotStores`] may not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Presence {
    /// The first writer creates it.
    Missing,
    Present,
    /// It must not be created again.
    Removed,
}

#[derive(Debug, Default)]
struct Contents {
    complete: BTreeMap<LogId, Complete>,
    /// The snapshots for which a writer exists.
    writing: BTreeSet<LogId>,
}

/// A complete snapshot.
#[derive(Debug)]
struct Complete {
    metadata: SnapshotMetadata,
    pin: Pin,
}

/// Shared by the list of snapshots and the readers of one. The last of them lets the space of a large file
/// be freed after its removal.
type Pin = Arc<Pinned>;

/// What is left of a snapshot after its removal.
#[derive(Debug, Default)]
struct Pinned {
    file: OnceLock<Removed>,
    files: OnceLock<RemovedFiles>,
}

impl From<SnapshotMetadata> for Complete {
    fn from(metadata: SnapshotMetadata) -> Self {
        Self { metadata, pin: Pin::default() }
    }
}

/// The files of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FileKind {
    Complete,
    Received,
    Draft,
}

impl FileKind {
    const ALL: [Self; 3] = [Self::Complete, Self::Received, Self::Draft];

    const fn extension(self) -> &'static str {
        match self {
            Self::Complete => "snapshot",
            Self::Received => "received",
            Self::Draft => "draft",
        }
    }

    /// The kind of a file by its name; `None` for other files.
    fn of(path: &Path) -> Option<Self> {
        let extension = path.extension()?;
        Self::ALL.into_iter().find(|kind| extension == kind.extension())
    }
}

impl SnapshotStore for FileSnapshotStore {
    fn list(&self) -> Vec<SnapshotMetadata> {
        let contents = lock(&self.shared.contents);
        contents.complete.values().map(|complete| complete.metadata.clone()).collect()
    }

    fn create(
        &self,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let header = format::Header { last, membership, expected: None, files: None };
        let registration = Registration::new(&self.shared, &header)?;
        Ok(Box::new(writer::FileSnapshotWriter::create(registration, header)?))
    }

    fn receive(
        &self,
        metadata: &SnapshotMetadata,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let header = format::Header::of_received(metadata);
        let registration = Registration::new(&self.shared, &header)?;
        // The writer is registered: what it continues stays.
        self.shared.remove_receptions(|_| true)?;
        Ok(Box::new(writer::FileSnapshotWriter::resume_or_create(registration, header)?))
    }

    fn prepare_reception(&self, metadata: &SnapshotMetadata) -> Result<u64, SnapshotError> {
        self.shared.prepare_reception(metadata)
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        // Otherwise the pin could be that of a snapshot which the file replaces.
        let _changes = lock(&self.shared.changes);
        let Some(pin) = self.shared.pin(last) else { return Ok(None) };
        let path = self.shared.path(last, FileKind::Complete);
        match File::open(&path) {
            Ok(file) => Ok(Some(Box::new(reader::FileSnapshotReader::new(file, path, pin)?))),
            // Its removal has failed after the first step.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("opening", &path, error)),
        }
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        let _changes = lock(&self.shared.changes);
        let Some(pin) = self.shared.pin(last) else { return Ok(()) };
        // Open readers keep the data. After an error the snapshot stays in the list, so that its removal can
        // be repeated.
        let path = self.shared.path(last, FileKind::Complete);
        let files = file_sets::named_by(&path);
        let removed = self.shared.removals.detach(&path);
        if let Some(removed) = removed.map_err(|error| failed("removing", &path, error))? {
            let _ = pin.file.set(removed);
        }
        self.shared.sync_directory()?;
        if let Some(number) = files {
            let _ = pin.files.set(self.shared.removed_files(&path, number));
        }
        lock(&self.shared.contents).complete.remove(&last);
        Ok(())
    }

    fn set_aside(&self, last: LogId) -> Result<Option<String>, SnapshotError> {
        let Some(mut reader) = self.open(last)? else { return Ok(None) };
        let SnapshotMetadata { membership: (version, membership), checksum, .. } =
            reader.metadata().clone();
        let path = self
            .shared
            .directory
            .join(format!("{}-{}-{checksum:08x}.aside", last.index, last.term));
        let mut copy =
            SnapshotFileWriter::create(&path, last, (version, membership.without_record()))?;
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = reader
            .read(&mut buffer)
            .map_err(|error| failed("copying", &path, io::Error::other(error)))?
        {
            copy.write(&buffer[..length])?;
        }
        copy.finish()?;
        Ok(Some(shown(&path).display().to_string()))
    }

    fn remove_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.shared.remove_receptions_before(index)?;
        let older = self.list().into_iter().map(|snapshot| snapshot.last);
        older.filter(|last| last.index < index).try_for_each(|last| self.remove(last))
    }
}

impl Shared {
    fn path(&self, last: LogId, kind: FileKind) -> PathBuf {
        self.directory.join(file_name(last, kind))
    }

    /// Creates the directory if it is missing; durable on return.
    fn create_directory(&self) -> Result<(), SnapshotError> {
        let (mut presence, path) = (lock(&self.presence), &self.directory);
        match *presence {
            Presence::Present => return Ok(()),
            Presence::Removed => {
                let reason = format!("the snapshots in {} are removed", shown(path).display());
                return Err(SnapshotError::Invalid(reason));
            }
            Presence::Missing => {}
        }
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        // It exists if the sync of an earlier attempt has failed.
        builder.recursive(true).create(path).map_err(|error| failed("creating", path, error))?;
        path.parent().map_or(Ok(()), sync_directory)?;
        *presence = Presence::Present;
        Ok(())
    }

    /// The pin of a complete snapshot.
    fn pin(&self, last: LogId) -> Option<Pin> {
        lock(&self.contents).complete.get(&last).map(|complete| Arc::clone(&complete.pin))
    }

    /// Makes a complete, synced file visible as a snapshot.
    fn publish(&self, path: &Path, metadata: &SnapshotMetadata) -> Result<(), SnapshotError> {
        // The log is compacted on the strength of this snapshot, which a restart would not find.
        data_directory::check(path)
            .map_err(|it| failed("publishing", path, io::Error::other(it)))?;
        let _changes = lock(&self.changes);
        let complete = self.path(metadata.last, FileKind::Complete);
        let replaced = self.removals.before_replacement(&complete);
        let (pin, files) =
            (self.pin(metadata.last).unwrap_or_default(), file_sets::named_by(&complete));
        if let Some(replaced) = replaced {
            let _ = pin.file.set(replaced);
        }
        fs::rename(path, &complete).map_err(|error| failed("renaming", path, error))?;
        self.sync_directory()?;
        if let Some(number) = files {
            let _ = pin.files.set(self.removed_files(&complete, number));
        }
        lock(&self.contents).complete.insert(metadata.last, metadata.clone().into());
        Ok(())
    }

    /// Removes an incomplete snapshot, with its directory if it has one. A large file keeps its space until the result is dropped.
    fn remove_file(&self, path: &Path) -> Result<Option<Removed>, SnapshotError> {
        let files = file_sets::named_by(path);
        let removed =
            self.removals.detach(path).map_err(|error| failed("removing", path, error))?;
        drop(files.map(|number| self.removed_files(path, number)));
        Ok(removed)
    }

    fn removed_files(&self, snapshot: &Path, number: u64) -> RemovedFiles {
        let path = file_sets::directory_beside(snapshot, number);
        RemovedFiles { path, removals: self.removals.clone(), _lock: Arc::clone(&self.lock) }
    }

    fn sync_directory(&self) -> Result<(), SnapshotError> {
        sync_directory(&self.directory)
    }
}

/// The right to write one snapshot. At most one exists for each.
#[derive(Debug)]
struct Registration {
    shared: Arc<Shared>,
    last: LogId,
}

impl Registration {
    fn new(shared: &Arc<Shared>, header: &format::Header) -> Result<Self, SnapshotError> {
        let (last, membership_index) = (header.last, header.membership.0);
        if membership_index > last.index {
            return Err(SnapshotError::Invalid(format!(
                "a snapshot up to entry {last} with a membership of index {membership_index}"
            )));
        }
        shared.create_directory()?;
        if !lock(&shared.contents).writing.insert(last) {
            return Err(SnapshotError::Busy(last));
        }
        Ok(Self { shared: Arc::clone(shared), last })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock(&self.shared.contents).writing.remove(&self.last);
    }
}

fn file_name(last: LogId, kind: FileKind) -> String {
    format!("{}-{}.{}", last.index, last.term, kind.extension())
}

fn sync_directory(directory: &Path) -> Result<(), SnapshotError> {
    let sync = || File::open(directory)?.sync_all();
    sync().map_err(|error| failed("syncing the directory", directory, error))
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

/// The contents change as a whole, so they are consistent after a panic under the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An error of the operating system, with the operation and the file.
fn failed(operation: &str, path: &Path, source: io::Error) -> SnapshotError {
    let operation = format!("{operation} {}", shown(path).display());
    SnapshotError::Io { operation, source: Box::new(source) }
}

fn damaged(path: &Path, detail: &str) -> SnapshotError {
    SnapshotError::Corrupt {
        what: format!("the snapshot {}", shown(path).display()),
        detail: detail.to_owned(),
    }
}
