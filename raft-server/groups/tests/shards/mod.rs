//! Splits, merges and moves. The testkit has their random runs.

mod backups;
mod deletion_log;
mod last_copies;
mod lost_disks;
mod moves;
mod observation;
mod proofs;
mod recovery;
mod sessions;
pub(crate) mod site;
pub(crate) mod world;

use raft_core::{Body, GroupId, MemberInfo, MembershipChange, NodeId, Payload};
use raft_server_groups::shards::{
    Activity, BOUNDARY_BYTES_MAX, KeyRange, MemoryEngine, ShardError, Shards,
};
use raft_server_groups::{Decommission, GroupError, Start};

use self::world::{LEFT, RESERVE_BYTES, RIGHT, Words, World};
use crate::cluster::{PATIENCE, until, voters};
use crate::machine::Text;

async fn until_activity(world: &World, key: &[u8], activity: Option<Activity>) {
    until("the activity changes", || {
        world.at(1).find(key).is_some_and(|it| it.activity() == activity)
    })
    .await;
}

/// Writes to the left shard, and compacts the logs of these hosts.
async fn compact(world: &World, nodes: [usize; 2]) {
    world.put(1, LEFT, b"b").await.unwrap();
    for node in nodes {
        world.expect(node, LEFT, b"b").await;
        world.member(node, LEFT).compact().await.unwrap();
    }
}

#[tokio::test]
async fn quorum_splits_and_a_member_that_skips_the_split_gets_the_child() {
    let world = World::new().await;
    world.hub.isolate(NodeId(3));
    world.split().await;
    assert!(matches!(world.put(1, LEFT, b"y").await, Err(ShardError::WrongShard(LEFT))));
    let [parent, child] = [LEFT, RIGHT].map(|group| world.member(1, group).history_now());
    assert!(child.is_established && child.id.is_some() && child.id != parent.id);
    compact(&world, [1, 2]).await;

    // The child's next election needs the member that does not exist yet.
    world.host(2).shutdown().await;
    world.hub.heal_all();
    world.expect(3, RIGHT, b"z").await;
}

/// Otherwise one disk would have the only copy of the child's data.
#[tokio::test]
async fn member_that_has_acknowledged_a_split_applies_it_in_place_of_a_snapshot() {
    let world = World::new().await;
    world.member(1, LEFT).transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    world.expect(2, LEFT, b"z").await;
    let (mut has_split, before) = (false, world.member(2, LEFT).applied_index());
    world.drop_messages(move |message| {
        let is_dropped = message.group == RIGHT || message.to == NodeId(2) && has_split;
        if let Body::AppendEntries(append) = message.body()
            && message.to == NodeId(2)
        {
            has_split |= append
                .entries()
                .iter()
                .any(|it| it.index() > before && matches!(it.payload, Payload::Command(_)));
        }
        is_dropped
    });
    let shards = world.at(1);
    tokio::spawn(async move { shards.split(LEFT, b"m", Some(RIGHT), PATIENCE).await });
    until_activity(&world, b"a", Some(Activity::Splitting(RIGHT))).await;
    compact(&world, [1, 3]).await;

    world.drop_messages(|message| message.group == RIGHT);
    world.expect(2, LEFT, b"b").await;
    assert_eq!(world.at(2).find(b"z").map(|it| it.group), Some(RIGHT));
}

