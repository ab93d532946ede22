//! Why a call on shards has failed.

use raft_core::ports::StorageFailure;
use raft_core::{GroupId, NodeId};
use raft_server_node::{BackupError, CommandError, ProposeError, ReadError};

use super::keys::KeyRange;
use super::shard::Activity;
use crate::error::GroupError;

/// Why a call on shards has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// This host has no running member of the shard.
    #[error("shard {0} does not run on this host: use another host, or look up the key again")]
    NotHere(GroupId),
    /// The request had no effect, because the shard does not own all its keys.
    #[error("shard {0} does not own these keys: look them up again")]
    WrongShard(GroupId),
    /// The request had no effect, because the shard is frozen for a merge.
    #[error("shard {0} is frozen for a merge: look up the keys again in a moment")]
    Frozen(GroupId),
    /// The shards of a merge have different voters or learners.
    #[error(
        "shard {0} and the next shard are on different hosts: move their members together first"
    )]
    NotAligned(GroupId),
    /// A merge needs every member.
    #[error("host {0} is not connected, and a merge needs every member: try again when it is back")]
    Unreachable(NodeId),
    /// The merge or the move was aborted.
    #[error("the operation of shard {0} was aborted: request it again if you still want it")]
    Aborted(GroupId),
    /// The time is over. An operation that has begun goes on. The activity is the shard's at that time.
    #[error(
        "the operation of shard {0} has not ended in time (in progress: {1:?}): repeat the call to wait for it"
    )]
    TimedOut(GroupId, Option<Activity>),
    /// An argument or a setting does not permit the call.
    #[error("{0}")]
    Invalid(String),
    /// The command has failed. The error states whether it may have taken effect.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The read has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The member was not started or removed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The engine has failed, or does not fit the log.
    #[error(transparent)]
    Storage(#[from] StorageFailure),
    /// The request had no effect, because the shard is dropped.
    #[error("shard {0} is dropped: reopen it to use its keys again")]
    Dropped(GroupId),
    /// The shards of a merge run different versions of the state machine, or only one has sessions or is dropped.
    #[error(
        "shard {0} and the next shard have different versions, or only one is dropped: upgrade or drop the other one first"
    )]
    Unlike(GroupId),
    /// No leader has confirmed a shard with the first of these keys in time.
    #[error(
        "no leader confirms the first of the keys {0:?}: check that a shard has it, and that it has a quorum and is not frozen"
    )]
    NoOwner(KeyRange),
    /// A shard that has not lost its quorum owns some of the keys that are to be recovered.
    #[error("shard {0} owns {1:?}, and has not lost its quorum: leave these keys out")]
    Owned(GroupId, KeyRange),
    /// Another host has not answered, or has failed at its part.
    #[error("host {0}: {1}")]
    Host(NodeId, String),
    /// A request in a session, or an upgrade, has no result. The errors of the node are [`Propose`](Self::Propose).
    #[error(transparent)]
    Command(CommandError),
    /// A backup cannot be taken, written or read.
    #[error(transparent)]
    Backup(#[from] BackupError),
}

impl From<CommandError> for ShardError {
    fn from(error: CommandError) -> Self {
        if let CommandError::Node(error) = error { error.into() } else { Self::Command(error) }
    }
}

impl ShardError {
    /// For an error of [`propose`](super::Shards::propose) or [`execute`](super::Shards::execute): whether the command may take effect nevertheless.
    #[must_use]
    pub const fn may_take_effect(&self) -> bool {
        matches!(
            self,
            Self::Propose(ProposeError::Unknown { .. } | ProposeError::ApplyFailed { .. })
                | Self::Command(CommandError::SessionEnded | CommandError::OutputNotKept)
        )
    }
}
