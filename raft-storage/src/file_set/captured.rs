//! The files of a captured state.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use raft_core::ports::{SnapshotSource, StorageFailure};

use super::listing::{FILES_MAX, Listing, in_file};
use super::packer::Packer;
use crate::data_directory::shown;

/// A captured state that is the files in a directory. The directory is removed when this is dropped.
///
/// A crash leaves the directory: remove such directories when the state machine is opened.
pub struct CapturedFiles {
    /// Fields drop in the order of their declaration: its file is closed before the directory is removed.
    packer: Packer,
    _owner: Box<dyn Send>,
}

impl CapturedFiles {
    /// Takes over a directory with a checkpoint. Reads only the names and sizes of its files, which need not be
    /// synced. Nothing may change them from now on, also not under another name: a snapshot store links them.
    ///
    /// [`label`](super::label) and [`restore`](super::restore) return the `label`: put the version of the state
    /// there. `is_immutable` selects by name the files that the state machine never changes in place after a restore.
    /// Those are linked out of the snapshot store; the others are copied.
    ///
    /// # Errors
    /// When the directory cannot be read, or has anything but regular files. When a name has other characters than
    /// ASCII letters, digits, `-`, `_` and `.`, or begins with `.`. When [`FILES_MAX`] or
    /// [`LABEL_BYTES_MAX`](super::LABEL_BYTES_MAX) is exceeded. The directory is removed then.
    pub fn new(
        directory: impl Into<PathBuf>,
        label: &[u8],
        is_immutable: impl Fn(&str) -> bool,
    ) -> Result<Self, StorageFailure> {
        let directory = directory.into();
        Self::with_owner(RemovedWhenDropped(directory.clone()), directory, label, is_immutable)
    }

    /// As [`CapturedFiles::new`], but drops `owner` instead of removing the directory: for a state machine that has
    /// its own way to remove one, such as [`Removals`](crate::Removals).
    ///
    /// # Errors
    /// As for [`CapturedFiles::new`].
    pub fn with_owner(
        owner: impl Send + 'static,
        directory: impl Into<PathBuf>,
        label: &[u8],
        is_immutable: impl Fn(&str) -> bool,
    ) -> Result<Self, StorageFailure> {
        let directory = directory.into();
        let files = files_in(&directory, is_immutable).map_err(|error| unreadable(&error))?;
        let packer = Packer::new(Listing::new(label, files)?, directory);
        Ok(Self { packer, _owner: Box::new(owner) })
    }
}

impl SnapshotSource for CapturedFiles {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        self.packer.read(buffer).map_err(|error| unreadable(&error))
    }

    fn size_estimate(&self) -> Option<u64> {
        Some(self.packer.listing().size_bytes())
    }

    fn files_directory(&self) -> Option<&str> {
        self.packer.directory().to_str()
    }
}

impl fmt::Debug for CapturedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.packer.directory();
        f.debug_struct("CapturedFiles").field("directory", &directory).finish_non_exhaustive()
    }
}

struct RemovedWhenDropped(PathBuf);

impl Drop for RemovedWhenDropped {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(path = %shown(&self.0).display(), %error, "captured files cannot be removed");
        }
    }
}

/// Lists at most one file more than a set may have.
fn files_in(
    directory: &Path,
    is_immutable: impl Fn(&str) -> bool,
) -> io::Result<Vec<(String, u64, bool)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(in_file(directory))?.take(FILES_MAX + 1) {
        let entry = entry.map_err(in_file(directory))?;
        let path = entry.path();
        let metadata = entry.metadata().map_err(in_file(&path))?;
        if !metadata.is_file() {
            return Err(in_file(&path)(io::Error::other("a set contains only regular files")));
        }
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_immutable = is_immutable(&name);
        files.push((name, metadata.len(), is_immutable));
    }
    Ok(files)
}

fn unreadable(error: &io::Error) -> StorageFailure {
    StorageFailure { reason: format!("reading captured files failed: {error}") }
}
