//! Errors of requests and starts, and the reasons for which a node stops.

use std::sync::Arc;

use raft_core::ports::{QueryError, StorageFailure, StoreError};
use raft_core::{
    ConfigError, Contradiction, HaltReason, Incarnation, LogId, LogIndex, MembershipRefusal,
    NodeId, RecoveryError, Refusal, Term, TransferFailure,
};
use raft_storage::data_directory::DirectoryChanged;
use serde::{Deserialize, Serialize};

use crate::encoding::EncodingError;
use crate::history::{LeftBehind, Retirement, Yielded};
use crate::snapshot_error::RestoreError;

/// An error of an embedder's own code.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a proposal returned no output, and what is known about its command.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ProposeError {
    /// The command will not take effect. A retry is safe; the refusal names the node and whether
    /// to pause before it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The command entered the log, and then the node lost leadership or stopped, or its state machine
    /// did not apply the command in time ([`NodeBuilder::response_time_max`]): the command may or may not
    /// take effect. A retry may apply it twice, unless the state machine detects duplicates (thesis §6.3).
    ///
    /// [`NodeBuilder::response_time_max`]: crate::NodeBuilder::response_time_max
    #[error(
        "the outcome is unknown: the node lost leadership or stopped while the command was in \
         progress, or did not apply it in time"
    )]
    Unknown {
        /// The leader, if the node knows it.
        leader: Option<NodeId>,
    },
    /// The command is committed, and the state machine of this node failed at it. The other nodes
    /// apply it. This node tries again or stops, as its
    /// [`ApplyFailurePolicy`](raft_core::ApplyFailurePolicy) states.
    #[error("the command is committed at entry {index}, but the state machine failed: {reason}")]
    ApplyFailed {
        /// The index of the command in the log.
        index: LogIndex,
        /// The error of the state machine.
        reason: String,
    },
    /// The state machine of this node is being restored to a snapshot of the leader, which may take
    /// minutes. The command is not in the log: propose it at another node.
    #[error(
        "this node is being restored to the snapshot up to entry {up_to} and accepts no commands until \
         then: use another node"
    )]
    Restoring {
        /// The last entry of the snapshot.
        up_to: LogIndex,
    },
    /// The node shuts down or has stopped; the command is not in the log.
    #[error("the node has stopped")]
    Stopped,
    /// The command requires a term in which this node is not. It is not in the log. If `current` is the higher
    /// one, that leadership has ended for good.
    #[error("the command requires term {required}, and this node is in term {current}")]
    OtherTerm {
        /// The term of the proposal.
        required: Term,
        /// The term of this node.
        current: Term,
    },
}

/// Why a request to a [`Managed`](crate::typed::Managed) state machine has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CommandError {
    /// The error of the node, which states whether the command may have taken effect.
    #[error(transparent)]
    Node(#[from] ProposeError),
    /// The command was not proposed.
    #[error(transparent)]
    Undecodable(#[from] EncodingError),
    /// This attempt had no effect. Whether an earlier attempt had one is not known.
    #[error("the session is unknown, was evicted, or has executed a later command")]
    SessionEnded,
    /// An earlier attempt was executed. Another member may have its output.
    #[error("the command was executed, but this node has not kept its output")]
    OutputNotKept,
    /// Nothing was proposed.
    #[error("sessions and upgrades need a `Managed` state machine at every member")]
    NotManaged,
    /// The cluster keeps its version.
    #[error("a member is down or lacks version {0} of the state machine: upgrade it or remove it")]
    NotUpgraded(u32),
    /// This command had no effect. Only a node that [compares commands](crate::NodeHandle::refuse_reused_ids) tells it.
    #[error("another command was executed with this session and serial: use the next serial")]
    IdReused,
}

/// Why a read returned no result. A retry is always safe.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReadError {
    /// This node cannot serve the read now; the refusal states what to do.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The state machine returned an error.
    #[error("the query failed: {0}")]
    Query(#[from] QueryError),
    /// The leader has another log than what is committed at this node. Another node may serve the read.
    #[error("{0}")]
    Contradiction(Contradiction),
    /// The state machine of this node is being restored to a snapshot of the leader, which may take
    /// minutes: read at another node.
    #[error(
        "this node is being restored to the snapshot up to entry {up_to} and serves no reads until \
         then: use another node"
    )]
    Restoring {
        /// The last entry of the snapshot.
        up_to: LogIndex,
    },
    /// The node did not serve the read in time
    /// ([`NodeBuilder::response_time_max`](crate::NodeBuilder::response_time_max)): its state machine does
    /// other work, or lacks entries. [`NodeHandle::explain`](crate::NodeHandle::explain) shows what it
    /// waits for.
    #[error(
        "this node did not serve the read in time: its state machine is busy or behind; use another node"
    )]
    TimedOut,
    /// The node shuts down or has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The [position](crate::Position) is not one of this cluster's log.
    #[error(
        "the position belongs to another history: the cluster was restored or recovered since, or it is another one; \
         read without a position"
    )]
    OtherHistory,
    /// Only a [`Managed`](crate::typed::Managed) state machine tells when an answer may change.
    #[error("following a query needs a `Managed` state machine")]
    NotManaged,
}

