//! The files of a log.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use raft_core::ports::StoreError;

use crate::data_directory::shown;
use crate::zeros;

/// A file that holds a part of the log, or a part of an earlier one.
#[derive(Debug)]
pub(super) struct Segment {
    file: File,
    path: PathBuf,
    /// Files are numbered in the order of their creation.
    number: u64,
}

impl Segment {
    /// Creates the empty file with this number, which must not exist. Its name is durable on return.
    pub(super) fn create(directory: &Path, number: u64) -> Result<Self, StoreError> {
        let path = directory.join(format!("{number:08}"));
        let create = || {
            let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
            // The file itself is synced with its first batch.
            File::open(directory)?.sync_all()?;
            Ok(file)
        };
        let file = create().map_err(|error| failed("creating", &path, error))?;
        Ok(Self { file, path, number })
    }

    /// Opens all files of a log, ascending in number.
    pub(super) fn open_all(directory: &Path) -> Result<Vec<Self>, StoreError> {
        let entries = fs::read_dir(directory).map_err(|e| failed("reading", directory, e))?;
        let mut segments = Vec::new();
        for entry in entries {
            let path = entry.map_err(|error| failed("reading", directory, error))?.path();
            let number = path.file_name().and_then(|name| name.to_str()?.parse().ok());
            let Some(number) = number else { continue };
            let file = OpenOptions::new().read(true).write(true).open(&path);
            let file = file.map_err(|error| failed("opening", &path, error))?;
            segments.push(Self { file, path, number });
        }
        // A process may have ended between the creation of a file and the sync of its name.
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| failed("syncing", directory, error))?;
        segments.sort_unstable_by_key(|segment| segment.number);
        Ok(segments)
    }

    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn len_bytes(&self) -> Result<u64, StoreError> {
        Ok(self.file.metadata().map_err(|error| self.failed("reading", error))?.len())
    }

    /// The bytes from `from` to `to`.
    pub(super) fn read(&self, from: u64, to: u64) -> Result<Vec<u8>, StoreError> {
        let mut bytes = vec![0; usize::try_from(to - from).unwrap_or(usize::MAX)];
        match self.file.read_exact_at(&mut bytes, from) {
            Ok(()) => Ok(bytes),
            Err(error) => Err(self.failed("reading", error)),
        }
    }

    pub(super) fn write(&self, bytes: &[u8], at: u64) -> Result<(), StoreError> {
        self.file.write_all_at(bytes, at).map_err(|error| self.failed("writing", error))
    }

    /// Writes the parts one after another. Only this call uses the position of the file.
    pub(super) fn write_parts(
        &self,
        mut parts: &mut [IoSlice<'_>],
        at: u64,
    ) -> Result<(), StoreError> {
        let (mut file, failed) = (&self.file, |error| self.failed("writing", error));
        file.seek(SeekFrom::Start(at)).map_err(failed)?;
        while !parts.is_empty() {
            match file.write_vectored(parts) {
                Ok(0) => return Err(failed(io::ErrorKind::WriteZero.into())),
                Ok(written) => IoSlice::advance_slices(&mut parts, written),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(error)),
            }
        }
        Ok(())
    }

    /// Writes zeros from `from` to `to`.
    pub(super) fn write_zeros(&self, from: u64, to: u64) -> Result<(), StoreError> {
        zeros::write(&self.file, from, to).map_err(|error| self.failed("writing", error))
    }

    /// Makes everything durable that was written.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.file.sync_data().map_err(|error| self.failed("syncing", error))
    }

    /// Removes the file. If that fails, it is used again after the next start.
    pub(super) fn remove(self) {
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::warn!(path = %shown(&self.path).display(), %error, "cannot remove an unused segment");
        }
    }

    fn failed(&self, action: &str, error: io::Error) -> StoreError {
        failed(action, &self.path, error)
    }
}

/// Whether a call has failed because the disk is full.
pub(super) fn lacks_space(error: &StoreError) -> bool {
    let StoreError::Io { source, .. } = error else { return false };
    source.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::StorageFull)
}

fn failed(action: &str, path: &Path, error: io::Error) -> StoreError {
    StoreError::Io {
        operation: format!("{action} {}", shown(path).display()),
        source: Box::new(error),
    }
}
