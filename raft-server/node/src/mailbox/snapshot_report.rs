//! What arrives in the mailbox about snapshots.

use raft_core::{Body, LogId, LogIndex, Message, SnapshotSent};
use tokio::sync::oneshot;

use crate::capture::{CaptureSender, Captured};
use crate::snapshot_error::SnapshotRequestError;

/// What the driver must know about snapshots.
#[derive(Debug)]
pub(crate) enum SnapshotReport {
    /// So many entries were applied since the last durable one that a snapshot is due.
    Due,
    /// The state machine was captured.
    Captured(Captured),
    /// A capture that was to make the applied entries durable was not needed: those up to this one are
    /// durable in the state machine.
    Secured(LogIndex),
    /// The captured state with this last entry is a durable snapshot.
    Taken(LogId),
    /// The state machine was restored to this snapshot, or was found at the start to cover it.
    Held(LogId),
    /// The data of this snapshot cannot be read.
    Unreadable(LogId),
    /// No snapshot could be taken, for this reason.
    NotTaken(String),
    /// A stream of commands no longer holds some entries.
    Released,
    /// A transfer has ended.
    Sent(SnapshotSent),
    /// The message of a snapshot whose data is in the store: complete, verified and durable.
    Received(Message),
}

impl SnapshotReport {
    /// The last entry of the snapshot whose message this is.
    pub(crate) fn received(&self) -> Option<LogId> {
        let Self::Received(message) = self else { return None };
        let Body::InstallSnapshot(install) = message.body() else { return None };
        Some(install.last)
    }
}

/// The outcome of a compaction that a caller requested.
pub(crate) type CompactionSender = oneshot::Sender<Result<(), SnapshotRequestError>>;

/// A request of a caller.
#[derive(Debug)]
pub(crate) enum SnapshotRequest {
    /// Capture the state machine.
    Capture(CaptureSender),
    /// Make the applied entries durable outside of the log, and compact it.
    Compact(CompactionSender),
}
