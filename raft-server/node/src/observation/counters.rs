//! Counters of what a node has done.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::count::Count;
use super::histogram::{DurationHistogram, DurationRecorder, LongDurations};
use crate::prefetch::prefetch;

/// Counts since the start of the node, which never fall, and three present values.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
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
    /// Digests of peers that were compared with one of this node.
    pub digests_compared: u64,
    /// Those among them that differed.
    pub digests_differing: u64,
    /// Time that the state machine spent on entries.
    pub apply_time: Duration,
    /// The same time for each batch of entries, from its first entry to the end of its flush.
    pub batch_time: DurationHistogram,
    /// The last bucket of `batch_time`, in parts.
    pub long_batches: LongDurations,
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
    /// How often this node, as the leader, ran so late that its heartbeats were overdue by more than their interval.
    pub late_heartbeats: u64,
    /// The voters that the transport does not report as unconnected now, with this node.
    pub voters_connected: u64,
    /// As [`Transport::certificate_expiry`](raft_core::ports::Transport::certificate_expiry).
    pub certificate_expiry: Option<u64>,
    /// As [`Node::full_copies`](raft_core::Node::full_copies). Alert if it is below 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_copies: Option<u64>,
}

/// A write of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogWrite {
    pub(crate) began: Instant,
    pub(crate) changes: u64,
    /// The weight of the entries.
    pub(crate) bytes: u64,
}

/// The counters while the node runs.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) proposals: Count,
    pub(crate) proposals_busy: Count,
    pub(crate) proposals_redirected: Count,
    pub(crate) proposals_failed_otherwise: Count,
    pub(crate) proposal_time: DurationRecorder,
    pub(crate) reads: Count,
    pub(crate) reads_failed: Count,
    pub(crate) persists: Count,
    pub(crate) persist_time: DurationRecorder,
    pub(crate) apply_batches: Count,
    pub(crate) applied_entries: Count,
    pub(crate) apply_failures: Count,
    /// The tasks that the applier has finished.
    pub(crate) applier_tasks: Count,
    /// Rises whenever the state machine makes progress, also within a batch.
    pub(crate) applier_steps: Count,
    pub(crate) digests_compared: Count,
    pub(crate) digests_differing: Count,
    pub(crate) batch_time: DurationRecorder,
    pub(crate) messages_received: Count,
    pub(crate) messages_sent: Count,
    pub(crate) inbox_dropped: Count,
    pub(crate) messages_refused: Count,
    pub(crate) acknowledgements_fell: Count,
    pub(crate) leader_changes: Count,
    pub(crate) leaders_seen: Count,
    pub(crate) storage_stalls: Count,
    pub(crate) late_heartbeats: Count,
    pub(crate) snapshots_taken: Count,
    pub(crate) snapshots_failed: Count,
    pub(crate) snapshots_sent: Count,
    pub(crate) snapshots_received: Count,
    pub(crate) snapshots_restored: Count,
    /// The write of the log that is in progress; no part of [`NodeCounters`].
    pub(crate) log_write: Mutex<Option<LogWrite>>,
    /// The number of pending requests: it may fall, and is no part of [`NodeCounters`].
    pub(crate) pending: Count,
    /// The proposals among them.
    pub(crate) pending_proposals: Count,
}

impl Counters {
    /// A write of the log begins, or has ended.
    pub(crate) fn set_log_write(&self, write: Option<LogWrite>) {
        *self.log_write.lock().unwrap_or_else(PoisonError::into_inner) = write;
    }

    /// The write of the log that is in progress.
    pub(crate) fn log_write(&self) -> Option<LogWrite> {
        *self.log_write.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prefetches what most cycles use.
    pub(crate) fn prefetch(&self) {
        prefetch(&self.proposals);
        prefetch(&self.applier_steps);
        prefetch(&self.messages_sent);
        prefetch(&self.pending);
    }

    pub(crate) fn values(&self) -> NodeCounters {
        let (persist_time, long_persists) = self.persist_time.values();
        let (proposal_time, long_proposals) = self.proposal_time.values();
        let (batch_time, long_batches) = self.batch_time.values();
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
            digests_compared: self.digests_compared.get(),
            digests_differing: self.digests_differing.get(),
            apply_time: batch_time.sum,
            batch_time,
            long_batches,
            messages_received: self.messages_received.get(),
            messages_sent: self.messages_sent.get(),
            inbox_dropped: self.inbox_dropped.get(),
            messages_refused: self.messages_refused.get(),
            acknowledgements_fell: self.acknowledgements_fell.get(),
            leader_changes: self.leader_changes.get(),
            leaders_seen: self.leaders_seen.get(),
            storage_stalls: self.storage_stalls.get(),
            late_heartbeats: self.late_heartbeats.get(),
            snapshots_taken: self.snapshots_taken.get(),
            snapshots_failed: self.snapshots_failed.get(),
            snapshots_sent: self.snapshots_sent.get(),
            snapshots_received: self.snapshots_received.get(),
            snapshots_restored: self.snapshots_restored.get(),
            ..NodeCounters::default()
        }
    }
}
