//! What the driver takes from the mailbox in one cycle.

use bytes::Bytes;
use raft_core::ports::QueryError;
use raft_core::{
    ApplyFailure, EntriesFetched, LogIndex, Message, NodeId, PersistId, Refusal, RequestId,
};
use tokio::sync::oneshot;

use super::host_message::LeaderResponse;
use super::request::{
    AdminCommand, QueuedLeaderRequest, QueuedMembershipChange, QueuedProposal, QueuedRead,
    QueuedTransfer,
};
use crate::node::consistency::AppliedCommand;
use crate::node::error::{
    ChangeMembershipError, ProposeError, ReadError, StopReason, TransferError,
};
use crate::node::snapshots::report::{SnapshotReport, SnapshotRequest};

/// Everything that has arrived since the driver's last cycle.
#[derive(Debug, Default)]
pub(in crate::node) struct Arrivals {
    /// From peers, in the order of arrival.
    pub(in crate::node) messages: Vec<Message>,
    /// The weight of `messages`.
    pub(in crate::node) message_bytes: u64,
    /// Peers that the transport cannot reach, without duplicates.
    pub(in crate::node) unreachable: Vec<NodeId>,
    pub(in crate::node) proposals: Vec<QueuedProposal>,
    /// The length of the commands in `proposals`.
    pub(in crate::node) proposal_bytes: u64,
    pub(in crate::node) reads: Vec<QueuedRead>,
    /// The length of the queries in `reads`.
    pub(in crate::node) read_bytes: u64,
    pub(in crate::node) transfers: Vec<QueuedTransfer>,
    pub(in crate::node) membership_changes: Vec<QueuedMembershipChange>,
    pub(in crate::node) leader_requests: Vec<QueuedLeaderRequest>,
    /// From the hosts of peers.
    pub(in crate::node) host_messages: Vec<(NodeId, Bytes)>,
    pub(in crate::node) admin_commands: Vec<AdminCommand>,
    pub(in crate::node) snapshot_requests: Vec<SnapshotRequest>,
    /// Notified when the driver has published the status.
    pub(in crate::node) status_requests: Vec<oneshot::Sender<()>>,
    /// The highest persist that is durable.
    pub(in crate::node) persisted: Option<PersistId>,
    pub(in crate::node) fetched: Vec<EntriesFetched>,
    pub(in crate::node) applier_reports: Vec<ApplierReport>,
    pub(in crate::node) snapshot_reports: Vec<SnapshotReport>,
    /// Whether the node shuts down once its pending requests have an outcome.
    pub(in crate::node) shutdown: bool,
    /// Why the node must stop now.
    pub(in crate::node) failure: Option<StopReason>,
}

/// A completion of the applier.
#[derive(Debug)]
pub(in crate::node) enum ApplierReport {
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
    /// Ends the requests that a driver has not taken before it stopped.
    pub(in crate::node) fn refuse_requests(self) {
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

    /// Prepares the processed content for reuse: its vectors are empty and keep their capacity.
    pub(in crate::node) const fn reset_weights(&mut self) {
        self.message_bytes = 0;
        self.proposal_bytes = 0;
        self.read_bytes = 0;
    }
}
