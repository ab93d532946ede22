//! What an embedder chooses about snapshots.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use raft_core::ports::SnapshotStore;

use super::gate::SnapshotGate;
use super::permits::SnapshotPermits;
use crate::disk_budget::DiskBudget;
use crate::snapshot_error::TooLittleSpace;
use crate::volume::Volume;

/// Where a node keeps its snapshots, and what they may use.
///
/// A node with a snapshot store compacts its log, sends snapshots to followers that need compacted
/// entries, and installs those of its leader. The store must be as durable as the log store: the log
/// is compacted up to a durable snapshot. So a store in memory belongs to a log in memory.
#[derive(Clone)]
pub struct SnapshotOptions {
    pub(crate) store: Arc<dyn SnapshotStore>,
    pub(super) gate: Option<Arc<dyn SnapshotGate>>,
    pub(super) bytes_per_second_max: Option<NonZeroU64>,
    pub(crate) disk: Option<DiskBudget>,
    /// `None` in a single node.
    pub(super) permits: Option<Arc<SnapshotPermits>>,
}

impl SnapshotOptions {
    /// Keeps snapshots in this store, without a limit on transfers and without a check of free
    /// space.
    #[must_use]
    pub fn new(store: impl SnapshotStore) -> Self {
        Self::shared(Arc::new(store))
    }

    /// As [`new`](Self::new), for a store that others hold too.
    #[must_use]
    pub const fn shared(store: Arc<dyn SnapshotStore>) -> Self {
        Self { store, gate: None, bytes_per_second_max: None, disk: None, permits: None }
    }

    /// For a [host of groups](crate::hosted).
    #[doc(hidden)]
    #[must_use]
    pub fn gate(mut self, gate: Option<Arc<dyn SnapshotGate>>) -> Self {
        self.gate = gate;
        self
    }

    /// Sends at most this many bytes of a snapshot in one second to each follower; `None`, the
    /// default, for no limit.
    #[must_use]
    pub const fn bytes_per_second_max(mut self, bytes: Option<NonZeroU64>) -> Self {
        self.bytes_per_second_max = bytes;
        self
    }

    /// Captures, receives and restores a snapshot only while `free_bytes`, which returns the free
    /// space of the disk, exceeds what that needs by `reserve_bytes`. If the space cannot be read,
    /// it counts as sufficient. While less than the reserve is free, the node leaves the leadership to
    /// [healthier](crate::Health) voters, and a [witness](crate::NodeBuilder::witness) sheds its log.
    ///
    /// While a follower receives a snapshot and catches up after it, a leader keeps its log for it as
    /// long as that takes less than what is free beyond the reserve
    /// ([`Node::limit_log_for_snapshots`](raft_core::Node::limit_log_for_snapshots)).
    #[must_use]
    pub fn disk(
        mut self,
        reserve_bytes: u64,
        free_bytes: impl Fn() -> io::Result<u64> + Send + Sync + 'static,
    ) -> Self {
        self.disk = Some(DiskBudget::new(reserve_bytes, free_bytes));
        self
    }

    /// As [`disk`](Self::disk), for the file system that holds `directory`, with the reserve that
    /// [fits its size](Volume::reserve_bytes). Has no effect if that size cannot be read.
    #[must_use]
    pub fn disk_of(self, directory: impl Into<PathBuf>) -> Self {
        let directory = directory.into();
        let Ok(volume) = Volume::of(&directory) else { return self };
        self.disk(volume.reserve_bytes(), move || Ok(Volume::of(&directory)?.free_bytes))
    }

    /// As [`disk`](Self::disk), for a function that never blocks: thousands of groups share one sample.
    #[must_use]
    pub fn sampled_disk(
        mut self,
        reserve_bytes: u64,
        free_bytes: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        let disk = self.disk.insert(DiskBudget::new(reserve_bytes, move || Ok(free_bytes())));
        disk.may_block = false;
        self
    }

    /// For a host of many groups, which reads the free space once for all: a function from whether the space was low to
    /// whether it is now. It may block. `None` without a disk.
    #[must_use]
    pub fn low_space_check(&self) -> Option<impl Fn(bool) -> bool + Clone + Send + use<>> {
        let disk = self.disk.clone()?;
        Some(move |was_low| disk.sample(was_low).is_some_and(|(_, is_low)| is_low))
    }

    /// For a host of many groups: the node shares these permits, and removes a snapshot that only repeats the durable
    /// state of its state machine.
    #[doc(hidden)]
    #[must_use]
    pub fn hosted(mut self, permits: Arc<SnapshotPermits>) -> Self {
        self.permits = Some(permits);
        self
    }

    /// Checks that this many bytes can be written, and that the reserve stays free.
    pub(super) fn check_space(&self, bytes: u64) -> Result<(), TooLittleSpace> {
        self.disk.as_ref().map_or(Ok(()), |disk| disk.check(bytes, disk.reserve_bytes))
    }

    /// For a host of many groups: checks that this many bytes can be written, and that a quarter of the reserve stays
    /// free for the log. It may block.
    ///
    /// # Errors
    /// When less is free.
    #[doc(hidden)]
    pub fn check_reserved_space(&self, bytes: u64) -> Result<(), TooLittleSpace> {
        self.disk.as_ref().map_or(Ok(()), |disk| disk.check(bytes, disk.reserve_bytes / 4))
    }

    /// Checks that this many bytes can be written for a state machine that cannot continue without
    /// them.
    pub(super) fn check_urgent_space(&self, bytes: u64) -> Result<(), TooLittleSpace> {
        self.disk.as_ref().map_or(Ok(()), |disk| disk.check(bytes, 0))
    }
}

impl fmt::Debug for SnapshotOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotOptions")
            .field("bytes_per_second_max", &self.bytes_per_second_max)
            .field("reserve_bytes", &self.disk.as_ref().map(|disk| disk.reserve_bytes))
            .finish_non_exhaustive()
    }
}
