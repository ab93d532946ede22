//! Requests as callers submit them, each with the channel for its outcome.
//!
//! A caller that no longer waits has dropped its end of the channel. Sending to it has no effect,
//! so results of `send` are ignored throughout.

use bytes::Bytes;
use raft_core::{Entry, Input, LogIndex, MembershipChange, NodeId, ReadConsistency, Term};
use tokio::sync::oneshot;

use super::host_message::{LeaderRequest, LeaderResponse};
use crate::consistency::{AppliedCommand, Consistency, Freshness, ReadOutput};
use crate::error::{ChangeMembershipError, ProposeError, ReadError, StreamError, TransferError};

/// Sends the outcome of a proposal to its caller.
pub(crate) type ProposalSender = oneshot::Sender<Result<AppliedCommand, ProposeError>>;
/// Sends the outcome of a read to its caller.
pub(crate) type ReadSender<T> = oneshot::Sender<Result<T, ReadError>>;

/// Sends the outcome of a transfer of the leadership to its caller.
pub(crate) type TransferSender = oneshot::Sender<Result<NodeId, TransferError>>;

/// Sends the outcome of a change of the membership to its caller: the version of the final one.
pub(crate) type MembershipChangeSender = oneshot::Sender<Result<LogIndex, ChangeMembershipError>>;

/// A command to replicate.
#[derive(Debug)]
pub(crate) struct QueuedProposal {
    pub(crate) command: Bytes,
    /// The only term in which it may take effect.
    pub(crate) term: Option<Term>,
    pub(crate) outcome: ProposalSender,
}

/// A read.
#[derive(Debug)]
pub(crate) enum QueuedRead {
    /// Wait until the state is fresh enough; the caller reads it itself.
    Barrier { consistency: ReadConsistency, outcome: ReadSender<Freshness> },
    /// Query the state machine once its state is fresh enough.
    Query { query: Bytes, consistency: Consistency, outcome: ReadSender<ReadOutput> },
}

/// A transfer of the leadership.
#[derive(Debug)]
pub(crate) struct QueuedTransfer {
    /// The target; `None` for one that the leader chooses.
    pub(crate) to: Option<NodeId>,
    pub(crate) outcome: TransferSender,
}

/// A change of the membership.
#[derive(Debug)]
pub(crate) struct QueuedMembershipChange {
    pub(crate) change: MembershipChange,
    /// The version that the membership must have.
    pub(crate) if_version: Option<LogIndex>,
    /// Whether it is made although no quorum of the new voters responds.
    pub(crate) is_forced: bool,
    pub(crate) outcome: MembershipChangeSender,
}

/// A request for the leader, whichever node that is.
#[derive(Debug)]
pub(crate) struct QueuedLeaderRequest {
    pub(crate) request: LeaderRequest,
    pub(crate) outcome: oneshot::Sender<LeaderResponse>,
}

/// A read of applied entries for a stream of commands. A stream has one at a time.
#[derive(Debug)]
pub(crate) struct EntriesRequest {
    pub(crate) from: LogIndex,
    pub(crate) last: LogIndex,
    /// At least one entry, unless the log was compacted during the read.
    pub(crate) outcome: oneshot::Sender<Result<Vec<Entry>, StreamError>>,
}

/// An input that an operator requests.
#[derive(Debug)]
pub(crate) struct AdminCommand {
    pub(crate) input: Input,
    /// Notified when the core has taken the input.
    pub(crate) taken: oneshot::Sender<()>,
}

impl QueuedRead {
    /// Whether the caller no longer waits.
    pub(crate) fn is_cancelled(&self) -> bool {
        match self {
            Self::Barrier { outcome, .. } => outcome.is_closed(),
            Self::Query { outcome, .. } => outcome.is_closed(),
        }
    }

    /// Whether the state machine has to apply more for this read, or to execute its query. If not, the
    /// caller accepts a state of some age, and reads it itself.
    pub(crate) const fn waits_for_state_machine(&self) -> bool {
        match self {
            Self::Barrier { consistency, .. } => {
                !matches!(consistency, ReadConsistency::Local { .. })
            }
            Self::Query { .. } => true,
        }
    }

    /// The length of its query.
    pub(crate) fn query_bytes(&self) -> u64 {
        match self {
            Self::Barrier { .. } => 0,
            Self::Query { query, .. } => query.len() as u64,
        }
    }

    /// Sends an error to the caller.
    pub(crate) fn fail(self, error: ReadError) {
        match self {
            Self::Barrier { outcome, .. } => drop(outcome.send(Err(error))),
            Self::Query { outcome, .. } => drop(outcome.send(Err(error))),
        }
    }
}
