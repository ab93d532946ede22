//! The snapshot stores of a host of many groups.

use std::sync::Arc;

use raft_core::ports::{SnapshotError, SnapshotStore};
use raft_core::{GroupId, Incarnation};

/// A snapshot store for each incarnation of each group.
///
/// Every method may block, and may be called on several threads at a time.
pub trait SnapshotStores: Send + Sync + 'static {
    /// The store of an incarnation of a group, which is empty at first. Until [`remove`](Self::remove), every
    /// call returns the same store.
    ///
    /// # Errors
    /// When the disk fails.
    fn of_group(
        &self,
        group: GroupId,
        incarnation: Incarnation,
    ) -> Result<Arc<dyn SnapshotStore>, SnapshotError>;

    /// Removes all data of an incarnation of a group, if there is any. Durable on return. Its store, writers and
    /// readers may fail afterwards.
    ///
    /// # Errors
    /// When the disk fails. A part of the data may remain then, as after a crash: call this again.
    fn remove(&self, group: GroupId, incarnation: Incarnation) -> Result<(), SnapshotError>;

    /// The incarnations of groups that may have data, ascending.
    ///
    /// # Errors
    /// When the disk fails.
    fn list(&self) -> Result<Vec<(GroupId, Incarnation)>, SnapshotError>;
}
