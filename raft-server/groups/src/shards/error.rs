//! Why a call on shards has failed.

use raft_core::ports::StorageFailure;
use raft_core::{GroupId, NodeId};
use raft_server_node::{ProposeError, ReadError};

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
}

impl ShardError {
    /// For an error of [`Shards::propose`](super::Shards::propose): whether the command may take effect nevertheless.
    #[must_use]
    pub const fn may_take_effect(&self) -> bool {
        matches!(
            self,
            Self::Propose(ProposeError::Unknown { .. } | ProposeError::ApplyFailed { .. })
        )
    }
}
