//! Opening a directory of snapshots.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use raft_core::Identity;
use raft_core::ports::SnapshotMetadata;

use super::format::{FileStart, Files, FormatError, Header, TRAILER_BYTES};
use super::{
    Contents, FileKind, FileSnapshotStore, Presence, Shared, file_name, file_sets, files_in,
};
use crate::data_directory::{DirectoryError, DirectoryLock, Stage, io_error, shown};
use crate::error::OpenError;
use crate::removals::{Removals, STEP_BYTES};
use crate::store_directory::StoreDirectory;

/// The format of the directory that this release writes, and the only one that it reads.
const FORMAT: u32 = 2;
/// The first word of the identity file.
const KIND: &str = "raft-snapshots";

/// A file that is named like a complete snapshot and is none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedSnapshot {
    /// The file.
    pub path: PathBuf,
    /// What is inconsistent.
    pub detail: String,
}

impl FileSnapshotStore {
    /// Opens the snapshots in a directory, which is created if it is missing. Incomplete snapshots
    /// of the local state machine are removed.
    ///
    /// Only the metadata of each snapshot is read: its data is verified when it is read. A snapshot
    /// with damaged metadata is not listed, and its file is not changed: see
    /// [`FileSnapshotStore::damaged`]. A node whose log and state machine do not need it can
    /// continue without it.
    ///
    /// # Errors
    /// When the directory has another format or another identity (nothing is written then), is in
    /// use, or cannot be read or written.
    pub fn open(directory: impl AsRef<Path>, identity: Identity) -> Result<Self, OpenError> {
        Self::open_with_steps(directory.as_ref(), identity, STEP_BYTES)
    }

    /// A removal frees at most `step_bytes` at a time.
    pub(super) fn open_with_steps(
        directory: &Path,
        identity: Identity,
        step_bytes: u64,
    ) -> Result<Self, OpenError> {
        let (held, lock, stage) = store_directory(directory).lock(&identity)?;
        let directory = held.path();
        if stage.is_none() {
            store_directory(directory).identity_file.write(&identity, Stage::Ready)?;
        }
        let removals =
            Removals::with_steps(directory, step_bytes).map_err(io_error("read", directory))?;
        Ok(Self::read(directory, removals, Arc::new(lock))?)
    }

    /// Opens a directory that exists, and that `lock` protects.
    pub(super) fn read(
        directory: &Path,
        removals: Removals,
        lock: Arc<DirectoryLock>,
    ) -> Result<Self, DirectoryError> {
        let (contents, damaged, named) = read_directory(directory, &removals)?;
        let paths = files_in(directory).map_err(io_error("read", directory))?;
        // A damaged snapshot may name any of them.
        if damaged.is_empty() {
            file_sets::remove_unnamed(&paths, &named, &removals)
                .map_err(io_error("clean up", directory))?;
        }
        let used = paths.iter().filter_map(|path| file_sets::number_of(path)).chain(named).max();
        let shared = Shared {
            presence: Mutex::new(Presence::Present),
            contents: Mutex::new(contents),
            next_files: AtomicU64::new(used.map_or(0, |number| number.wrapping_add(1))),
            ..Shared::without_directory(directory, removals, lock)
        };
        Ok(Self { shared: Arc::new(shared), damaged })
    }

    /// Checks that a directory, if it exists, has a supported format and belongs to this node. Writes
    /// nothing and acquires no lock.
    ///
    /// # Errors
    /// When that is not so, or the directory cannot be read.
    pub fn check(directory: impl AsRef<Path>, identity: &Identity) -> Result<(), OpenError> {
        store_directory(directory.as_ref()).check_owner(identity).map(drop)
    }

    /// The files that were named like complete snapshots and were none when the store was opened.
    #[must_use]
    pub fn damaged(&self) -> &[DamagedSnapshot] {
        &self.damaged
    }
}