/// Why the leadership was not transferred. A retry is safe.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TransferError {
    /// The transfer did not begin: this node does not lead, or the target cannot take over.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The transfer began, and its target does not lead.
    #[error("the leadership was not transferred: {0}")]
    Failed(#[from] TransferFailure),
    /// The node shuts down or has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The leader did not respond in time: the transfer may or may not happen.
    #[error("the outcome is unknown: the leader did not respond in time")]
    Unknown,
}

/// Why a wait for a leader, or for an entry, ended without it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WaitError {
    /// The time is over.
    #[error("no leader was known in time: {explanation}")]
    TimedOut {
        /// What the node waits for.
        explanation: String,
    },
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The time is over, and this node has not applied the entry.
    #[error("entry {index} was not applied in time: {explanation}")]
    NotApplied {
        /// The entry.
        index: LogIndex,
        /// What the node waits for.
        explanation: String,
    },
}

/// Why a stream of commands returns no further one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamError {
    /// The log of this node lacks the next entry: the stream was opened too late, has exceeded its budget, or the
    /// node has installed a snapshot of the leader.
    #[error(
        "entry {next} is compacted, and the log of this node begins at entry {first}: continue at another \
         member, or begin again with a captured state and the commands after it"
    )]
    Compacted {
        /// The entry at which the stream would continue.
        next: LogIndex,
        /// The first entry of the log.
        first: LogIndex,
    },
    /// A command is not of the type of the stream.
    #[error("the command of entry {id} cannot be read: {error}")]
    Undecodable {
        /// The entry.
        id: LogId,
        /// The cause.
        error: EncodingError,
    },
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// Why the outcome of a change of the membership is not success.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChangeMembershipError {
    /// The membership is not changed by this request; the refusal states what to do.
    #[error("{}", refusal_of_change(.0))]
    Refused(Refusal),
    /// The leader changed, stopped or did not respond in time: the change may take effect, also later.
    /// With the same `if_version` a retry is safe.
    #[error(
        "the outcome is unknown: the leader changed, stopped or did not respond during the change"
    )]
    Unknown {
        /// The leader, if the node knows it.
        leader: Option<NodeId>,
    },
    /// The node shuts down or has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The membership is not changed by this request, because the cluster would stop.
    #[error(transparent)]
    QuorumAtRisk(QuorumAtRisk),
}

impl From<Refusal> for ChangeMembershipError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The voters that a change would leave, of which no quorum responds.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[error(
    "{} the cluster would stop: it needs {} of the other {voters} voters, and node {checked_by} gets no response from {}; \
     repair or remove that first",
    if leaving.is_empty() { "with this change".to_owned() } else { format!("without the vote of {}", named(leaving)) },
    voters / 2 + 1,
    named(silent)
)]
#[non_exhaustive]
pub struct QuorumAtRisk {
    /// The node that has asked the voters.
    pub checked_by: NodeId,
    /// The members that would lose their votes.
    pub leaving: Vec<NodeId>,
    /// The number of voters after the change.
    pub voters: usize,
    /// The voters after the change that have not responded.
    pub silent: Vec<NodeId>,
}

