//! A data directory beside its database: the handle through which it is used, the lock and the identity file.
//!
//! The log store and other stores of a node use the same two files, each in its own directory. The
//! identity file is text, so that an operator can read to which node a directory belongs. It is
//! read before anything is written: a release that does not support the format changes nothing.

mod change;
mod error;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod held;
mod identity_file;
mod names;
mod open_stores;
mod private;

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

pub use change::{DirectoryChange, DirectoryChanged};
pub use error::DirectoryError;
pub(crate) use error::io_error;
pub use held::HeldDirectory;
pub use identity_file::{IdentityFile, IdentityRecord, Stage};
pub use names::{shown, shown_escaped_in, shown_in};
use open_stores::OpenStore;
pub use open_stores::wait_until_closed;
pub use private::{create_file, is_shared, make_private};

/// The file that a [`DirectoryLock`] creates. It stays after the lock is released.
pub const LOCK_FILE: &str = "LOCK";

/// An exclusive lock on a data directory. Released when dropped or when the process exits.
#[derive(Debug)]
pub struct DirectoryLock {
    file: File,
    /// Dropped after the lock is released.
    store: Option<OpenStore>,
}

impl Drop for DirectoryLock {
    /// A close is not enough: while another thread starts a program, the child process has a copy of the file.
    fn drop(&mut self) {
        let _ = self.file.unlock();
    }
}

impl DirectoryLock {
    /// Acquires the lock and writes the id of this process to the lock file.
    ///
    /// # Errors
    /// [`DirectoryError::Locked`] if it is held, [`DirectoryError::Io`] if the file cannot be used.
    pub fn acquire(directory: &Path) -> Result<Self, DirectoryError> {
        let path = directory.join(LOCK_FILE);
        let mut lock = Self::of_file(&path, private::file_options().create(true).truncate(false))?;
        let write_holder = |file: &mut File| {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", std::process::id())
        };
        match write_holder(&mut lock.file) {
            // Only a message needs the id, and the store may be able to free space once it is open.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => written.map_err(io_error("write", &path))?,
        }
        Ok(lock)
    }

    /// As [`acquire`](Self::acquire), for a store. The directory stays open with the lock, and [`wait_until_closed`] waits
    /// for it.
    ///
    /// # Errors
    /// Those of `acquire`.
    pub fn acquire_for_store(directory: &HeldDirectory) -> Result<Self, DirectoryError> {
        let mut lock = Self::acquire(directory)?;
        lock.store = Some(OpenStore::new(directory.clone()));
        Ok(lock)
    }

    /// Acquires the lock of a directory that anybody may have made. It creates and writes nothing: the directory or its
    /// lock file may be a link.
    pub(crate) fn acquire_without_writing(directory: &Path) -> Result<Self, DirectoryError> {
        Self::of_file(&directory.join(LOCK_FILE), &mut OpenOptions::new())
    }

    fn of_file(path: &Path, options: &mut OpenOptions) -> Result<Self, DirectoryError> {
        let file = options.read(true).write(true).open(path).map_err(io_error("open", path))?;
        match file.try_lock() {
            Ok(()) => Ok(Self { file, store: None }),
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // Best effort: the holder may not have written its id yet.
                let _ = Read::take(&file, 20).read_to_string(&mut holder);
                let pid = holder.trim().parse().ok();
                Err(DirectoryError::Locked { path: shown(path), pid })
            }
            Err(TryLockError::Error(source)) => Err(io_error("lock", path)(source)),
        }
    }
}

/// Waits until no store holds the lock of a directory, at most for `timeout`. Returns whether that
/// is so; also true for a directory without a lock file. Blocks.
///
/// For the stores of this process, prefer [`wait_until_closed`].
#[must_use]
pub fn wait_until_unlocked(directory: &Path, timeout: Duration) -> bool {
    let Ok(file) = File::open(directory.join(LOCK_FILE)) else { return true };
    let (sender, unlocked) = mpsc::channel();
    // The system has no request for a lock with a time limit.
    let waiting = thread::Builder::new().name("wait-for-lock".to_owned()).spawn(move || {
        let is_unlocked = file.lock().is_ok();
        // The caller may open the store next.
        drop(DirectoryLock { file, store: None });
        // The receiver does not wait any more after the time limit.
        let _ = sender.send(is_unlocked);
    });
    waiting.is_ok() && unlocked.recv_timeout(timeout).unwrap_or(false)
}

/// Creates a directory and its missing parents, each with mode 0700. The directory entries are
/// durable on return.
///
/// # Errors
/// When a directory cannot be created or synced.
pub fn create(directory: &Path) -> Result<(), DirectoryError> {
    let mut missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(directory).map_err(io_error("create the directory", directory))?;
    while let Some(created) = missing.pop() {
        match created.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => sync_directory(parent)?,
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Opens a directory, which is [created](create) if it is missing.
///
/// # Errors
/// When it cannot be created or opened.
pub fn hold(directory: &Path) -> Result<HeldDirectory, DirectoryError> {
    create(directory)?;
    HeldDirectory::open(directory)
}

/// [Checks](HeldDirectory::check) the held directory through which a path leads. Any other path passes.
///
/// # Errors
/// When that directory has changed.
pub fn check(path: &Path) -> Result<(), DirectoryChanged> {
    HeldDirectory::containing(path).map_or(Ok(()), |directory| directory.check())
}

fn sync_directory(directory: &Path) -> Result<(), DirectoryError> {
    let sync = || File::open(directory)?.sync_all();
    sync().map_err(io_error("sync the directory", directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_although_a_child_process_still_has_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        let _inherited = lock.file.try_clone().unwrap();
        drop(lock);
        DirectoryLock::acquire(directory.path()).unwrap();
    }

    #[test]
    fn waiting_for_a_lock_ends_with_its_release_or_at_the_time_limit() {
        let directory = tempfile::tempdir().unwrap();
        let wait = |timeout| wait_until_unlocked(directory.path(), timeout);
        assert!(wait(Duration::ZERO), "no store was ever opened");
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        assert!(!wait(Duration::ZERO), "the lock is held");
        thread::scope(|scope| {
            let waiting = scope.spawn(|| wait(Duration::from_secs(60)));
            drop(lock);
            assert!(waiting.join().unwrap(), "the lock is released");
        });
    }
}
