//! Work on the log.

use raft_core::{Entry, LogId, Persist};

/// Work for what writes the log.
#[allow(clippy::large_enum_variant, reason = "nearly every task is a persist")]
#[derive(Debug)]
pub enum LogTask {
    /// Make this change durable.
    Persist(Persist),
    /// Remove the entries up to this one.
    Compact(LogId),
}

impl LogTask {
    /// The weight of its entries.
    #[must_use]
    pub fn entry_bytes(&self) -> u64 {
        let Self::Persist(change) = self else { return 0 };
        change.entries.iter().map(Entry::weight_bytes).sum()
    }
}
