//! Starts the shards of a host, and creates the children of those that split.
//!
//! A split is one command in the log of the parent. It moves the upper records into a `Child`, which stays in the state of
//! the parent. Each founder creates the child from that copy, and not from the command. So a founder that crashes first, or
//! receives the parent as a snapshot, still finds the same state.
//!
//! The first election of a group needs all founders. So a child that has a leader is durable on all of them, and only then
//! does the parent forget the copy. The alternative is that a late member joins the child. It needs no copy, but a
//! child cannot begin if too few members have applied the command itself.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use raft_core::{GroupId, Membership, NodeId};
use raft_server_groups::{GroupError, GroupHost, Start};
use raft_server_node::typed::{InMemory, TypedHandle};
use raft_server_node::{BoxError, Consistency, NewCluster, NodeHandle};
use tokio::time::timeout;

use crate::layout::{FOUNDERS, first_shards};
use crate::shard::{Child, Command, Key, Query, Reply, Shard, group_at};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a new store: a founder creates the first shards. It may be repeated after a crash.
///
/// Only an operator asks for it. A host that has lost its disk lacks these shards too, and must join them instead.
pub(super) async fn start(host: &GroupHost, node: NodeId) -> Result<(), BoxError> {
    recover(host).await?;
    let found_empty = |keys| {
        let new = NewCluster::from_state(Membership::of_voters(FOUNDERS), |it| it.capture());
        let shard = Shard::empty(keys);
        create(host, shard.group(), Start::create(new), shard)
    };
    try_join_all(missing(host, node).into_iter().map(found_empty)).await?;
    Ok(())
}

/// The keys of the first shards that this host is a founder of, and has never had.
pub(super) fn missing(host: &GroupHost, node: NodeId) -> Vec<Range<Key>> {
    let groups = host.groups();
    let is_new = |group| !groups.contains(&group) && !host.is_destroyed(group);
    first_shards().filter(|keys| FOUNDERS.contains(&node) && is_new(group_at(keys.start))).collect()
}

/// Starts the shards in the log.
pub(super) async fn recover(host: &GroupHost) -> Result<(), BoxError> {
    let recovery = host.recover(|_| Ok(InMemory(Shard::default()))).await;
    if let Some((_, error)) = recovery.failed.into_iter().next() {
        return Err(error.into());
    }
    for member in recovery.started.into_iter().filter_map(|group| host.group(group)) {
        spawn_follower(host.clone(), member);
    }
    Ok(())
}

/// Creates a member that receives its state from the leader.
pub(super) async fn join(host: &GroupHost, group: GroupId) -> Result<(), GroupError> {
    create(host, group, Start::join(), Shard::default()).await
}

/// A host applies a split again after the loss of its disk. So a child begins implicitly, and yields to an earlier history.
async fn found_child(
    host: &GroupHost,
    founders: BTreeSet<NodeId>,
    shard: Shard,
) -> Result<(), GroupError> {
    let start = Start::from_state(Membership::of_voters(founders), |machine| machine.capture());
    create(host, shard.group(), start, shard).await
}

async fn create(
    host: &GroupHost,
    group: GroupId,
    start: Start,
    shard: Shard,
) -> Result<(), GroupError> {
    match host.create(group, start, InMemory(shard)).await {
        Ok(member) => spawn_follower(host.clone(), member),
        // A restart applies a split again, also one whose child has moved away.
        Err(GroupError::Exists(_) | GroupError::Destroyed(_)) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Follows the splits of a member until it stops.
fn spawn_follower(host: GroupHost, member: NodeHandle) {
    tokio::spawn(async move {
        let parent = TypedHandle::new(member);
        loop {
            // A snapshot from the leader is such an error: it ends the stream of commands.
            if follow_to_next_split(&host, &parent).await.is_err()
                && timeout(RETRY_INTERVAL, parent.node().stopped()).await.is_ok()
            {
                return;
            }
        }
    });
}

/// Creates the children in the present state, and waits for the next split.
async fn follow_to_next_split(
    host: &GroupHost,
    parent: &TypedHandle<Shard>,
) -> Result<(), BoxError> {
    // The stream is opened before the state is read, so that no split falls between them.
    let mut commands = parent.commands(parent.node().status().await.raft.applied_index.next());
    let (node, local) = (parent.node().identity().node, Consistency::Local { staleness_max: None });
    if let Reply::Children(children) = parent.read_with(&Query::Children, local).await? {
        for Child { founders, shard } in children {
            if founders.contains(&node) {
                found_child(host, founders, shard)
                    .await
                    .inspect_err(|error| eprintln!("{error}"))?;
            }
        }
    }
    while !matches!(commands.next().await?, (_, Command::Split { .. })) {}
    Ok(())
}
