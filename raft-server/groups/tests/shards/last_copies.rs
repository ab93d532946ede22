//! Neither a removal nor damage to one shard costs the data of another.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::{Body, MembershipChange, NodeId};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardError, Shards};
use raft_server_groups::{Decommission, GroupError, GroupHost, Recovery};
use raft_server_node::typed::encode;
use raft_storage::{FileSnapshotStores, MemLogStore, new_identity};
use raft_transport_mem::Hub;

use super::deletion_log::{is_logged, keep_lines};
use super::world::{LEFT, RIGHT, Words, World};
use crate::cluster::{CLUSTER, PATIENCE, until, voters};
use crate::machine::{Gate, HELD, HOLDS_ONCE, Text};

const WORD: &[u8] = b"word on the right";

/// Taken by each test that uses [`HOLDS_ONCE`].
static HOLDING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

#[tokio::test]
async fn only_voter_that_is_removed_before_it_applies_a_split_still_creates_the_child() {
    keep_lines();
    let _alone = HOLDING.lock().await;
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

/// The hosts of the child exchange nothing, so only its own log can give host 2 the child's data.
#[tokio::test]
async fn removed_member_that_does_not_know_of_the_commit_of_a_split_still_creates_the_child() {
    let mut world = World::new().await;
    let first = world.member(1, LEFT);
    first.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    world.put(2, LEFT, b"b").await.unwrap();
    let before = first.status().await.raft.last_log.index;
    world.drop_messages(move |it| {
        let tells_commit =
            matches!(it.body(), Body::AppendEntries(append) if append.commit > before);
        it.group == RIGHT || it.to == NodeId(2) && tells_commit
    });
    let shards = world.at(1);
    tokio::spawn(async move { shards.split(LEFT, b"m", Some(RIGHT), PATIENCE).await });
    until("the leader has the child", || world.host(1).group(RIGHT).is_some()).await;
    while world.member(2, LEFT).status().await.raft.persisted_index <= before {
        tokio::task::yield_now().await;
    }
    world.lose_notes_to(Some(2));
    first.remove_member(NodeId(2), PATIENCE).await.unwrap();
    world.restart(2).await;
    let removal = || world.member(2, LEFT).history_now().removal;
    until("it has proof of its removal", || removal().is_some()).await;

    let (host, plan) = (world.host(2), Decommission::new(NodeId(2)).shrink_to(1));
    let verdict = host.may_stop().await;
    assert!(verdict.reason.contains("a child of that shard may need this host"), "{verdict}");
    host.decommission(&plan, Duration::from_millis(100)).await.unwrap_err();
    let refused = host.destroy_removed(LEFT, removal().unwrap()).await;
    assert!(matches!(refused, Err(GroupError::Busy(_))), "{refused:?}");

    world.lose_notes_to(None);
    until("the parent is deleted", || host.is_destroyed(LEFT)).await;
    assert_eq!(world.at(2).find(b"z").map(|it| it.group), Some(RIGHT));
}

#[tokio::test]
async fn decommission_waits_for_a_split_that_its_host_has_yet_to_apply() {
    let _alone = HOLDING.lock().await;
    let (world, gate) = (World::new().await, Gate::default());
    gate.set_closed(true);
    *HOLDS_ONCE.lock().unwrap() = Some(gate.clone());
    let shards = world.at(1);
    let held = encode(&HELD).unwrap();
    tokio::spawn(
        async move { shards.propose(LEFT, KeyRange::single(HELD), &held, PATIENCE).await },
    );
    until("one state machine hangs", || gate.waiting() == 1).await;
    let applied = |node| world.member(node, LEFT).applied_index();
    let lagging = |it: &usize| (1..=3).all(|other| other == *it || applied(other) > applied(*it));
    until("the others have applied more", || (1..=3).any(|it| lagging(&it))).await;
    let slow = (1..=3).find(lagging).unwrap();
    let (quick, leaving) = (slow % 3 + 1, NodeId((slow as u64 + 1) % 3 + 1));
    let member = world.member(quick, LEFT);
    member.transfer_leadership_within(Some(member.identity().node), PATIENCE).await.unwrap();
    world.at(quick).split(LEFT, b"m", Some(RIGHT), PATIENCE).await.unwrap();
    member.remove_member(leaving, PATIENCE).await.unwrap();
    let knows = || !world.member(slow, LEFT).committed_membership().contains(leaving);
    until("the slow member knows of the removal", knows).await;

    let plan = Decommission::new(leaving).shrink_to(1);
    let early = world.host(slow).decommission(&plan, Duration::from_millis(100)).await;
    gate.set_closed(false);
    early.unwrap_err();
    world.host(slow).decommission(&plan, PATIENCE).await.unwrap();
    assert!(!world.member(slow, RIGHT).committed_membership().contains(leaving));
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
