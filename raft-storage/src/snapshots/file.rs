//! A snapshot in a file of its own, outside of a store: a backup.

use std::error::Error;
use std::fs::{self, DirBuilder, DirEntry, File};
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, LogIndex, Membership, NodeId};

use super::open::store_directory;
use super::reader::FileSnapshotReader;
use super::{FileKind, FileSnapshotStore, Pin, failed, file_name};
use crate::data_directory::{self, DirectoryError, DirectoryLock, HeldDirectory, shown};
use crate::error::OpenError;

type BoxError = Box<dyn Error + Send + Sync>;

const IN_USE: &str = "another backup is writing this file; wait for its end, or use another name";
/// Ends the name of the directory in which a file is written.
const PARTIAL: &str = ".partial";
/// The levels of directories that a writer makes.
const LEVELS: u32 = 2;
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
    /// The directory of the draft, within `partial`. No other writer has its name: a writer that was paused, or a share that
    /// hides locks, can put two writers into one `partial`, and their drafts have the same name.
    own: PathBuf,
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
            operation: format!("creating {}", shown(&partial).display()),
            source: error,
        };
        remove_abandoned(directory_of(&target));
        remove_unless_locked(&partial).map_err(failure)?;
        create_anew(&partial).map_err(failure)?;
        let own = partial.join(format!("writer-{:016x}", RandomState::new().hash_one(())));
        let mut file =
            Self { writer: None, store: None, last, partial: partial.clone(), own, target };
        let open = |path: &Path| open_draft_store(path).map_err(|e| failure(e.into()));
        file.store = Some(open(&partial)?);
        file.writer = Some(open(&file.own)?.create(last, membership)?);
        file.check_directory("creating")?;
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
    /// When the disk fails, or another writer has removed the directory.
    pub fn finish(mut self) -> Result<SnapshotMetadata, SnapshotError> {
        self.publish().or_else(|error| self.check_directory("finishing").and(Err(error)))
    }

    fn publish(&mut self) -> Result<SnapshotMetadata, SnapshotError> {
        let metadata = self.writer.take().expect("it is taken once").finish()?;
        let complete = self.own.join(file_name(self.last, FileKind::Complete));
        fs::rename(&complete, &self.target).map_err(|e| failed("renaming", &complete, e))?;
        let directory = directory_of(&self.target);
        let sync = || File::open(directory)?.sync_all();
        sync().map_err(|error| failed("syncing the directory", directory, error))?;
        Ok(metadata)
    }

    /// On a share that hides locks, another writer may have removed the directory. If this one has made it again for its
    /// draft, it has no owner, and nobody would remove it after a kill.
    fn check_directory(&self, action: &str) -> Result<(), SnapshotError> {
        let has_no_owner = matches!(store_directory(&self.partial).owner(), Ok(None));
        if has_no_owner || matches!(self.own.try_exists(), Ok(false)) {
            return Err(SnapshotError::Io {
                operation: format!("{action} {}", shown(&self.partial).display()),
                source: "another backup has removed it; repeat this one under another name".into(),
            });
        }
        Ok(())
    }
}

impl Drop for SnapshotFileWriter {
    fn drop(&mut self) {
        (self.writer, self.store) = (None, None);
        // If this fails, the next writer removes it.
        if let Err(error) = remove_unless_locked(&self.partial) {
            tracing::debug!(path = %shown(&self.partial).display(), %error, "cannot remove a directory");
        }
    }
}

impl std::fmt::Debug for SnapshotFileWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotFileWriter").field("target", &self.target).finish_non_exhaustive()
    }
}

/// Its directory is removed while it is locked. That is no change of a node's directory around it.
fn open_draft_store(path: &Path) -> Result<FileSnapshotStore, OpenError> {
    data_directory::create(path)?;
    FileSnapshotStore::open(HeldDirectory::open_apart(path)?, OWNER)
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// Refuses a directory or a link that somebody has put there since the removal.
fn create_anew(partial: &Path) -> Result<(), BoxError> {
    let directory = directory_of(partial);
    data_directory::create(directory)?;
    // The last step syncs this directory, and must not be the first to find that it cannot be read.
    File::open(directory).map_err(data_directory::io_error("read the directory", directory))?;
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    match builder.create(partial) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(IN_USE.into()),
        created => Ok(created?),
    }
}

/// Removes the directory of a writer that has ended, if there is one.
fn remove_unless_locked(partial: &Path) -> Result<(), BoxError> {
    // NFS keeps the lock file while it is open. By the second attempt the directory may be that of a new writer.
    lock_and_remove(partial).or_else(|_| lock_and_remove(partial))
}

fn lock_and_remove(partial: &Path) -> Result<(), BoxError> {
    // The first file of a writer is its lock. Until that exists, only a removal that fails on any file is safe.
    match fs::remove_dir(partial) {
        Err(error) if error.kind() != ErrorKind::NotFound => {}
        Ok(()) | Err(_) => return Ok(()),
    }
    let _lock = match DirectoryLock::acquire_without_writing(partial) {
        Err(DirectoryError::Locked { .. }) => return Err(IN_USE.into()),
        // Nobody runs in a directory that has other files and no lock.
        lock => lock.ok(),
    };
    match fs::remove_dir_all(partial) {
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
            && has_only_quiet_files(&path, LEVELS)
            && store_directory(&path).owner().is_ok_and(|owner| owner == Some(OWNER))
            && let Err(error) = remove_unless_locked(&path)
        {
            tracing::debug!(path = %path.display(), %error, "cannot remove a directory");
        }
    }
}

/// A writer makes no link and no pipe, and to read one might never end.
fn has_only_quiet_files(directory: &Path, levels: u32) -> bool {
    let is_quiet = |file: DirEntry| {
        let metadata = file.metadata().ok()?;
        let is_old = metadata.modified().ok()?.elapsed().ok()? >= QUIET_TIME_MIN;
        let may_descend = metadata.is_dir() && levels > 1;
        let is_quiet_within = || may_descend && has_only_quiet_files(&file.path(), levels - 1);
        Some(is_old && (metadata.is_file() || is_quiet_within()))
    };
    let files = fs::read_dir(directory);
    files.is_ok_and(|mut files| files.all(|file| file.ok().and_then(is_quiet) == Some(true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_that_appeared_after_the_removal_is_not_used() {
        let directory = tempfile::tempdir().unwrap();
        let partial = directory.path().join("missing/backup.partial");
        create_anew(&partial).unwrap();
        assert_eq!(create_anew(&partial).unwrap_err().to_string(), IN_USE);
    }

    #[test]
    fn directory_that_was_made_again_for_the_draft_counts_as_removed() {
        let directory = tempfile::tempdir().unwrap();
        let membership = (LogIndex(1), Membership::of_voters([NodeId(1)]));
        let last = LogId::new(raft_core::Term(1), LogIndex(1));
        let file =
            SnapshotFileWriter::create(directory.path().join("backup"), last, membership).unwrap();
        fs::remove_dir_all(&file.partial).unwrap();
        fs::create_dir_all(&file.own).unwrap();
        let error = file.check_directory("creating").unwrap_err();
        assert!(error.to_string().contains("another backup has removed it"), "{error}");
    }
}
