//! The space that the log may take while followers are replicated by snapshots, and whether the space is low.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::disk_budget::DiskBudget;
use crate::host::Host;

/// How often the free space is read while it is asked for. What is written in this time fits into the reserve.
const INTERVAL: Duration = Duration::from_millis(500);

/// The free space of the disk beyond its reserve, when it was last read.
///
/// The log of a leader may take as much as is still free while a follower receives a snapshot and
/// catches up: so it ends at half of what was free at the beginning, and a follower that never finishes
/// does not fill the disk.
#[derive(Debug)]
pub(super) struct SpareSpace {
    disk: DiskBudget,
    bytes: Mutex<Option<u64>>,
    is_low: AtomicBool,
    /// Not set if the disk is read at each question.
    asked: OnceLock<watch::Sender<()>>,
}

impl SpareSpace {
    pub(super) fn new(disk: DiskBudget) -> Self {
        Self {
            disk,
            bytes: Mutex::new(None),
            is_low: AtomicBool::new(false),
            asked: OnceLock::new(),
        }
    }

    /// The spare bytes; `None` if they are not known. A leader asks with each tick.
    pub(super) fn bytes(&self) -> Option<u64> {
        match self.asked.get() {
            Some(asked) => asked.send_replace(()),
            None if self.disk.may_block => {}
            None => self.sample(),
        }
        *self.known()
    }

    /// Reads the free space. May block as long as the file system does.
    pub(super) fn sample(&self) {
        let (bytes, is_low) = self.disk.sample(self.is_low()).unzip();
        *self.known() = bytes;
        self.is_low.store(is_low == Some(true), Ordering::Relaxed);
    }

    /// Whether less than the reserve was free.
    pub(super) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Samples when the bytes are asked for and the last sample is old, for as long as the node exists.
    pub(super) fn watch(self: &Arc<Self>, host: &Host) {
        // A host reads its disk for all groups, and a task for each would only take memory.
        if host.pool.is_some() && !self.disk.may_block {
            return;
        }
        // Neither the node nor its stores may stay open for this task.
        let watched = Arc::downgrade(self);
        let is_simulated = host.is_simulated();
        let (mut asked, mut sampled) =
            (self.asked.get_or_init(watch::Sender::default).subscribe(), Instant::now());
        host.spawn(async move {
            while asked.changed().await.is_ok() {
                if sampled.elapsed() < INTERVAL {
                    continue;
                }
                sampled = Instant::now();
                let Some(space) = watched.upgrade() else { return };
                if is_simulated || !space.disk.may_block {
                    space.sample();
                } else if tokio::task::spawn_blocking(move || space.sample()).await.is_err() {
                    // The runtime shuts down.
                    return;
                }
            }
        });
    }

    /// The value changes as a whole, so it is consistent after a panic under the lock.
    fn known(&self) -> MutexGuard<'_, Option<u64>> {
        self.bytes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
