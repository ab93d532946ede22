//! Counters of what a node has done.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::count::Count;
use super::histogram::{DurationHistogram, DurationRecorder, LongDurations};

/// Counts since the start of the node; they never fall.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct NodeCounters {
    /// Proposals that the driver took from its queue, whatever their outcome.
    pub proposals: u64,
    /// Proposals among them without an output: refused, failed, cancelled or of unknown outcome.
    pub proposals_failed: u64,
    /// Those among the failed proposals that were refused as busy: a budget was used up.
    pub proposals_busy: u64,
    /// Those among the failed proposals that were refused because another node leads.
    pub proposals_redirected: u64,
    /// The other failed proposals.
    pub proposals_failed_otherwise: u64,
    /// Times from when the driver took a proposal until the state machine had applied it.
    pub proposal_time: DurationHistogram,
    /// The last bucket of `proposal_time`, in parts.
    pub long_proposals: LongDurations,
    /// Reads that the driver took from its queue, local ones included.
    pub reads: u64,
    /// Reads among them without a result: refused, failed or cancelled.
    pub reads_failed: u64,
    /// Calls of [`LogStore::persist`](raft_core::ports::LogStore::persist), each with one sync.
    pub persist_batches: u64,
    /// Changes made durable by those calls.
    pub persists: u64,
    /// Durations of those calls.
    pub persist_time: DurationHistogram,
    /// The last bucket of `persist_time`, in parts.
    pub long_persists: LongDurations,
    /// Flushes of the state machine.
    pub apply_batches: u64,
    /// Entries applied, those without a command included.
    pub applied_entries: u64,
    /// Entries at which the state machine failed.
    pub apply_failures: u64,
    /// Time that the state machine spent on entries.
    pub apply_time: Duration,
    /// Messages from peers that the driver took from its queue.
    pub messages_received: u64,
    /// Messages submitted to the transport.
    pub messages_sent: u64,
    /// Messages from peers that did not fit into the queue and were dropped.
    pub inbox_dropped: u64,
    /// Messages that the core refused as invalid.
    pub messages_refused: u64,
    /// How often a follower acknowledged less than before, at this node as the leader: it has lost
    /// entries that were durable.
    pub acknowledgements_fell: u64,
    /// Changes of the known leader, including changes to none.
    pub leader_changes: u64,
    /// How often this node has learned of a leader after another one, or after none.
    pub leaders_seen: u64,
    /// Snapshots of the state machine that were taken.
    pub snapshots_taken: u64,
    /// Snapshots that could not be taken.
    pub snapshots_failed: u64,
    /// Snapshots that were delivered to followers.
    pub snapshots_sent: u64,
    /// Snapshots that were received completely.
    pub snapshots_received: u64,
    /// Restores of the state machine from a snapshot.
    pub snapshots_restored: u64,
    /// How often this node gave up leadership or a candidacy because its disk made no progress.
    pub storage_stalls: u64,
}

/// A write of the log.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct LogWrite {
    pub(in crate::node) began: Instant,
    pub(in crate::node) changes: u64,
    /// The weight of the entries.
    pub(in crate::node) bytes: u64,
}

/// The counters while the node runs.
#[derive(Debug, Default)]
pub(in crate::node) struct Counters {
    pub(in crate::node) proposals: Count,
    pub(in crate::node) proposals_busy: Count,
    pub(in crate::node) proposals_redirected: Count,
    pub(in crate::node) proposals_failed_otherwise: Count,
    pub(in crate::node) proposal_time: DurationRecorder,
    pub(in crate::node) reads: Count,
    pub(in crate::node) reads_failed: Count,
    pub(in crate::node) persists: Count,
    pub(in crate::node) persist_time: DurationRecorder,
    pub(in crate::node) apply_batches: Count,
    pub(in crate::node) applied_entries: Count,
    pub(in crate::node) apply_failures: Count,
    pub(in crate::node) apply_nanos: Count,
    pub(in crate::node) messages_received: Count,
    pub(in crate::node) messages_sent: Count,
    pub(in crate::node) inbox_dropped: Count,
    pub(in crate::node) messages_refused: Count,
    pub(in crate::node) acknowledgements_fell: Count,
    pub(in crate::node) leader_changes: Count,
    pub(in crate::node) leaders_seen: Count,
    pub(in crate::node) storage_stalls: Count,
    pub(in crate::node) snapshots_taken: Count,
    pub(in crate::node) snapshots_failed: Count,
    pub(in crate::node) snapshots_sent: Count,
    pub(in crate::node) snapshots_received: Count,
    pub(in crate::node) snapshots_restored: Count,
    /// The write of the log that is in progress; no part of [`NodeCounters`].
    pub(in crate::node) log_write: Mutex<Option<LogWrite>>,
    /// The number of pending requests: it may fall, and is no part of [`NodeCounters`].
    pub(in crate::node) pending: Count,
    /// The proposals among them.
    pub(in crate::node) pending_proposals: Count,
}

impl Counters {
    /// A write of the log begins, or has ended.
    pub(in crate::node) fn set_log_write(&self, write: Option<LogWrite>) {
        *self.log_write.lock().unwrap_or_else(PoisonError::into_inner) = write;
    }

    /// The write of the log that is in progress.
    pub(in crate::node) fn log_write(&self) -> Option<LogWrite> {
        *self.log_write.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::node) fn values(&self) -> NodeCounters {
        let (persist_time, long_persists) = self.persist_time.values();
        let (proposal_time, long_proposals) = self.proposal_time.values();
        let proposals_busy = self.proposals_busy.get();
        let proposals_redirected = self.proposals_redirected.get();
        let proposals_failed_otherwise = self.proposals_failed_otherwise.get();
        NodeCounters {
            proposals: self.proposals.get(),
            proposals_failed: proposals_busy + proposals_redirected + proposals_failed_otherwise,
            proposals_busy,
            proposals_redirected,
            proposals_failed_otherwise,
            proposal_time,
            long_proposals,
            reads: self.reads.get(),
            reads_failed: self.reads_failed.get(),
            persist_batches: persist_time.count,
            persists: self.persists.get(),
            persist_time,
            long_persists,
            apply_batches: self.apply_batches.get(),
            applied_entries: self.applied_entries.get(),
            apply_failures: self.apply_failures.get(),
            apply_time: Duration::from_nanos(self.apply_nanos.get()),
            messages_received: self.messages_received.get(),
            messages_sent: self.messages_sent.get(),
            inbox_dropped: self.inbox_dropped.get(),
            messages_refused: self.messages_refused.get(),
            acknowledgements_fell: self.acknowledgements_fell.get(),
            leader_changes: self.leader_changes.get(),
            leaders_seen: self.leaders_seen.get(),
            storage_stalls: self.storage_stalls.get(),
            snapshots_taken: self.snapshots_taken.get(),
            snapshots_failed: self.snapshots_failed.get(),
            snapshots_sent: self.snapshots_sent.get(),
            snapshots_received: self.snapshots_received.get(),
            snapshots_restored: self.snapshots_restored.get(),
        }
    }
}
