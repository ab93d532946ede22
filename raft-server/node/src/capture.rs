//! Captured states of the state machine.

use std::fmt;

use raft_core::ports::SnapshotSource;
use raft_core::{LogId, LogIndex, Membership};
use tokio::sync::oneshot;

use crate::snapshot_error::SnapshotRequestError;

/// Sends a captured state to its caller.
pub(crate) type CaptureSender = oneshot::Sender<Result<CapturedState, SnapshotRequestError>>;

/// Why the state machine is captured.
#[derive(Debug)]
pub(crate) enum CapturePurpose {
    /// The core requests a snapshot for a follower.
    ForFollowers(Form),
    /// The log must not depend on entries that are only in memory: a state machine that does not
    /// make its state durable itself needs a snapshot.
    Durability,
    /// A caller reads the captured state.
    Caller(CaptureSender),
}

/// The method of the state machine that captures it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    /// `capture`: every member restores it.
    Common,
    /// `capture_files`: only members with the same `files_format` restore it.
    Files,
}

/// The state machine after its entry `last`.
pub(crate) struct Captured {
    pub(crate) last: LogId,
    pub(crate) source: Box<dyn SnapshotSource>,
    pub(crate) purpose: CapturePurpose,
}

/// A captured state that no caller reads. Dropping it may take long: it may have files.
pub(crate) struct Unwanted(pub(crate) Box<dyn SnapshotSource>);

/// A captured state of the state machine, with what a snapshot of it carries. A backup is one too.
pub struct CapturedState {
    /// The last entry that it covers.
    pub last: LogId,
    /// The configuration in force at that entry, and its index.
    pub membership: (LogIndex, Membership),
    /// The captured state. Reading it may wait for the disk; dropping it frees what it holds.
    pub source: Box<dyn SnapshotSource>,
}

impl fmt::Debug for Captured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Captured").field("last", &self.last).finish_non_exhaustive()
    }
}

impl fmt::Debug for Unwanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unwanted").finish_non_exhaustive()
    }
}

impl fmt::Debug for CapturedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CapturedState").field("last", &self.last).finish_non_exhaustive()
    }
}
