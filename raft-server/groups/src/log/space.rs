//! The free space on the disk of the log, as the groups see it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft_server_node::hosted::SpaceLevel;

pub(crate) type FreesSpace = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The writer of the log updates it. The default is a disk that is not watched.
#[derive(Default)]
pub(crate) struct Space {
    /// Zero if the disk is not watched.
    pub(crate) reserve_bytes: u64,
    pub(crate) frees_space: Option<FreesSpace>,
    /// Never includes the space of the reserve file, even while that file is removed.
    pub(super) free_bytes: AtomicU64,
    /// The entries that wait for the writer.
    pub(super) queued_bytes: AtomicU64,
    /// Stays set until an eighth more than the reserve is free, so that it does not alternate with every write.
    pub(super) is_low: AtomicBool,
}

impl Space {
    pub(crate) const fn is_watched(&self) -> bool {
        self.reserve_bytes > 0
    }

    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// The weight of the entries that a witness may still append. One burst can exceed a small reserve.
    pub(crate) fn room_bytes(&self) -> u64 {
        if !self.is_watched() {
            u64::MAX
        } else if self.level() == SpaceLevel::Exhausted {
            0
        } else {
            self.left_bytes().saturating_sub(self.reserve_bytes / 4)
        }
    }

    pub(crate) fn level(&self) -> SpaceLevel {
        let left = self.left_bytes();
        if left < self.reserve_bytes / 2 {
            SpaceLevel::Exhausted
        } else if left < self.reserve_bytes || self.is_low() {
            SpaceLevel::Low
        } else {
            SpaceLevel::Ample
        }
    }

    /// Queued entries count as written: the queues of many groups hold more than a small reserve.
    fn left_bytes(&self) -> u64 {
        self.free_bytes().saturating_sub(self.queued_bytes.load(Ordering::Relaxed))
    }

    pub(super) fn set_free_bytes(&self, bytes: u64) {
        let margin_bytes = if self.is_low() { self.reserve_bytes / 8 } else { 0 };
        self.free_bytes.store(bytes, Ordering::Relaxed);
        self.is_low
            .store(bytes < self.reserve_bytes.saturating_add(margin_bytes), Ordering::Relaxed);
    }
}
