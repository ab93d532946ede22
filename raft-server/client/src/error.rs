//! Why a call failed.

use std::time::Duration;

use raft_core::LogIndex;
use raft_server_protocol::commands::StoreRefusal;
use raft_server_protocol::space::NoSpace;
use raft_server_protocol::wire::LeaseId;
use raft_transport_quic::tls::TlsError;

/// Why a call failed, and whether the write was applied: after [`Error::Unknown`] it may have been
/// or may yet be; after [`Error::Failed`] it is committed; after [`Error::OutputNotKept`] it was
/// applied; after every other error it was not.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// No node accepted the request in time. It was not applied. A retry is safe.
    #[error("no node of the cluster accepted the request: {reason}")]
    Unavailable {
        /// The failure of the last attempt.
        reason: String,
    },
    /// A budget of the node was used up until the timeout expired. The request was not applied. Send
    /// fewer requests; a retry is safe.
    #[error("the cluster is busy: {reason}; try again in {} ms", retry_after.as_millis())]
    Busy {
        /// The budget.
        reason: String,
        /// How long to wait before a retry.
        retry_after: Duration,
    },
    /// The request exceeds a limit, is malformed, or the certificate of the client has no right to make it. It
    /// was not applied. A retry does not help.
    #[error("{reason}")]
    Invalid {
        /// What is wrong and what to do.
        reason: String,
    },
    /// The leader has too little disk space for the command. It was not applied. A retry helps only
    /// after keys are deleted and compacted, or space is added.
    #[error(transparent)]
    NoSpace(NoSpace),
    /// The leadership was not transferred to the requested node. A retry is safe.
    #[error("{reason}")]
    NotTransferred {
        /// Why not, and what to do.
        reason: String,
    },
    /// The learner lags too far behind to become a voter. Nothing was changed; retry later.
    #[error("{reason}")]
    Lagging {
        /// The lag as a text.
        reason: String,
        /// The last entry that the learner has acknowledged.
        match_index: LogIndex,
        /// The last entry of the leader.
        last_index: LogIndex,
    },
    /// The membership cannot be changed as requested. Nothing was changed.
    #[error("{reason}")]
    MembershipNotChanged {
        /// Why not, and what to do.
        reason: String,
    },
    /// The store refused the request. It was not applied.
    #[error("{0}")]
    Refused(StoreRefusal),
    /// The response was lost: the write may have been applied, may be applied later, or never. Read
    /// the state to find out, or use [`Retry::ExactlyOnce`](super::Retry::ExactlyOnce).
    #[error("the outcome is unknown, the write may or may not be applied: {reason}")]
    Unknown {
        /// How the response was lost.
        reason: String,
    },
    /// The write is committed, but the state machine of the responding node failed to apply it.
    #[error("{reason}")]
    Failed {
        /// The failure.
        reason: String,
    },
    /// The write was applied, but the response was lost and the output was too large to keep. Or a transaction was
    /// applied, and one of its ranges without a limit cannot be read to its end.
    #[error("the write was applied, but its output was lost: read the state to see the effect")]
    OutputNotKept,
    /// A node violates the client protocol.
    #[error("the node violates the client protocol: {0}")]
    Protocol(String),
    /// The lease has expired, is revoked, or never existed. The request was not applied.
    #[error("there is no lease {0}: it has expired, is revoked, or was never granted")]
    NoSuchLease(LeaseId),
    /// A contender has lost its place while it waited for a lock or the leadership.
    #[error("the place among the contenders is lost: {0}")]
    Lost(Loss),
}

/// Why a lease or a lock is no longer held.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// The lease was revoked, or has expired.
    #[error("the lease was revoked or has expired")]
    Ended,
    /// No renewal succeeded in time, so the lease may expire at any moment.
    #[error("the lease was not renewed in time: {reason}")]
    NotRenewed {
        /// The failure of the last attempt.
        reason: String,
    },
    /// The key of the lock was deleted, or its lease has ended.
    #[error("its key was deleted, or its lease has ended")]
    Deleted,
    /// The key of the lock can no longer be watched, so that its deletion would not be noticed.
    #[error("its key cannot be watched: {reason}")]
    NotWatched {
        /// Why not.
        reason: String,
    },
}
