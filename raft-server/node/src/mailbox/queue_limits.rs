//! Bounds of a node's queues.

use std::time::Duration;

use raft_core::{Budget, Refusal};

/// The driver takes everything that is queued in each of its cycles, which last about as long as a
/// few batches of work.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Bounds of a node's queues and of its pending requests.
///
/// A request that does not fit is refused with [`Refusal::Busy`](raft_core::Refusal::Busy). A
/// message that does not fit is dropped and counted
/// ([`NodeCounters::inbox_dropped`](crate::NodeCounters::inbox_dropped)); the peer sends it again.
/// An item that is larger than a bound in bytes is accepted if the queue is empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QueueLimits {
    /// Proposals in the queue in front of the driver.
    pub proposals_max: usize,
    /// Bytes of commands in the queue in front of the driver.
    pub proposals_bytes_max: u64,
    /// How long a busy leader lets a proposal wait for others, also a forwarded one, to persist them together. That saves
    /// syncs, messages and CPU time. The wait ends earlier once the leader is no longer busy, or as many
    /// proposals wait as it has entries that are not applied. With zero no proposal waits.
    pub batch_delay_max: Duration,
    /// The entries in its log that are not applied, from which on a leader counts as busy.
    pub batch_unapplied_min: u64,
    /// How long a follower lets committed entries wait for further ones, to apply them together. They wait only while
    /// no request is pending there, nobody waits for an index or holds a [`PromptApply`](crate::PromptApply), and a later
    /// entry is not committed yet. The time is checked with each message. With zero, the default, no entry waits.
    pub apply_delay_max: Duration,
    /// Reads in the queue in front of the driver.
    pub reads_max: usize,
    /// Bytes of queries in the queue in front of the driver.
    pub reads_bytes_max: u64,
    /// Pending requests: those that the driver has taken from its queues and whose caller has no
    /// response yet.
    pub pending_max: usize,
    /// Bytes of pending requests: their queries, and a fixed amount for each request. The commands
    /// of pending proposals are bounded by
    /// [`Limits::unapplied_bytes_max`](raft_core::Limits::unapplied_bytes_max).
    pub pending_bytes_max: u64,
    /// Messages from peers in the queue in front of the driver.
    pub inbox_messages_max: usize,
    /// Bytes of entries in those messages.
    pub inbox_bytes_max: u64,
}

/// The refusal of a request that exceeds one of the bounds.
pub(crate) const fn busy(budget: Budget) -> Refusal {
    Refusal::Busy { budget, retry_after: RETRY_AFTER }
}

impl Default for QueueLimits {
    fn default() -> Self {
        const MIB: u64 = 1 << 20;
        Self {
            proposals_max: 16_384,
            proposals_bytes_max: 64 * MIB,
            batch_delay_max: Duration::from_millis(5),
            batch_unapplied_min: 8,
            apply_delay_max: Duration::ZERO,
            reads_max: 65_536,
            reads_bytes_max: 64 * MIB,
            pending_max: 262_144,
            pending_bytes_max: 128 * MIB,
            inbox_messages_max: 16_384,
            inbox_bytes_max: 128 * MIB,
        }
    }
}
