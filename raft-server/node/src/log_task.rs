//! Work on the log.

use raft_core::{LogId, Persist};

/// Work for what writes the log.
#[allow(clippy::large_enum_variant, reason = "nearly every task is a persist")]
#[derive(Debug)]
pub enum LogTask {
    /// Make this change durable.
    Persist(Persist),
    /// Remove the entries up to this one.
    Compact(LogId),
}
