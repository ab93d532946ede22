//! The other form of a captured state: the files of a checkpoint, for a follower with the same RocksDB.
//!
//! It is a [set of files](raft_storage::file_set) whose label is the header of [the first form](super::format). A
//! restore opens the files as the captured node would after a crash: nothing in a database belongs to one node.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_storage::file_set::CapturedFiles;

use super::source::CapturedState;
use super::writer::Writer;
use crate::storage::identity;

/// The files of a checkpoint.
///
/// Its records are read meanwhile, and discarded. That verifies RocksDB's checksums: a table file that was damaged on
/// this disk must not spread to other nodes.
pub(crate) struct CheckpointFiles {
    files: CapturedFiles,
    /// The column families that are read in their own order after the records, each from a key on.
    unverified: Vec<(&'static str, Vec<u8>)>,
    /// Owns the directory, and is dropped after the files.
    records: CapturedState,
}

impl CheckpointFiles {
    pub(crate) fn new(mut records: CapturedState) -> Result<Self, StorageFailure> {
        let mut label = Vec::new();
        Writer::default().header(records.header(), &mut label);
        // RocksDB appends to its other files, or replaces them.
        let is_table = |name: &str| name.ends_with(".sst");
        let files = CapturedFiles::with_owner((), records.directory(), &label, is_table)?;
        let unverified =
            records.skip_values().into_iter().map(|family| (family, Vec::new())).collect();
        Ok(Self { files, unverified, records })
    }

    /// Reads further records. Returns false after the last ones.
    fn verify(&mut self, buffer: &mut [u8]) -> Result<bool, StorageFailure> {
        if self.records.read(buffer)? > 0 {
            return Ok(true);
        }
        let Some((family, from)) = self.unverified.last_mut() else { return Ok(false) };
        match self.records.verify_from(family, from).map_err(StorageFailure::of)? {
            Some(next) => *from = next,
            None => drop(self.unverified.pop()),
        }
        Ok(true)
    }
}

impl SnapshotSource for CheckpointFiles {
    /// The records take more reads than the files. They keep ahead, so that no call takes long.
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        for _ in 0..4 {
            self.verify(buffer)?;
        }
        let length = self.files.read(buffer)?;
        while length == 0 && self.verify(buffer)? {}
        Ok(length)
    }

    fn size_estimate(&self) -> Option<u64> {
        self.files.size_estimate()
    }

    fn files_directory(&self) -> Option<&str> {
        self.files.files_directory()
    }
}

/// Names what two nodes need in common to exchange files: the layout of the records, and the release of RocksDB,
/// which states it in the options of each database that it opens. `None` if that cannot be read.
pub(crate) fn files_format(database: &Path) -> Option<String> {
    let number_of = |entry: fs::DirEntry| {
        let number: u64 = entry.file_name().to_str()?.strip_prefix("OPTIONS-")?.parse().ok()?;
        Some((number, entry.path()))
    };
    let (_, newest) = fs::read_dir(database).ok()?.flatten().filter_map(number_of).max()?;
    let options = fs::read_to_string(newest).ok()?;
    let release = options.lines().find_map(|line| line.trim().strip_prefix("rocksdb_version="))?;
    Some(format!("raft-kv {} in RocksDB {release}", identity::FORMAT))
}

/// A captured state whose first bytes were read to find its form. They are read again.
pub(super) struct Peeked<'a> {
    pub(super) beginning: Bytes,
    source: &'a mut dyn SnapshotSource,
}

impl<'a> Peeked<'a> {
    /// More than the title of either form.
    const BYTES: usize = 32;

    pub(super) fn new(source: &'a mut dyn SnapshotSource) -> Result<Self, StorageFailure> {
        let (mut beginning, mut length) = ([0; Self::BYTES], 0);
        while length < Self::BYTES {
            match source.read(&mut beginning[length..])? {
                0 => break,
                read => length += read,
            }
        }
        Ok(Self { beginning: Bytes::copy_from_slice(&beginning[..length]), source })
    }
}

impl SnapshotSource for Peeked<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        if self.beginning.is_empty() {
            self.source.read(buffer)
        } else {
            self.beginning.read(buffer)
        }
    }

    fn files_directory(&self) -> Option<&str> {
        self.source.files_directory()
    }
}