#[tokio::test]
async fn merge_waits_for_every_member_and_can_be_aborted() {
    let mut world = World::new().await;
    world.split().await;
    world.member(1, RIGHT).transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    world.drop_messages(|message| (message.group, message.to) == (RIGHT, NodeId(3)));
    let shards = world.at(1);
    let (merged, ()) = tokio::join!(shards.merge(LEFT, b"m", PATIENCE), async {
        until_activity(&world, b"z", Some(Activity::Frozen(LEFT))).await;
        assert!(matches!(world.put(1, RIGHT, b"y").await, Err(ShardError::Frozen(RIGHT))));
        assert_eq!(shards.abort(LEFT, PATIENCE).await.unwrap().keys, KeyRange::new(b"", b"m"));
    });
    assert!(matches!(merged, Err(ShardError::Aborted(LEFT))), "{merged:?}");
    world.put(1, RIGHT, b"y").await.unwrap();

    world.drop_messages(|_| false);
    world.expect(3, RIGHT, b"y").await;
    shards.merge(LEFT, b"m", PATIENCE).await.unwrap();
    for node in 1..=3 {
        world.restart(node).await;
        world.expect(node, LEFT, b"y").await;
        until("the source is removed", || world.host(node).is_destroyed(RIGHT)).await;
    }
    let again = world.at(1).split(LEFT, b"m", Some(RIGHT), PATIENCE).await;
    assert!(matches!(again, Err(ShardError::Group(GroupError::Destroyed(RIGHT)))), "{again:?}");
    world.at(1).split(LEFT, b"m", None, PATIENCE).await.unwrap();
}

#[tokio::test]
async fn move_ends_without_its_caller_after_all_hosts_restart() {
    let mut world = World::new().await;
    world.split().await;
    world.host(4).shutdown().await;
    let (shards, from, to) = (world.at(1), NodeId(3), NodeId(4));
    tokio::select! {
        outcome = shards.move_member(RIGHT, from, to, PATIENCE) => panic!("{outcome:?}"),
        () = until_activity(&world, b"z", Some(Activity::Moving(from, to))) => {}
    }
    for node in 1..=4 {
        world.restart(node).await;
    }
    world.expect(4, RIGHT, b"z").await;
    until("the old member is removed", || world.at(3).find(b"z").is_none()).await;

    // Its log still has the split.
    world.restart(3).await;
    world.expect(3, LEFT, b"a").await;
    assert_eq!(world.host(3).groups(), [LEFT]);
    let merged = world.at(1).merge(LEFT, b"m", PATIENCE).await;
    assert!(matches!(merged, Err(ShardError::NotAligned(LEFT))), "{merged:?}");
}

#[tokio::test]
async fn invalid_requests_change_nothing() {
    let world = World::new().await;
    world.split().await;
    let (shards, host) = (world.at(1), world.host(1));
    for outcome in [
        shards.split(LEFT, b"", None, PATIENCE).await,
        shards.split(LEFT, b"x", None, PATIENCE).await,
        shards.split(LEFT, &[b'a'; BOUNDARY_BYTES_MAX + 1], None, PATIENCE).await,
        shards.merge(LEFT, b"x", PATIENCE).await,
        shards.move_member(LEFT, NodeId(1), NodeId(1), PATIENCE).await,
        shards.move_member(LEFT, NodeId(1), NodeId(9), PATIENCE).await,
        shards.create(GroupId(9), KeyRange::new(b"c", b"d"), voters([1])).await,
        world.at(4).create(GroupId(9), KeyRange::new(b"d", b"c"), voters([4])).await,
        Shards::open(host, MemoryEngine::<Words>::new(host)).await.map(drop),
    ] {
        assert!(matches!(outcome, Err(ShardError::Invalid(_))), "{outcome:?}");
    }
    let taken = shards.split(LEFT, b"c", Some(RIGHT), PATIENCE).await;
    assert!(matches!(taken, Err(ShardError::Group(GroupError::Exists(RIGHT)))), "{taken:?}");
    let across = shards.propose(LEFT, KeyRange::new(b"a", b"n"), b"", PATIENCE).await;
    assert!(matches!(across, Err(ShardError::WrongShard(LEFT))), "{across:?}");
    world.member(1, LEFT).propose_within("no request of a shard".into(), PATIENCE).await.unwrap();
    world.expect(1, LEFT, b"a").await;
}

