//! The disk space that the groups of a host have promised to the snapshots which they receive.
//!
//! A snapshot is accepted long before it has taken its space. Several that each fit would fill the disk together, and none
//! of them could be restored.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use raft_core::LogId;
use raft_core::ports::{SnapshotMetadata, SnapshotRefusal};

/// A node that receives snapshots.
pub(super) trait Receiver: Send + Sync {
    /// Whether so many bytes can be written to its disk.
    fn has_space_for(&self, bytes: u64) -> bool;

    /// Whether it has this snapshot, and may still restore it.
    fn has_to_restore(&self, last: LogId) -> bool;
}

/// The promises of one host.
#[derive(Debug, Default)]
pub(super) struct Promises(Mutex<Vec<Promise>>);

/// The bytes that a reception has yet to write. The reception ends when this is dropped.
pub(super) type MissingBytes = Arc<AtomicU64>;

/// It ends by itself, so that no path of a snapshot can forget to end it.
#[derive(Debug)]
struct Promise {
    owner: Weak<dyn Receiver>,
    last: LogId,
    size_bytes: u64,
    missing: Weak<AtomicU64>,
}

impl Promises {
    /// Promises the space for the missing data of a snapshot, and for its restore.
    pub(super) fn make(
        &self,
        owner: &Arc<dyn Receiver>,
        &SnapshotMetadata { last, size_bytes, .. }: &SnapshotMetadata,
        missing: &MissingBytes,
    ) -> Result<(), SnapshotRefusal> {
        let (owner_now, missing) = (Arc::downgrade(owner), Arc::downgrade(missing));
        let new = Promise { owner: owner_now, last, size_bytes, missing };
        let mut promises = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        promises
            .retain(|it| it.bytes().is_some() && !(it.owner.ptr_eq(&new.owner) && it.last == last));
        let all = promises.iter().chain([&new]).filter_map(Promise::bytes);
        if !owner.has_space_for(all.fold(0, u64::saturating_add)) {
            return Err(SnapshotRefusal::Busy);
        }
        promises.push(new);
        Ok(())
    }
}

impl Promise {
    /// `None` once the snapshot is restored, or will not be.
    fn bytes(&self) -> Option<u64> {
        if let Some(missing) = self.missing.upgrade() {
            return Some(missing.load(Ordering::Relaxed).saturating_add(self.size_bytes));
        }
        self.owner.upgrade()?.has_to_restore(self.last).then_some(self.size_bytes)
    }
}
