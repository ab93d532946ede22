//! The builder's options for the disk of the log.

use std::io;

use crate::builder::GroupHostBuilder;

/// Disk space.
impl GroupHostBuilder {
    /// The free space that the host keeps on the disk of its log. With less, its leaders refuse commands with
    /// [`Budget::DiskSpace`](raft_core::Budget::DiskSpace) and transfer their leadership. With less than half, its followers
    /// append no commands either. The default [fits the volume](raft_server_node::Volume::reserve_bytes); 0 turns this off.
    #[must_use]
    pub const fn reserve_bytes(mut self, bytes: u64) -> Self {
        self.disk.reserve_bytes = Some(bytes);
        self
    }

    /// Replaces the measurement of the free space: for a quota, or for a store without a
    /// [directory](raft_core::ports::LogStore::directory). The thread that writes the log calls `measure`. An error counts
    /// as sufficient space.
    #[must_use]
    pub fn free_bytes(mut self, measure: impl Fn() -> io::Result<u64> + Send + 'static) -> Self {
        self.disk.free_bytes = Some(Box::new(measure));
        self
    }

    /// Selects the commands that leaders accept until only half of the [reserve](Self::reserve_bytes) is free, such as
    /// deletions. `selects` gets a command as the log stores it, and must not block. By default no command is selected.
    #[must_use]
    pub fn frees_space(mut self, selects: impl Fn(&[u8]) -> bool + Send + Sync + 'static) -> Self {
        self.disk.frees_space = Some(Box::new(selects));
        self
    }
}
