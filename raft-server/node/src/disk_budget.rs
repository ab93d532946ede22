//! The free space that snapshots and recordings leave on a disk.

use std::sync::Arc;
use std::{fmt, io};

use crate::snapshot_error::TooLittleSpace;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots::options";

/// A reserve, and a function that returns the number of free bytes.
#[derive(Clone)]
pub(crate) struct DiskBudget {
    pub(crate) reserve_bytes: u64,
    /// Whether the function may block.
    pub(crate) may_block: bool,
    free_bytes: Arc<dyn Fn() -> io::Result<u64> + Send + Sync>,
}

impl DiskBudget {
    pub(crate) fn new(
        reserve_bytes: u64,
        free_bytes: impl Fn() -> io::Result<u64> + Send + Sync + 'static,
    ) -> Self {
        Self { reserve_bytes, may_block: true, free_bytes: Arc::new(free_bytes) }
    }

    /// The free bytes beyond the reserve, and whether the space is low; `None` if they cannot be read. Space that
    /// `was_low` needs an eighth more than the reserve, so that the result does not alternate with every write.
    pub(crate) fn sample(&self, was_low: bool) -> Option<(u64, bool)> {
        let free_bytes = (self.free_bytes)().ok()?;
        let margin_bytes = if was_low { self.reserve_bytes / 8 } else { 0 };
        let is_low = free_bytes < self.reserve_bytes.saturating_add(margin_bytes);
        Some((free_bytes.saturating_sub(self.reserve_bytes), is_low))
    }

    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        (self.free_bytes)()
    }

    /// If the space cannot be read, it counts as sufficient.
    pub(crate) fn check(&self, bytes: u64, reserve_bytes: u64) -> Result<(), TooLittleSpace> {
        let free_bytes = match (self.free_bytes)() {
            Ok(free_bytes) => free_bytes,
            Err(error) => {
                tracing::warn!(target: TARGET, %error, "the free space of the disk cannot be read");
                return Ok(());
            }
        };
        let needed_bytes = bytes.saturating_add(reserve_bytes);
        if free_bytes >= needed_bytes {
            Ok(())
        } else {
            Err(TooLittleSpace { free_bytes, needed_bytes, reserve_bytes })
        }
    }
}

impl fmt::Debug for DiskBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskBudget")
            .field("reserve_bytes", &self.reserve_bytes)
            .finish_non_exhaustive()
    }
}
