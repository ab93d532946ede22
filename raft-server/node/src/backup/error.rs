//! Why there is no backup.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use raft_core::LogIndex;
use raft_core::ports::{ApplyError, SnapshotError, StorageFailure, StoreError};

use crate::error::ReadError;
use crate::snapshot_error::SnapshotRequestError;

/// Why a backup was not taken, saved or opened. A retry is safe.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No quorum has confirmed that this member has every acknowledged write.
    #[error("the state of this member is not confirmed to be current: {0}")]
    NotCurrent(ReadError),
    /// The state machine was not captured.
    #[error(transparent)]
    Capture(#[from] SnapshotRequestError),
    /// A file or a directory cannot be used.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file or the directory.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The log of the survivor has no command.
    #[error("this member has lost its data, or has never had a leader: salvage another one")]
    NoData,
    /// The state machine of the survivor and its snapshots do not lead to its log.
    #[error(
        "the state machine has applied up to entry {0}, which the log does not continue, and no snapshot connects the \
         two: pass the state machine and the snapshot store of this member, or salvage another one"
    )]
    Diverged(LogIndex),
    /// The state machine that is to be overwritten has data.
    #[error(
        "the scratch state machine has applied up to entry {0}: open one in an empty directory"
    )]
    ScratchNotEmpty(LogIndex),
    /// The state machine has failed at a command in the log of the survivor.
    #[error("entry {index} could not be applied: {error}")]
    Apply {
        /// The entry.
        index: LogIndex,
        /// The cause.
        error: ApplyError,
    },
    /// The state machine has failed, or its captured state cannot be read.
    #[error("the state could not be read or restored: {0}")]
    StateMachine(#[from] StorageFailure),
    /// The log of the survivor cannot be read.
    #[error("the log could not be read")]
    Store(#[from] StoreError),
    /// A snapshot of the survivor cannot be opened.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

impl BackupError {
    pub(crate) fn file(path: &Path, reason: &dyn Display) -> Self {
        Self::File { path: path.to_owned(), reason: reason.to_string() }
    }
}
