//! Neither a removal nor damage to one shard costs the data of another.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::{MembershipChange, NodeId};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardError, Shards};
use raft_server_groups::{GroupError, GroupHost, Recovery};
use raft_server_node::typed::encode;
use raft_storage::{FileSnapshotStores, MemLogStore, new_identity};
use raft_transport_mem::Hub;

use super::deletion_log::{is_logged, keep_lines};
use super::world::{LEFT, RIGHT, Words, World};
use crate::cluster::{CLUSTER, PATIENCE, until, voters};
use crate::machine::{Gate, HELD, HOLDS_ONCE, Text};

const WORD: &[u8] = b"word on the right";

#[tokio::test]
async fn only_voter_that_is_removed_before_it_applies_a_split_still_creates_the_child() {
    keep_lines();
    let (world, gate) = (World::new().await, Gate::default());
    let [first, second] = [1, 2].map(|node| world.member(node, LEFT));
    first.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    first.remove_member(NodeId(3), PATIENCE).await.unwrap();
    let demotion = MembershipChange::Demote { node: NodeId(2) };
    first.change_membership_within(demotion, None, PATIENCE).await.unwrap();
    gate.set_closed(true);
    *HOLDS_ONCE.lock().unwrap() = Some(gate.clone());
    world.drop_messages(|it| it.to == NodeId(2));

    let operator = async {
        until("the state machine of the voter hangs", || gate.waiting() == 1).await;
        world.drop_messages(|_| false);
        let shards = world.at(2);
        tokio::spawn(async move { shards.split(LEFT, b"m", Some(RIGHT), PATIENCE).await });
        until("the learner has the child", || world.host(2).group(RIGHT).is_some()).await;
        second.promote_member(NodeId(2), PATIENCE).await.unwrap();
        second.remove_member(NodeId(1), PATIENCE).await.unwrap();
        let has_heard =
            || world.host(1).group(LEFT).is_none() || first.history_now().removal.is_some();
        until("the old voter knows of its removal", has_heard).await;
        world.put(2, LEFT, b"b").await.unwrap();
        let proof = first.history_now().removal.unwrap();
        let refused = world.host(1).destroy_removed(LEFT, proof).await;
        assert!(matches!(refused, Err(GroupError::Busy(_))), "{refused:?}");
        let is_deleted = || world.host(1).group(LEFT).is_none();
        until("its host decides", || is_logged("it has yet to apply the split") || is_deleted())
            .await;
        let was_deleted = is_deleted();
        gate.set_closed(false);
        assert!(!was_deleted, "its host has not waited for the split");
    };
    tokio::select! {
        () = operator => {}
        () = async { drop(world.put(1, LEFT, HELD).await); std::future::pending().await } => {}
    }
    world.expect(2, RIGHT, b"z").await;
    until("the parent is deleted", || world.host(1).is_destroyed(LEFT)).await;
}

#[tokio::test]
async fn damaged_checkpoint_costs_one_member_which_is_then_replaced() {
    let mut world = World::new().await;
    world.split().await;
    world.expect(3, RIGHT, b"z").await;
    let failed = world.restart_with_damaged_checkpoint(3, RIGHT).await;
    assert!(matches!(failed[..], [(RIGHT, GroupError::Damaged(RIGHT))]), "{failed:?}");
    world.expect(3, LEFT, b"a").await;

    world.host(3).destroy(RIGHT).await.unwrap();
    world.put(1, RIGHT, b"y").await.unwrap();
    until("it joins again", || world.host(3).group(RIGHT).is_some()).await;
    let incarnation = world.host(3).identity_of(RIGHT).incarnation;
    world.member(1, RIGHT).replace_member(NodeId(3), incarnation, PATIENCE).await.unwrap();
    world.expect(3, RIGHT, b"z").await;
}

/// The store does not list such a file, so the shard seems to have no checkpoint.
#[tokio::test]
async fn shard_whose_checkpoint_is_cut_short_is_damaged_and_no_ordinary_group() {
    expect_damage(restart_after(|file| fs::write(file, b"cut").unwrap()).await.unwrap());
}

#[tokio::test]
async fn flipped_bit_in_the_data_of_a_checkpoint_is_damage() {
    let flip = |file: &Path| {
        let mut bytes = fs::read(file).unwrap();
        let at = bytes.windows(WORD.len()).position(|it| it == WORD).unwrap();
        bytes[at] ^= 1;
        fs::write(file, bytes).unwrap();
    };
    expect_damage(restart_after(flip).await.unwrap());
}

#[tokio::test]
async fn checkpoint_that_cannot_be_read_is_no_damage() {
    let unreadable = |file: &Path| {
        fs::remove_file(file).unwrap();
        fs::create_dir(file).unwrap();
    };
    restart_after(unreadable).await.unwrap_err();
}

fn expect_damage(Recovery { started, failed, .. }: Recovery) {
    assert_eq!(started, [LEFT]);
    assert!(matches!(failed[..], [(RIGHT, GroupError::Damaged(_))]), "{failed:?}");
}

/// Changes the file with the checkpoint of the right one of two shards, and starts their only host again.
async fn restart_after(change: impl Fn(&Path)) -> Result<Recovery, ShardError> {
    let (directory, log) = (tempfile::tempdir().unwrap(), MemLogStore::new());
    let identity = new_identity(CLUSTER, NodeId(1));
    let start = async || {
        let stores = FileSnapshotStores::open(directory.path(), identity).unwrap();
        let builder = GroupHost::builder(identity).store(log.restarted()).snapshots(stores);
        let host = builder.connect(|inbox| Ok(Hub::new().join(NodeId(1), inbox))).start();
        let host = host.await.unwrap();
        (Shards::open(&host, MemoryEngine::<Words>::new(&host)).await, host)
    };
    let (shards, host) = start().await;
    let (shards, word) = (shards.unwrap(), encode(&WORD).unwrap());
    shards.create(LEFT, KeyRange::default(), voters([1])).await.unwrap();
    shards.propose(LEFT, KeyRange::single(WORD), &word, PATIENCE).await.unwrap();
    shards.split(LEFT, b"m", Some(RIGHT), PATIENCE).await.unwrap();
    let member = format!("{RIGHT}-{}", host.identity_of(RIGHT).incarnation);
    host.shutdown().await;
    drop((shards, host));
    let paths = |path: &Path| fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
    let is_checkpoint = |it: &PathBuf| {
        let name = it.file_name().unwrap().to_string_lossy();
        name.starts_with("2-") && name != member
    };
    paths(directory.path())
        .filter(is_checkpoint)
        .flat_map(|it| paths(&it))
        .for_each(|it| change(&it));

    let (shards, host) = start().await;
    let shards = shards?;
    let others = host.recover(|_| Ok(Text::default())).await;
    assert!(others.started.is_empty() && others.failed.is_empty(), "{others:?}");
    Ok(shards.recover().await)
}
