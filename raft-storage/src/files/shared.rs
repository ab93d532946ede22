//! What the store and its readers share.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::batch::Mark;
use super::index::Index;
use crate::data_directory::{DirectoryLock, HeldDirectory};
use crate::last_sync::LastSync;
use crate::poison::Poison;
use crate::removals::Removals;

/// Shared by the store and its readers.
#[derive(Debug)]
pub(super) struct Shared {
    /// Where the durable entries are. Locked for moments only, never during I/O.
    pub(super) index: Mutex<Index>,
    /// The error after which the store refuses all calls.
    pub(super) poison: Poison,
    pub(super) directory: HeldDirectory,
    /// The directory of the segments.
    pub(super) segments: HeldDirectory,
    /// Contains the sequence number of the last synced batch.
    pub(super) last_sync: LastSync,
    /// What each batch begins with.
    pub(super) mark: Mark,
    /// Whether the log is that of a host of many groups.
    pub(super) is_of_host: bool,
    pub(super) removals: Removals,
    pub(super) _lock: DirectoryLock,
}

impl Shared {
    /// The index is consistent after a panic under the lock: each change of it is complete.
    pub(super) fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
