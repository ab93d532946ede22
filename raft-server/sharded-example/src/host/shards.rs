//! Opens the shards of a host, and creates the first ones.

use std::ops::Range;

use futures_util::future::try_join_all;
use raft_core::{Membership, NodeId};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardError, Shards, Upgrades};
use raft_server_groups::{GroupError, GroupHost};

use crate::layout::{FOUNDERS, first_shards};
use crate::shard::{Key, Records, group_at};

/// The shards of a host. The first call starts them.
pub(super) async fn open(host: &GroupHost) -> Result<Shards, ShardError> {
    if let Some(shards) = Shards::of(host) {
        return Ok(shards);
    }
    let shards =
        Shards::open_managed(host, MemoryEngine::<Records>::new(host), Upgrades::Automatic).await?;
    shards.recover().await.failed.pop().map_or(Ok(shards), |(_, error)| Err(error.into()))
}

/// Starts a new store: a founder creates the first shards. It may be repeated after a crash.
///
/// Only an operator asks for it. A host that has lost its disk lacks these shards too, and joins them by itself.
pub(super) async fn start(host: &GroupHost, node: NodeId) -> Result<(), ShardError> {
    let shards = &open(host).await?;
    let create = |Range { start, end }: Range<Key>| async move {
        let keys = KeyRange::new(&start.to_be_bytes(), &end.to_be_bytes());
        match shards.create(group_at(start), keys, Membership::of_voters(FOUNDERS)).await {
            Err(ShardError::Group(GroupError::Exists(_))) => Ok(()),
            outcome => outcome,
        }
    };
    try_join_all(missing(host, node).into_iter().map(create)).await.map(drop)
}

/// The keys of the first shards that this host is a founder of, and has never had.
pub(super) fn missing(host: &GroupHost, node: NodeId) -> Vec<Range<Key>> {
    let groups = host.groups();
    let is_new = |group| !groups.contains(&group) && !host.is_destroyed(group);
    first_shards().filter(|keys| FOUNDERS.contains(&node) && is_new(group_at(keys.start))).collect()
}
