//! Why a host or a group does not start.

use std::sync::Arc;

use raft_core::ports::{SnapshotError, StoreError};
use raft_core::{ConfigError, GroupId, Incarnation};
use raft_server_node::{BackupError, BoxError, StartError};

/// Why a host has not started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HostStartError {
    /// A required part was not set.
    #[error("the host needs {0} before it can start")]
    Missing(&'static str),
    /// The settings of the groups are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// This field of the [limits](crate::HostLimits) is zero.
    #[error("the limit {0} of the host is zero: set it to 1 or more")]
    ZeroLimit(&'static str),
    /// Groups are to sleep, but one that wakes would depose its leader.
    #[error("groups can sleep only with the settings pre_vote and check_quorum: turn them on")]
    SleepWithoutPreVote,
    /// The log has no group, and the host's incarnation [looks like a constant](Incarnation::looks_constant).
    #[error(
        "the log is empty, and the incarnation {0} is a constant: after a lost disk the host's members would vote as if \
         they still had their entries. Take the identity from `open_host` of a log store in a new directory, or from \
         `new_identity` for a log in memory"
    )]
    ConstantIncarnation(Incarnation),
    /// The log cannot be read.
    #[error("the shared log could not be recovered")]
    Store(#[from] StoreError),
    /// The snapshots cannot be listed.
    #[error("the snapshots could not be read")]
    Snapshots(#[from] SnapshotError),
    /// The transport has not started.
    #[error("the transport could not be started")]
    Transport(#[source] BoxError),
    /// A store has panicked, or the system refuses a thread.
    #[error("the host could not open its stores: {0}")]
    Interrupted(String),
}

/// Why a group was not created, recovered or destroyed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The host has this group already, running or in its log.
    #[error("group {0} exists on this host: use it, or recover it if it does not run")]
    Exists(GroupId),
    /// The host does not have this group.
    #[error("group {0} does not exist on this host")]
    Unknown(GroupId),
    /// A second bootstrap could begin a second history.
    #[error(
        "group {0} was destroyed on this host: it can only join as a new member, or be restored from a backup; found a new group under another id"
    )]
    Destroyed(GroupId),
    /// The proof of a removal does not hold, or no longer.
    #[error(
        "the member of group {0} on this host is not known to be removed: it was added again, or does not run; keep it"
    )]
    NotRemoved(GroupId),
    /// The founders are other hosts.
    #[error("this host is not among the founders of group {0}: name it, or use `Start::join()`")]
    NotAFounder(GroupId),
    /// Another call creates, recovers or destroys it.
    #[error("group {0} is being started or destroyed: try again when that has ended")]
    Busy(GroupId),
    /// Two state machines must not work on the same data.
    #[error(
        "a call of the last state machine of group {0} has not returned: try again when it has"
    )]
    StillInCall(GroupId),
    /// The directories of the host have this id.
    #[error("the id {0} is reserved for the host: choose another one")]
    Reserved(GroupId),
    /// The host shuts down or has stopped.
    #[error("the host has stopped")]
    HostStopped,
    /// The function that opens the state machine has failed or panicked.
    #[error("the state machine could not be opened")]
    Open(#[source] BoxError),
    /// The node of the group has not started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The shared log has failed, or has refused the change.
    #[error("the shared log has not stored the change")]
    Store(#[from] Arc<StoreError>),
    /// The snapshots of the group cannot be opened or removed.
    #[error("the snapshots of the group could not be opened or removed")]
    Snapshots(#[from] SnapshotError),
    /// The data of the member gives no backup.
    #[error(transparent)]
    Salvage(#[from] BackupError),
    /// The member may have lost a vote or an acknowledged entry, so it must not run again.
    #[error(
        "the log of group {0} is damaged on this host, whose data may be the last copy: only once another member has committed a write, destroy this member, join the group again, and replace the member"
    )]
    Damaged(GroupId),
}

/// An error with all its causes.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
