//! A snapshot in a file of its own, outside of a store: a backup.

use std::error::Error;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, LogIndex, Membership, NodeId};

use super::open::store_directory;
use super::reader::FileSnapshotReader;
use super::{FileKind, FileSnapshotStore, Pin, failed, file_name};
use crate::data_directory::{DirectoryError, DirectoryLock};

/// Ends the name of the directory in which a file is written.
const PARTIAL: &str = ".partial";
/// A directory that was written to more recently may be in use: a share need not show the locks of other machines.
const QUIET_TIME_MIN: Duration = Duration::from_secs(60);
/// The owner of the store in which a file is written; no other program opens that store.
const OWNER: Identity = Identity {
    cluster: ClusterId(0),
    group: GroupId(0),
    node: NodeId(0),
    incarnation: Incarnation(0),
};

/// Opens a snapshot in a file of its own, in the format of [`FileSnapshotStore`]. What is read from
/// it is verified.
///
/// # Errors
/// When the file cannot be read, is no snapshot, or is damaged.
pub fn open_snapshot_file(
    path: impl AsRef<Path>,
) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
    let path = path.as_ref();
    let file = File::open(path).map_err(|error| failed("opening", path, error))?;
    Ok(Box::new(FileSnapshotReader::new(file, path.to_owned(), Pin::default())?))
}

/// Writes a snapshot into a file of its own. The file appears when it is complete and durable; until
/// then the data is in a directory beside it, whose name ends with `.partial`.
pub struct SnapshotFileWriter {
    /// Closed before the directory is removed.
    writer: Option<Box<dyn SnapshotWriter>>,
    /// Its lock shows other processes that the directory is in use, also after the writer has finished.
    store: Option<FileSnapshotStore>,
    last: LogId,
    partial: PathBuf,
    target: PathBuf,
}

impl SnapshotFileWriter {
    /// Begins a file. What an earlier writer of the same file has left is removed, and so is what killed writers have left
    /// in the same directory a minute or more ago.
    ///
    /// # Errors
    /// When the disk fails, or another writer of this file is running.
    pub fn create(
        target: impl AsRef<Path>,
        last: LogId,
        membership: (LogIndex, Membership),
    ) -> Result<Self, SnapshotError> {
        let target = target.as_ref().to_owned();
        let mut partial = target.clone().into_os_string();
        partial.push(PARTIAL);
        let partial = PathBuf::from(partial);
        let failure = |error| SnapshotError::Io {
            operation: format!("creating {}", partial.display()),
            source: error,
        };
        remove_unless_locked(&partial).map_err(failure)?;
        remove_abandoned(directory_of(&target));
        let store = FileSnapshotStore::open(&partial, OWNER).map_err(|error| {
            let _ = remove_unless_locked(&partial);
            failure(error.into())
        })?;
        let mut file = Self { writer: None, store: None, last, partial, target };
        file.writer = Some(file.store.insert(store).create(last, membership)?);
        Ok(file)
    }

    /// Appends data.
    ///
    /// # Errors
    /// When the disk fails. The writer fails every call then.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.writer.as_mut().expect("only `finish` takes it").write(bytes)
    }

    /// Makes the file durable, and replaces an earlier one of its name.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn finish(mut self) -> Result<SnapshotMetadata, SnapshotError> {
        let metadata = self.writer.take().expect("it is taken once").finish()?;
        let complete = self.partial.join(file_name(self.last, FileKind::Complete));
        fs::rename(&complete, &self.target).map_err(|e| failed("renaming", &complete, e))?;
        let directory = directory_of(&self.target);
        let sync = || File::open(directory)?.sync_all();
        sync().map_err(|error| failed("syncing the directory", directory, error))?;
        Ok(metadata)
    }
}

impl Drop for SnapshotFileWriter {
    fn drop(&mut self) {
        (self.writer, self.store) = (None, None);
        // If this fails, the next writer removes it.
        if let Err(error) = fs::remove_dir_all(&self.partial) {
            tracing::debug!(path = %self.partial.display(), %error, "cannot remove a directory");
        }
    }
}

impl std::fmt::Debug for SnapshotFileWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotFileWriter").field("target", &self.target).finish_non_exhaustive()
    }
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// Removes the directory of a writer, if there is one. A running writer would publish the draft of its successor.
fn remove_unless_locked(partial: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
    // The first file of a writer is its lock. Until that exists, only a removal that fails on any file is safe.
    match fs::remove_dir(partial) {
        Err(error) if error.kind() != ErrorKind::NotFound => {}
        Ok(()) | Err(_) => return Ok(()),
    }
    let lock = match DirectoryLock::acquire_without_writing(partial) {
        Err(DirectoryError::Locked { .. }) => {
            return Err(
                "another backup is writing this file; wait for its end, or use another name".into(),
            );
        }
        // Nobody runs in a directory that has other files and no lock.
        lock => lock.ok(),
    };
    let removed = fs::remove_dir_all(partial);
    drop(lock);
    // NFS keeps a file while it is open.
    match removed.or_else(|_| fs::remove_dir_all(partial)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The name of a backup often has its index or its time, so no later writer would have the same one. A directory is removed
/// only if a writer has made it and has left it. A failure leaves it, and must not prevent the new file.
fn remove_abandoned(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_name().to_string_lossy().ends_with(PARTIAL)
            && entry.file_type().is_ok_and(|it| it.is_dir())
            && store_directory(&path).owner().is_ok_and(|owner| owner == Some(OWNER))
            && is_quiet(&path)
            && let Err(error) = remove_unless_locked(&path)
        {
            tracing::debug!(path = %path.display(), %error, "cannot remove a directory");
        }
    }
}

fn is_quiet(partial: &Path) -> bool {
    let age =
        |file: io::Result<DirEntry>| file.ok()?.metadata().ok()?.modified().ok()?.elapsed().ok();
    fs::read_dir(partial).is_ok_and(|files| files.map(age).all(|age| age >= Some(QUIET_TIME_MIN)))
}
