//! Errors about snapshots.

use raft_core::ReadableBytes;
use raft_core::ports::{SnapshotError, StorageFailure};

/// Why a state could not be captured, or the log not be compacted. A retry is safe.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, serde::Serialize)]
#[non_exhaustive]
pub enum SnapshotRequestError {
    /// The node has no snapshot store: its log is not compacted.
    #[error("this node has no snapshot store")]
    NoStore,
    /// Too many requests wait.
    #[error("too many captures and compactions are in progress; try again shortly")]
    Busy,
    /// The state machine could not be captured, or the snapshot could not be written.
    #[error("no snapshot could be taken: {0}")]
    Failed(String),
    /// The node shuts down or has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The state of the node is not that of its cluster.
    #[error(
        "this node has no data of its cluster: it has lost its disk, is no member yet, or has applied no entry yet; \
         use another member"
    )]
    NoData,
    /// The node is a witness. Its leader decides what its log keeps.
    #[error("this node is a witness, and has no state: use a full member")]
    Witness,
}

/// Why the state machine was not restored. The snapshot is kept: a restart restores it again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The snapshot store does not hold the snapshot.
    #[error("the snapshot store does not hold it")]
    Missing,
    /// The snapshot cannot be opened.
    #[error(transparent)]
    Store(#[from] SnapshotError),
    /// The disk has too little free space for the restored state.
    #[error(transparent)]
    Space(#[from] TooLittleSpace),
    /// The state machine failed, or the data is damaged.
    #[error(transparent)]
    StateMachine(#[from] StorageFailure),
}

/// There is too little free space.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the disk has {} free, and {} are needed, a reserve of {} included: free some space",
    ReadableBytes(*free_bytes), ReadableBytes(*needed_bytes), ReadableBytes(*reserve_bytes)
)]
pub struct TooLittleSpace {
    pub(crate) free_bytes: u64,
    pub(crate) needed_bytes: u64,
    pub(crate) reserve_bytes: u64,
}
