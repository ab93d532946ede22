//! What a member stores about a shard that is managed, dropped, restored or replaced. Pure.
//!
//! Any other shard has the default, which is not stored. So its bytes stay those of release 0.1.3.

use std::sync::Arc;

use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use super::keys::KeyRange;
use super::lineage::{MergedShard, latest_within};

/// The name under which the members of a shard agree that it is managed. That precedes its first envelope. A program of release
/// 0.1.3 may use the name of the machine's version for its own ends.
pub(super) const AGREEMENT: &str = "shard-sessions";

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Extension {
    /// The version of the embedder's machine, once the shard has sessions. It changes only with the description.
    pub(super) machine_version: Option<u32>,
    /// Whether its data is deleted, and it refuses requests.
    pub(super) is_dropped: bool,
    /// Whether it is restored, and has yet to take its epoch from the term of its first leader.
    pub(super) awaits_epoch: bool,
    /// The lost shards that began within its keys. As with a lineage, its members may know more or fewer.
    pub(super) replaced: Arc<[MergedShard]>,
    /// The shard that has replaced this one. Only this member has learned that.
    pub(super) replaced_by: Option<GroupId>,
}

impl Extension {
    /// The same for a shard with these keys, which also knows what these others have replaced.
    pub(super) fn with<'a>(
        &'a self,
        keys: &KeyRange,
        others: impl IntoIterator<Item = &'a Self>,
    ) -> Self {
        let known = others.into_iter().chain([self]).flat_map(|it| it.replaced.iter().cloned());
        Self { replaced: latest_within(keys, known), ..self.clone() }
    }

    /// Whether the data of both may be in one shard.
    pub(super) fn may_merge_with(&self, other: &Self) -> bool {
        (self.machine_version, self.is_dropped) == (other.machine_version, other.is_dropped)
    }
}
