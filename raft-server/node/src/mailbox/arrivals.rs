//! What the driver takes from the mailbox in one cycle.

use bytes::Bytes;
use raft_core::ports::{Dialler, QueryError, StateDigest};
use raft_core::recording::Recording;
use raft_core::{
    ApplyFailure, Body, EntriesFetched, LogIndex, Message, NodeId, PersistId, Refusal, RequestId,
    Term,
};
use tokio::sync::oneshot;

use super::host_message::{Digests, FilesMessage, HealthMessage, LeaderResponse};
use super::inquiries::Inquiry;
use super::request::{
    AdminCommand, EntriesRequest, QueuedLeaderRequest, QueuedMembershipChange, QueuedProposal,
    QueuedRead, QueuedTransfer,
};
use super::snapshot_report::{SnapshotReport, SnapshotRequest};
use crate::consistency::AppliedCommand;
use crate::error::{ChangeMembershipError, ProposeError, ReadError, StopReason, TransferError};
use crate::prefetch::prefetch;

/// Everything that has arrived since the driver's last cycle.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// Whether there is more than proposals and reads, the messages that serve them, and reports of progress.
    pub(crate) has_rare: bool,
    /// Whether a follower has forwarded a proposal or a read.
    pub(crate) has_forwarded: bool,
    /// From peers, in the order of arrival.
    pub(crate) messages: Vec<Message>,
    /// The weight of `messages`.
    pub(crate) message_bytes: u64,
    /// Peers that the transport cannot reach, without duplicates.
    pub(crate) unreachable: Vec<NodeId>,
    pub(crate) proposals: Vec<QueuedProposal>,
    /// The length of the commands in `proposals`.
    pub(crate) proposal_bytes: u64,
    pub(crate) reads: Vec<QueuedRead>,
    /// The length of the queries in `reads`.
    pub(crate) read_bytes: u64,
    pub(crate) transfers: Vec<QueuedTransfer>,
    pub(crate) membership_changes: Vec<QueuedMembershipChange>,
    pub(crate) leader_requests: Vec<QueuedLeaderRequest>,
    /// From the hosts of peers.
    pub(crate) host_messages: Vec<(NodeId, Bytes)>,
    /// What transports have passed on with refusals.
    pub(crate) introductions: Vec<(NodeId, Bytes, Dialler)>,
    /// Whether a caller has confirmed the history.
    pub(crate) confirms_history: bool,
    /// The host messages that concern snapshots, once they are decoded.
    pub(crate) files_messages: Vec<(NodeId, FilesMessage)>,
    /// Likewise those about health.
    pub(crate) health_messages: Vec<(NodeId, HealthMessage)>,
    pub(crate) inquiries: Vec<Inquiry>,
    pub(crate) admin_commands: Vec<AdminCommand>,
    pub(crate) entries_requests: Vec<EntriesRequest>,
    pub(crate) snapshot_requests: Vec<SnapshotRequest>,
    /// Notified when the driver has published the status.
    pub(crate) status_requests: Vec<oneshot::Sender<()>>,
    pub(crate) recording_requests: Vec<oneshot::Sender<Recording>>,
    /// The highest persist that is durable.
    pub(crate) persisted: Option<PersistId>,
    pub(crate) fetched: Vec<EntriesFetched>,
    pub(crate) applier_reports: Vec<ApplierReport>,
    pub(crate) snapshot_reports: Vec<SnapshotReport>,
    /// Of the state machine of this node, ascending.
    pub(crate) digests: Vec<(LogIndex, StateDigest)>,
    /// Of the same, about those that it computes on another thread.
    pub(crate) deferred_digests: Vec<DeferredDigest>,
    /// From peers.
    pub(crate) peer_digests: Vec<(NodeId, Digests)>,
    /// Whether the node shuts down once its pending requests have an outcome.
    pub(crate) shutdown: bool,
    /// Why the node must stop now.
    pub(crate) failure: Option<StopReason>,
}

/// A call of the [`DigestSink`](raft_core::ports::DigestSink).
#[derive(Debug)]
pub(crate) enum DeferredDigest {
    Begun(LogIndex),
    Ended(LogIndex, Option<StateDigest>),
}

/// A completion of the applier.
#[derive(Debug)]
pub(crate) enum ApplierReport {
    /// Everything up to `last` is applied and flushed, with these outputs.
    Applied { last: LogIndex, outputs: Vec<(RequestId, AppliedCommand)> },
    /// The effect of every entry up to this one is durable in the state machine.
    Durable(LogIndex),
    /// The state machine failed at an entry; everything before it is applied.
    Failed { failure: ApplyFailure, request: Option<RequestId> },
    /// Results of queries.
    Queried(Vec<(RequestId, Result<Bytes, QueryError>)>),
}

impl Arrivals {
    /// Prefetches the first item of each usual kind.
    pub(crate) fn prefetch(&self) {
        self.messages.first().into_iter().for_each(prefetch);
        self.proposals.first().into_iter().for_each(prefetch);
        self.applier_reports.first().into_iter().for_each(prefetch);
    }

    pub(super) fn note_kind_of(&mut self, message: &Message) {
        // Introductions and probes have the usual forms, in term 0.
        self.has_rare |= message.term() == Term(0);
        match message.body() {
            Body::AppendEntries(_)
            | Body::AppendEntriesResponse(_)
            | Body::ProposeResponse(_)
            | Body::ReadIndexResponse(_) => {}
            Body::Propose(_) | Body::ReadIndex(_) => self.has_forwarded = true,
            Body::PreVote(_)
            | Body::PreVoteResponse(_)
            | Body::RequestVote(_)
            | Body::RequestVoteResponse(_)
            | Body::InstallSnapshot(_)
            | Body::TimeoutNow(_)
            | Body::TimeoutNowResponse(_) => self.has_rare = true,
        }
    }

    /// Ends the requests that a driver has not taken before it stopped.
    pub(crate) fn refuse_requests(self) {
        for proposal in self.proposals {
            let _ = proposal.outcome.send(Err(ProposeError::Stopped));
        }
        for read in self.reads {
            read.fail(ReadError::Stopped);
        }
        for change in self.membership_changes {
            let _ = change.outcome.send(Err(ChangeMembershipError::Stopped));
        }
        for transfer in self.transfers {
            let _ = transfer.outcome.send(Err(TransferError::Stopped));
        }
        for request in self.leader_requests {
            let _ = request.outcome.send(LeaderResponse::Refused(Refusal::Stopped));
        }
    }

    /// Whether the applier has reported outputs whose callers will need long to pass them on.
    pub(crate) fn has_large_outputs(&self) -> bool {
        const BYTES_MIN: usize = 16 << 10;
        self.applier_reports.iter().any(|report| match report {
            ApplierReport::Applied { outputs, .. } => {
                outputs.iter().any(|(_, applied)| applied.output.len() >= BYTES_MIN)
            }
            ApplierReport::Queried(results) => {
                results.iter().flat_map(|(_, result)| result).any(|it| it.len() >= BYTES_MIN)
            }
            ApplierReport::Durable(_) | ApplierReport::Failed { .. } => false,
        })
    }

    /// Prepares the processed content for reuse: its vectors are empty and keep their capacity.
    pub(crate) const fn reset_weights(&mut self) {
        (self.has_rare, self.has_forwarded) = (false, false);
        self.message_bytes = 0;
        self.proposal_bytes = 0;
        self.read_bytes = 0;
    }
}