/// Why a node did not start. No thread of it runs, and its ports are dropped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A required part was not set at the builder.
    #[error("the node needs {0} before it can start")]
    Missing(&'static str),
    /// A name of [`NodeBuilder::supports`](crate::NodeBuilder::supports) cannot be used.
    #[error(
        "{0:?} cannot be supported: a node has at most 8 names, each of 1 to 32 letters, digits and `-_.`"
    )]
    Supports(String),
    /// The settings are invalid, or the transport does not deliver every message that the limits permit.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The bootstrap configuration or the recovered log is invalid. A log with a broken mark is
    /// [`RecoveryError::Broken`].
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// Leases are configured, and this system has no clock that counts the time in which the
    /// machine is suspended: a lease could outlast what the other nodes guarantee.
    #[error(
        "leases need a clock that advances while the machine is suspended, which this system does \
         not provide: turn leases off"
    )]
    LeaseWithoutClock,
    /// The log store could not be read.
    #[error("the log store could not be recovered")]
    Store(#[from] StoreError),
    /// A directory of the node has been covered, replaced or deleted since it was opened. The state machine is not dropped.
    #[error(transparent)]
    DirectoryChanged(DirectoryChanged),
    /// The state machine could not read its applied index.
    #[error("the state machine could not read its applied index: {0}")]
    StateMachine(#[from] StorageFailure),
    /// The applied index of the state machine is not in the log, and no snapshot restores it: one of
    /// the two was lost or replaced.
    #[error(
        "the state machine has applied up to entry {applied}, but the log {}, and no snapshot \
         connects the two: check that every volume of this node is mounted. Otherwise \
         data of this node is lost, so move the rest away without deleting it, and replace the member",
        extent(*first, *last)
    )]
    Diverged {
        /// The applied index of the state machine.
        applied: LogIndex,
        /// The first entry of the log.
        first: LogIndex,
        /// The last entry of the log.
        last: LogIndex,
    },
    /// The log begins after a snapshot, and the state machine could not be restored to it. The
    /// snapshot is kept: the next start restores it again.
    #[error("the state machine could not be restored to the snapshot up to entry {last}: {error}")]
    Restore {
        /// The last entry of the snapshot.
        last: LogId,
        /// The cause.
        error: RestoreError,
    },
    /// The state with which the cluster is to begin cannot be stored or restored. The log is still empty: correct
    /// the state, and start again.
    #[error("the cluster cannot begin with this state: {0}")]
    FirstState(String),
    /// A cluster is to be [created](crate::NodeBuilder::create_cluster), and the log is not empty. It is unchanged.
    #[error(
        "this node has data, and a cluster is created only once: start it without that step. To create or restore \
         another cluster, use empty stores, and keep these"
    )]
    NotEmpty,
    /// The node has yielded, and its history is not [confirmed](crate::NodeBuilder::confirm_history).
    #[error(transparent)]
    Yielded(Yielded),
    /// The node has learned that a recovery has replaced its history.
    #[error(transparent)]
    LeftBehind(LeftBehind),
    /// The log has no entry, and the node's incarnation [looks like a constant](Incarnation::looks_constant). The stores are
    /// unchanged.
    #[error(
        "the log is empty, and the incarnation {0} is a constant: after a lost disk the node would vote as if it still had \
         its entries. Take the identity from `open_node` of a log store in a new directory, or from `new_identity` for a \
         log in memory"
    )]
    ConstantIncarnation(Incarnation),
    /// A cluster is to be created whose founders are other nodes.
    #[error("node {0} is not among the founders: name it, or start it without creating a cluster")]
    NotAFounder(NodeId),
    /// The [term floor](crate::NewCluster::term_floor) is too high.
    #[error("the term floor {0} leaves too few terms: choose at most 2^52")]
    TermFloor(Term),
    /// The transport could not be started.
    #[error("the transport could not be started")]
    Transport(#[source] BoxError),
    /// The operating system refused a thread.
    #[error("a thread for the {part} could not be started")]
    Thread {
        /// The part of the node that needs the thread.
        part: &'static str,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A port panicked while it was opened.
    #[error("the {part} panicked at the start: {message}")]
    Panicked {
        /// The port.
        part: &'static str,
        /// The message of the panic.
        message: String,
    },
    /// A witness is started as a full member, or the reverse. Its data is unchanged.
    #[error(
        "by its data or its founders this node is a {}: start it as that. To change its kind, remove the member, and add it \
         again with empty stores",
        if *is_witness { "witness" } else { "full member" }
    )]
    OtherKind {
        /// The kind that the data or the founders have.
        is_witness: bool,
    },
    /// Never returned: with a witness, [`allow_rollback`](crate::NodeBuilder::allow_rollback) changes nothing.
    #[error(
        "release 0.1.2 knows no witnesses, so this cluster cannot return to it: do not allow a rollback"
    )]
    WitnessWithRollback,
}

