//! Temporary files on the disk of a node.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use raft_server_protocol::space;
use raft_storage::data_directory::shown;

use super::error::EtcdSnapshotError;

/// Bytes that are written and synced together. A log on the same disk waits behind all unsynced data.
const BUFFER_BYTES: usize = 2 << 20;

/// A file that grows at its end. The owner of its directory removes it.
#[derive(Debug)]
pub(super) struct ScratchFile {
    file: File,
    path: PathBuf,
    reserve_bytes: u64,
    written_bytes: u64,
    buffer: Vec<u8>,
}

impl ScratchFile {
    /// Creates a file that leaves `reserve_bytes` of its disk free.
    pub(super) fn create(path: PathBuf, reserve_bytes: u64) -> Result<Self, EtcdSnapshotError> {
        match File::options().read(true).write(true).create_new(true).mode(0o600).open(&path) {
            Ok(file) => {
                Ok(Self { file, path, reserve_bytes, written_bytes: 0, buffer: Vec::new() })
            }
            Err(source) => Err(EtcdSnapshotError::Scratch { path, source }),
        }
    }

    /// The bytes that were appended.
    pub(super) const fn length(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<(), EtcdSnapshotError> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
            self.file.sync_data().map_err(|source| self.failure(source))?;
        }
        Ok(())
    }

    /// Makes everything that was appended readable.
    pub(super) fn flush(&mut self) -> Result<(), EtcdSnapshotError> {
        let free_bytes = space::free_bytes(&self.path).map_err(|source| self.failure(source))?;
        let reserve_bytes = self.reserve_bytes;
        if free_bytes.saturating_sub(reserve_bytes) < self.buffer.len() as u64 {
            let path = self.path.clone();
            return Err(EtcdSnapshotError::NoSpace { path, free_bytes, reserve_bytes });
        }
        self.write_at(&self.buffer, self.written_bytes)?;
        self.written_bytes = self.length();
        self.buffer.clear();
        Ok(())
    }

    /// Replaces bytes that were flushed.
    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<(), EtcdSnapshotError> {
        self.file.write_all_at(bytes, offset).map_err(|source| self.failure(source))
    }

    /// Fills `bytes` with some that were flushed.
    pub(super) fn read_at(&self, bytes: &mut [u8], offset: u64) -> Result<(), EtcdSnapshotError> {
        self.file.read_exact_at(bytes, offset).map_err(|source| self.failure(source))
    }

    fn failure(&self, source: io::Error) -> EtcdSnapshotError {
        EtcdSnapshotError::Scratch { path: shown(&self.path), source }
    }
}
