//! What executes the work of a thread.

use raft_core::Entry;

use crate::error::StopReason;
use crate::shared_flush::Flushing;

/// The most entries and queries, and their bytes, that the driver executes for a port in one cycle: a full append
/// with the default limits.
const BRIEF_ITEMS_MAX: usize = 4096;
const BRIEF_BYTES_MAX: u64 = 1 << 20;

/// Executes the work in the queue of a thread.
pub(crate) trait Executor<T>: Send {
    /// Executes a batch and leaves it empty. After an error nothing more is executed, and the node
    /// stops.
    fn execute(&mut self, batch: &mut Vec<T>) -> Result<(), StopReason>;

    /// What the last batch waits for. After that, an empty batch completes it.
    fn awaited(&self) -> Option<Flushing> {
        None
    }

    /// Whether the port has declared that it never blocks.
    fn never_blocks(&self) -> bool;

    /// Whether the batch takes only a moment, if the port never blocks.
    fn is_brief(&self, batch: &[T]) -> bool;
}

/// The size of a batch so far.
#[derive(Debug, Default)]
pub(super) struct BatchSize {
    items: usize,
    bytes: u64,
}

impl BatchSize {
    /// Adds items, and returns whether the batch is still brief.
    pub(super) const fn admit(&mut self, items: usize, bytes: u64) -> bool {
        self.items += items;
        self.bytes += bytes;
        self.items <= BRIEF_ITEMS_MAX && self.bytes <= BRIEF_BYTES_MAX
    }

    pub(super) fn admit_entries(&mut self, entries: &[Entry]) -> bool {
        self.admit(entries.len(), 0) && self.admit(0, entries.iter().map(Entry::weight_bytes).sum())
    }
}