/// Why a node stopped. A stopped node sends nothing, acknowledges nothing and has no threads.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StopReason {
    /// [`NodeHandle::shutdown`](crate::NodeHandle::shutdown) was called, or the last handle was
    /// dropped.
    #[error("it was shut down")]
    Shutdown,
    /// It was shut down, and a port has not returned from a call in time
    /// ([`NodeBuilder::shutdown_time_max`](crate::NodeBuilder::shutdown_time_max)). The thread of that call
    /// is left behind: what the port has open, such as the lock of a directory, is closed when the call
    /// returns or the process ends.
    #[error(
        "it was shut down, but a call of the {port} does not return: what that has open is closed when \
         the call returns or the process ends"
    )]
    ShutdownTimedOut {
        /// The port.
        port: &'static str,
    },
    /// The Tokio runtime was dropped while the node ran.
    #[error("its runtime was dropped")]
    RuntimeEnded,
    /// A directory of the node was covered by a mount, replaced, moved or deleted. The state machine is not dropped, because an
    /// engine may delete files at its path when it is closed. End the process without closing your engine.
    #[error(transparent)]
    DirectoryChanged(DirectoryChanged),
    /// The log store failed. What the disk holds is unknown until a restart reads it.
    #[error("the log store failed")]
    Storage(#[source] Arc<StoreError>),
    /// The storage of the state machine failed. No command is at fault, and the log gets no broken
    /// mark: once the storage works again, a restart applies the entries that are missing.
    #[error("the storage of the state machine failed: {0}")]
    StateMachineStorage(#[from] StorageFailure),
    /// The log begins after a snapshot, and the state machine could not be restored to it. The
    /// snapshot is kept: a restart restores it again.
    #[error("the state machine could not be restored to the snapshot up to entry {last}: {error}")]
    Restore {
        /// The last entry of the snapshot.
        last: LogId,
        /// The cause.
        error: Arc<RestoreError>,
    },
    /// The log holds a command of a version that the state machine does not support. The log gets
    /// no broken mark: a release that supports the version applies the command after a restart.
    #[error("entry {index} cannot be applied by this release: {reason}")]
    UnsupportedCommand {
        /// The entry.
        index: LogIndex,
        /// The version found, and the versions supported.
        reason: String,
    },
    /// Its history has yielded to an earlier one.
    #[error(transparent)]
    Yielded(Yielded),
    /// A recovery has replaced its history.
    #[error(transparent)]
    LeftBehind(LeftBehind),
    /// The core halted.
    #[error(transparent)]
    Halted(#[from] HaltReason),
    /// The state machine panicked. The entry counts as not applied.
    #[error("the state machine panicked at entry {index}: {message}")]
    StateMachinePanicked {
        /// The entry.
        index: LogIndex,
        /// The message of the panic.
        message: String,
    },
    /// A port or the core panicked. The panic stops the node, not the process.
    #[error("the {part} panicked: {message}")]
    Panicked {
        /// The part that panicked.
        part: &'static str,
        /// The message of the panic.
        message: String,
    },
}

impl StopReason {
    /// What the log keeps of it, if the node must not serve again.
    #[must_use]
    pub const fn retirement(&self) -> Option<Retirement> {
        if let Self::Yielded(yielded) = self {
            Some(Retirement::Yielded(*yielded))
        } else if let Self::LeftBehind(left) = self {
            Some(Retirement::LeftBehind(*left))
        } else {
            None
        }
    }
}

impl StartError {
    /// What the log keeps, if the node must not serve again.
    #[must_use]
    pub const fn retirement(&self) -> Option<Retirement> {
        if let Self::Yielded(yielded) = self {
            Some(Retirement::Yielded(*yielded))
        } else if let Self::LeftBehind(left) = self {
            Some(Retirement::LeftBehind(*left))
        } else {
            None
        }
    }
}

impl From<Retirement> for StopReason {
    fn from(retirement: Retirement) -> Self {
        match retirement {
            Retirement::Yielded(yielded) => Self::Yielded(yielded),
            Retirement::LeftBehind(left) => Self::LeftBehind(left),
        }
    }
}

impl From<Retirement> for StartError {
    fn from(retirement: Retirement) -> Self {
        match retirement {
            Retirement::Yielded(yielded) => Self::Yielded(yielded),
            Retirement::LeftBehind(left) => Self::LeftBehind(left),
        }
    }
}

/// Which entries a log holds, in words.
fn extent(first: LogIndex, last: LogIndex) -> String {
    if first <= last {
        format!("holds entries {first} to {last}")
    } else if last == LogIndex::ZERO {
        "is empty".to_owned()
    } else {
        format!("is compacted up to entry {last}")
    }
}

/// The core recommends a promotion that waits, which the caller may have requested.
fn refusal_of_change(refusal: &Refusal) -> String {
    let Refusal::Membership(MembershipRefusal::Lagging { node, match_index, last_index }) = refusal
    else {
        return refusal.to_string();
    };
    format!(
        "learner {node} has acknowledged entry {match_index} of {last_index}, and is behind or does not respond; it \
         stays a learner: check that it runs and is connected, and try again"
    )
}

fn named(nodes: &[NodeId]) -> String {
    nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
}

/// As its text.
impl Serialize for StopReason {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
