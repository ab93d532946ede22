//! What an embedder chooses about recordings.

use std::io;
use std::path::PathBuf;

use raft_storage::data_directory::HeldDirectory;

use crate::disk_budget::DiskBudget;

/// How much a node [records](raft_core::recording), and where it saves that.
#[derive(Clone, Debug)]
pub struct RecordingOptions {
    pub(crate) memory_bytes_max: usize,
    pub(super) directory: Option<PathBuf>,
    /// Keeps the path of the directory valid.
    parent: Option<HeldDirectory>,
    pub(super) directory_bytes_max: u64,
    pub(super) disk: Option<DiskBudget>,
}

impl RecordingOptions {
    /// The default of [`memory_bytes_max`](Self::memory_bytes_max).
    pub const MEMORY_BYTES_DEFAULT: usize = 16 << 20;
    /// The default of [`directory_bytes_max`](Self::directory_bytes_max).
    pub const DIRECTORY_BYTES_DEFAULT: u64 = 128 << 20;

    /// Records for [`NodeHandle::recording`](crate::NodeHandle::recording), and writes no file.
    #[must_use]
    pub const fn in_memory() -> Self {
        Self {
            memory_bytes_max: Self::MEMORY_BYTES_DEFAULT,
            directory: None,
            parent: None,
            directory_bytes_max: Self::DIRECTORY_BYTES_DEFAULT,
            disk: None,
        }
    }

    /// Also saves a file in this directory after a change of the leader, a stalled disk or a pause, and before the node stops.
    /// The directory belongs to this node, and is created with the first file if its parent exists. A thread of its own
    /// writes each file, without a sync; if that fails, the node logs it and continues.
    #[must_use]
    pub fn in_directory(directory: impl Into<PathBuf>) -> Self {
        Self { directory: Some(directory.into()), ..Self::in_memory() }
    }

    /// The size of the ring. While a file is written to a slow disk, the node may hold as much again.
    #[must_use]
    pub const fn memory_bytes_max(mut self, bytes: usize) -> Self {
        self.memory_bytes_max = bytes;
        self
    }

    /// The size of all files. The oldest are removed for a new one, those of stalls first.
    #[must_use]
    pub const fn directory_bytes_max(mut self, bytes: u64) -> Self {
        self.directory_bytes_max = bytes;
        self
    }

    /// Saves a file only if `free_bytes`, which returns the free space of the disk, still exceeds `reserve_bytes` after it.
    #[must_use]
    pub fn disk(
        mut self,
        reserve_bytes: u64,
        free_bytes: impl Fn() -> io::Result<u64> + Send + Sync + 'static,
    ) -> Self {
        self.disk = Some(DiskBudget::new(reserve_bytes, free_bytes));
        self
    }

    /// Opens the parent of the directory, so that no file is written or removed in a volume that covers it later. The directory
    /// itself may not exist yet, and an operator may delete it.
    pub(crate) fn held(self) -> Self {
        let Some(directory) = self.directory.as_ref().filter(|_| self.parent.is_none()) else {
            return self;
        };
        let Some((parent, name)) = directory.parent().zip(directory.file_name()) else {
            return self;
        };
        let Ok(parent) = HeldDirectory::open_apart(parent) else { return self };
        Self { directory: Some(parent.join(name)), parent: Some(parent), ..self }
    }
}