/// Both would count host 4 as their new voter.
#[tokio::test]
async fn decommission_waits_for_a_move_and_keeps_three_voters() {
    let world = World::new().await;
    world.drop_messages(|message| message.to == NodeId(4));
    let (shards, from, to) = (world.at(1), NodeId(3), NodeId(4));
    let plan = Decommission::new(NodeId(2)).replacements([from, to]);
    let (moved, decommissioned) =
        tokio::join!(shards.move_member(LEFT, from, to, PATIENCE), async {
            until("the move has a learner", || {
                world.member(1, LEFT).committed_membership().contains(to)
            })
            .await;
            world.drop_messages(|_| false);
            tokio::time::timeout(PATIENCE, world.host(1).decommission(&plan, 2 * PATIENCE)).await
        });
    moved.unwrap();
    decommissioned.unwrap().unwrap();
    assert_eq!(world.member(1, LEFT).committed_membership().voters, voters([1, 3, 4]).voters);
}

#[tokio::test]
async fn decommission_aborts_a_move_to_the_host() {
    let world = World::new().await;
    world.host(4).shutdown().await;
    let (shards, from, to) = (world.at(1), NodeId(3), NodeId(4));
    let (moved, ()) = tokio::join!(shards.move_member(LEFT, from, to, PATIENCE), async {
        until_activity(&world, b"a", Some(Activity::Moving(from, to))).await;
        world.host(1).decommission(&Decommission::new(to), PATIENCE).await.unwrap();
    });
    assert!(matches!(moved, Err(ShardError::Aborted(LEFT))), "{moved:?}");
}

#[tokio::test]
async fn shard_moves_away_from_hosts_that_all_lack_space() {
    let world = World::new().await;
    for node in 1..=3 {
        world.expect(node, LEFT, b"z").await;
        world.run_short(node, RESERVE_BYTES / 3).await;
    }
    world.at(1).move_member(LEFT, NodeId(3), NodeId(4), PATIENCE).await.unwrap();
    world.expect(4, LEFT, b"z").await;
}

#[tokio::test]
async fn member_whose_checkpoint_does_not_fit_stops_and_is_removed_after_its_move() {
    let world = World::new().await;
    world.member(1, LEFT).transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    let word = vec![b'b'; 100 << 10];
    world.put(1, LEFT, &word).await.unwrap();
    world.expect(3, LEFT, &word).await;
    world.run_short(3, RESERVE_BYTES / 4).await;
    world.member(3, LEFT).compact().await.unwrap_err();
    world.at(1).move_member(LEFT, NodeId(3), NodeId(4), PATIENCE).await.unwrap();
    until("it is removed", || world.host(3).is_destroyed(LEFT)).await;
}

#[tokio::test]
async fn only_ordinary_groups_are_reported_as_unknown() {
    let (world, ordinary) = (World::new().await, GroupId(9));
    let (reports, reported) = std::sync::mpsc::channel();
    world.host(4).on_unknown_group(move |it| reports.send(it.group).unwrap_or_default());
    world.host(1).create(ordinary, Start::empty(voters([1])), Text::default()).await.unwrap();
    for group in [LEFT, ordinary] {
        let change = MembershipChange::AddLearner { node: NodeId(4), info: MemberInfo::default() };
        world.member(1, group).change_membership_within(change, None, PATIENCE).await.unwrap();
        world.expect(4, LEFT, b"z").await;
    }
    until("it is reported", || reported.try_recv().map(|it| assert_eq!(it, ordinary)).is_ok())
        .await;
}

#[tokio::test]
async fn shards_refuse_witnesses() {
    let world = World::new().await;
    let founders = voters(1..=3).with_witness(NodeId(3));
    let created = world.at(1).create(RIGHT, KeyRange::new(b"a", b"b"), founders).await;
    let peer = raft_core::ports::PeerAddress::new(NodeId(4), "");
    let added = world.member(1, LEFT).add_witness(peer, PATIENCE).await;
    for error in [created.unwrap_err().to_string(), added.unwrap_err().to_string()] {
        assert!(error.contains("shard cannot have a witness"), "{error}");
    }
}