impl Shared {
    /// An empty store whose first writer creates its directory.
    pub(super) fn without_directory(
        directory: &Path,
        removals: Removals,
        lock: Arc<DirectoryLock>,
    ) -> Self {
        Self {
            directory: directory.to_owned(),
            presence: Mutex::new(Presence::Missing),
            contents: Mutex::default(),
            changes: Mutex::new(()),
            removals,
            next_files: AtomicU64::new(0),
            lock,
        }
    }
}

pub(super) fn store_directory(directory: &Path) -> StoreDirectory<'_> {
    StoreDirectory::new(directory, KIND, FORMAT)
}

/// Also returns the numbers of the directories that snapshots name.
fn read_directory(
    directory: &Path,
    removals: &Removals,
) -> Result<(Contents, Vec<DamagedSnapshot>, BTreeSet<u64>), DirectoryError> {
    let (mut contents, mut damaged, mut named) = (Contents::default(), Vec::new(), BTreeSet::new());
    for path in files_in(directory).map_err(io_error("read", directory))? {
        match FileKind::of(&path) {
            Some(FileKind::Complete) => match read_metadata(&path) {
                Ok((metadata, files)) => {
                    named.extend(files.map(|files| files.number));
                    contents.complete.insert(metadata.last, metadata.into());
                }
                Err(FormatError::Io(source)) => return Err(io_error("read", &path)(source)),
                Err(FormatError::Damaged(detail)) => {
                    let path = shown(&path);
                    tracing::error!(path = %path.display(), detail, "a snapshot is damaged");
                    damaged.push(DamagedSnapshot { path, detail: detail.to_owned() });
                }
            },
            Some(FileKind::Draft) => remove(&path, removals)?,
            Some(FileKind::Received) => {
                let opened = File::open(&path).map_err(FormatError::from);
                match opened.and_then(|mut file| Header::read(&mut file)) {
                    Ok((header, _)) => named.extend(header.files.map(|files| files.number)),
                    // A reception that stopped before its header was written.
                    Err(_) => remove(&path, removals)?,
                }
            }
            None => {}
        }
    }
    Ok((contents, damaged, named))
}

fn read_metadata(path: &Path) -> Result<(SnapshotMetadata, Option<Files>), FormatError> {
    let (metadata, _, files) = read_ends(&mut File::open(path)?)?;
    let name = file_name(metadata.last, FileKind::Complete);
    if path.file_name().is_some_and(|found| *found == *name) {
        Ok((metadata, files))
    } else {
        Err(FormatError::Damaged("its name is not that of the snapshot in it"))
    }
}

/// Reads header and trailer of a complete file.
pub(super) fn read_ends(
    file: &mut File,
) -> Result<(SnapshotMetadata, FileStart, Option<Files>), FormatError> {
    let (Header { last, membership, expected, files }, start) = Header::read(file)?;
    let file_bytes = file.metadata()?.len();
    let Some(trailer_at) = file_bytes.checked_sub(TRAILER_BYTES as u64) else {
        return Err(FormatError::Damaged("it ends too early"));
    };
    let mut trailer = [0; TRAILER_BYTES];
    file.seek(SeekFrom::Start(trailer_at))?;
    file.read_exact(&mut trailer)?;
    let (size_bytes, checksum) = start.check_trailer(trailer, file_bytes)?;
    if expected.is_some_and(|expected| expected != (size_bytes, checksum))
        || files.as_ref().is_some_and(|files| files.listing.size_bytes() != size_bytes)
    {
        return Err(FormatError::Damaged("its trailer contradicts its header"));
    }
    Ok((SnapshotMetadata { last, membership, size_bytes, checksum }, start, files))
}

fn remove(path: &Path, removals: &Removals) -> Result<(), DirectoryError> {
    tracing::info!(path = %shown(path).display(), "removing an incomplete snapshot");
    removals.remove(path).map_err(io_error("remove", path))
}
