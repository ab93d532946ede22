//! The captured state of a [`DiskMachine`](super::DiskMachine): a stream, or files.

use std::path::Path;
use std::{fmt, fs};

use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_storage::file_set::{self, CapturedFiles};

use super::scratch::ScratchPath;
use super::state_stream::{StateReader, StateWriter};
use crate::error::BoxError;
use crate::source_io::WrittenSource;
use crate::state_version::{header, version_in};

/// A state that is fixed for a snapshot, and how to produce it. The node may drop it unread.
pub struct Capture(Box<dyn FnOnce(u32) -> Box<dyn SnapshotSource> + Send>);

/// A captured state for a restore. Read it in the form in which it was captured.
pub struct IncomingState<'a> {
    source: &'a mut dyn SnapshotSource,
    version_max: u32,
}

type ListFiles = Box<dyn FnOnce(&Path) -> Result<CapturedFiles, BoxError> + Send>;

/// Files that are written and listed at the first read, on the thread of the reader.
struct LaterFiles {
    list: Option<ListFiles>,
    files: Result<CapturedFiles, StorageFailure>,
    directory: ScratchPath,
}

impl Capture {
    /// A stream that `write` produces later, on another thread. It owns a view of the state that commands
    /// and restores do not change, such as a read transaction.
    pub fn stream(
        write: impl FnOnce(&mut StateWriter<'_>) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        Self(Box::new(|version| {
            Box::new(WrittenSource::new(move |out| StateWriter::write_stream(out, version, write)))
        }))
    }

    /// The files of a checkpoint that the engine has made in `directory`. Nothing may change them. A restore
    /// links those whose names `is_immutable` accepts, and copies the others: accept only files that the
    /// engine never changes in place. [`CapturedFiles`] states which names are valid.
    #[must_use]
    pub fn files(directory: ScratchPath, is_immutable: fn(&str) -> bool) -> Self {
        Self::listed_later(directory, is_immutable, |_| Ok(()))
    }

    /// Files that `write` puts into the empty `directory` later, on another thread. It owns a view of the
    /// state, as for a [`stream`](Self::stream). A restore gets copies, which it may change.
    pub fn written_files(
        directory: ScratchPath,
        write: impl FnOnce(&Path) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        let write = |directory: &Path| {
            fs::create_dir(directory)?;
            write(directory)
        };
        Self::listed_later(directory, |_| false, write)
    }

    fn listed_later(
        directory: ScratchPath,
        is_immutable: fn(&str) -> bool,
        write: impl FnOnce(&Path) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        Self(Box::new(move |version| {
            let list = Box::new(move |directory: &Path| {
                write(directory)?;
                Ok(CapturedFiles::new(directory, &header(version), is_immutable)?)
            });
            let files = Err(StorageFailure::of("the files of the captured state are not written"));
            Box::new(LaterFiles { list: Some(list), files, directory })
        }))
    }

    pub(super) fn into_source(self, version: u32) -> Box<dyn SnapshotSource> {
        self.0(version)
    }
}

impl<'a> IncomingState<'a> {
    pub(super) fn new(source: &'a mut dyn SnapshotSource, version_max: u32) -> Self {
        Self { source, version_max }
    }

    /// The state of a [`Capture::stream`].
    ///
    /// # Errors
    /// When it cannot be read, is no stream, or has a higher version.
    pub fn stream(self) -> Result<StateReader<'a>, BoxError> {
        StateReader::open(self.source, self.version_max)
    }

    /// Creates `directory` with the captured files, verified and synced. Returns the
    /// [`STATE_VERSION`](super::DiskMachine::STATE_VERSION) of the program that captured them.
    ///
    /// # Errors
    /// When the state cannot be read or stored, is no set of files, or has a higher version.
    pub fn files(self, directory: &Path) -> Result<u32, BoxError> {
        Ok(version_in(&file_set::restore(self.source, directory)?, self.version_max)?)
    }
}

/// Checks the beginning of a captured state of either form.
pub(super) fn check_version(beginning: &[u8], own: u32) -> Result<(), StorageFailure> {
    let is_files = file_set::is_file_set(beginning);
    version_in(if is_files { file_set::label(beginning)? } else { beginning }, own).map(drop)
}

impl SnapshotSource for LaterFiles {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        if let Some(list) = self.list.take() {
            self.files = list(&self.directory).map_err(Into::into);
        }
        self.files.as_mut().map_err(|failure| failure.clone())?.read(buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        self.files.as_ref().ok()?.size_estimate()
    }

    fn files_directory(&self) -> Option<&str> {
        self.files.as_ref().ok()?.files_directory()
    }
}

impl fmt::Debug for Capture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

impl fmt::Debug for IncomingState<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingState").finish_non_exhaustive()
    }
}
