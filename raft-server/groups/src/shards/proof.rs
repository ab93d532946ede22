//! Why a host may delete its member of a shard.

use std::fmt;

use raft_core::{GroupId, LogIndex, NodeId};

use super::shard::Merge;

/// A committed entry that names the history of the member, or an order of the embedder. Nothing else deletes a member: a
/// higher epoch at its keys may be that of an earlier cluster, or of a shard that was created in its place.
#[derive(Clone, Copy, Debug)]
pub(super) enum Proof {
    /// This version of its description lacks the member, and was current at `applied`.
    Removal { version: LogIndex, applied: LogIndex },
    /// The target's member on this host has taken its data.
    Taken(Merge),
    /// The member of a shard on another host has the proof of the merge that has led to this epoch.
    Merge { shard: GroupId, host: NodeId, epoch: u64 },
    /// Its log is gone: the embedder has destroyed it, or an earlier process had another proof.
    Tombstone,
    /// It has no data, and the embedder restores its keys on this host as this shard.
    Restore(GroupId),
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Removal { version, .. } => {
                write!(
                    f,
                    "the members of its history at the committed entry {version} lack this host"
                )
            }
            Self::Taken(Merge { target, attempt, .. }) => write!(
                f,
                "shard {target} on this host has committed the merge that it began after entry {attempt}, and has the data"
            ),
            Self::Merge { shard, host, epoch } => write!(
                f,
                "shard {shard} on host {host} has recorded the committed merge of its history, in epoch {epoch}"
            ),
            Self::Tombstone => f.write_str("its log was destroyed"),
            Self::Restore(shard) => {
                write!(f, "it has no data, and its keys are restored as shard {shard}")
            }
        }
    }
}
