//! Backups in files.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use raft_core::ports::{SnapshotMetadata, SnapshotReader};
use raft_core::{LogId, LogIndex, Membership};
use raft_storage::{SnapshotFileWriter, open_snapshot_file};

use super::error::BackupError;
use crate::capture::CapturedState;
use crate::history::replaced;
use crate::source_io::SourceReader;

/// Bytes that are read from a captured state at a time.
const READ_BYTES: usize = 256 << 10;

/// Writes a backup that arrives in parts; [`CapturedState::save`] does it in one call. Its methods block.
///
/// The file appears when it is complete and durable, and only its owner can read it.
#[derive(Debug)]
pub struct BackupWriter {
    file: SnapshotFileWriter,
    path: PathBuf,
}

/// Backups in files. These block.
impl CapturedState {
    /// Writes the state to a new file, and reads that back.
    ///
    /// # Errors
    /// When the file exists, its directory does not, or the state or the disk fails.
    pub fn save(mut self, path: impl AsRef<Path>) -> Result<SnapshotMetadata, BackupError> {
        let mut writer = BackupWriter::create(path.as_ref(), self.last, self.membership)?;
        let mut buffer = vec![0; READ_BYTES];
        while let length @ 1.. = self.source.read(&mut buffer)? {
            writer.write(&buffer[..length])?;
        }
        writer.finish()
    }

    /// Opens a backup, for [`NewCluster::from_backup`](crate::NewCluster::from_backup). Its data is verified while it
    /// is read.
    ///
    /// # Errors
    /// When there is no such file, or it is no backup.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, BackupError> {
        let source = open(path.as_ref())?;
        let SnapshotMetadata { last, membership, .. } = source.metadata().clone();
        Ok(Self { last, membership, source })
    }
}

impl BackupWriter {
    /// Begins the file for the state after the entry `last`. The record of the membership belongs to the saved history, and is
    /// left out. Only a [salvaged](crate::Survivor) state names the history that its restore replaces.
    ///
    /// # Errors
    /// Those of [`check_new`](Self::check_new), and when the disk fails.
    pub fn create(
        path: &Path,
        last: LogId,
        (index, membership): (LogIndex, Membership),
    ) -> Result<Self, BackupError> {
        Self::check_new(path)?;
        let file =
            SnapshotFileWriter::create(path, last, (index, replaced::for_backup(membership)));
        let file = file.map_err(|error| BackupError::file(path, &error))?;
        Ok(Self { file, path: path.to_owned() })
    }

    /// Checks that a file can be created.
    ///
    /// # Errors
    /// When it exists, or its directory does not.
    pub fn check_new(path: &Path) -> Result<(), BackupError> {
        if path.as_os_str().is_empty() {
            return Err(BackupError::file(
                path,
                &"the path of the backup is empty: name a new one",
            ));
        }
        if path.exists() {
            return Err(BackupError::file(path, &"it exists already: name another file"));
        }
        Self::check_directory(path.parent().unwrap_or(path))
    }

    /// Checks a directory for backups.
    ///
    /// # Errors
    /// When it is missing. It may be that of a volume which is not mounted: a backup would fill another disk.
    pub fn check_directory(path: &Path) -> Result<(), BackupError> {
        if path.as_os_str().is_empty() || path.is_dir() {
            return Ok(());
        }
        Err(BackupError::file(path, &"there is no such directory: create it, or mount its volume"))
    }

    /// Appends a part.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write(&mut self, part: &[u8]) -> Result<(), BackupError> {
        self.file.write(part).map_err(|error| BackupError::file(&self.path, &error))
    }

    /// Makes the file durable, and reads it as a restore does.
    ///
    /// # Errors
    /// When the disk fails. A file that cannot be read is removed.
    pub fn finish(self) -> Result<SnapshotMetadata, BackupError> {
        let Self { file, path } = self;
        let metadata = file.finish().map_err(|error| BackupError::file(&path, &error))?;
        let verified = open(&path).and_then(|mut written| {
            let read = io::copy(&mut SourceReader(&mut *written), &mut io::sink());
            read.map_err(|error| BackupError::file(&path, &error))
        });
        verified.map(|_| metadata).inspect_err(|_| drop(fs::remove_file(&path)))
    }
}

fn open(path: &Path) -> Result<Box<dyn SnapshotReader>, BackupError> {
    // Opening a pipe would wait for its writer.
    if !path.is_file() {
        return Err(BackupError::file(path, &"there is no such file: name that of a backup"));
    }
    open_snapshot_file(path).map_err(|error| BackupError::file(path, &error))
}
