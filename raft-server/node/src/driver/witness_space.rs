//! What the driver of a witness knows of the space for its log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_core::{Entry, LogIndex, Persist, Timestamp};

use crate::witness_disk::LogRoom;

#[derive(Debug, Default)]
pub(super) struct WitnessSpace {
    /// `None` in a host of many groups, and if the disk is not known.
    pub(super) room: Option<Arc<LogRoom>>,
    /// The entries of this cycle. A host does not count them yet.
    pub(super) unsubmitted_bytes: u64,
    pub(super) sampled_at: Timestamp,
    /// When entries last did not fit although nothing else waited for the disk, unless later ones did.
    pub(super) refused_at: Option<Timestamp>,
    /// The last request for a position, while the space is low and the log has entries.
    pub(super) request: Option<PositionRequest>,
    /// When the next one is due.
    pub(super) deadline: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PositionRequest {
    pub(super) at: Timestamp,
    /// The base of the log at that time.
    pub(super) base: LogIndex,
    /// How many requests before it have freed nothing.
    pub(super) failures: u32,
}

impl WitnessSpace {
    pub(super) fn on_persist(&mut self, persist: &Persist) {
        let bytes: u64 = persist.entries.iter().map(Entry::weight_bytes).sum();
        if let Some(room) = &self.room {
            room.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        } else {
            self.unsubmitted_bytes += bytes;
        }
    }

    /// Whether it refuses entries, or its own disk is low on space.
    pub(super) fn is_short(&self) -> bool {
        self.refused_at.is_some()
            || self.room.as_ref().is_some_and(|room| room.is_low.load(Ordering::Relaxed))
    }

    pub(super) fn set_refused_at(&mut self, at: Option<Timestamp>) {
        self.refused_at = at;
        if let Some(room) = &self.room {
            room.is_refusing.store(at.is_some(), Ordering::Relaxed);
        }
    }
}
