//! What a move keeps: the number of voters, the roles, the quorum and a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{Body, Membership, MembershipChange, NodeId, Payload, Priority};
use raft_server_groups::shards::{KeyRange, MemoryEngine, ShardError, Shards};
use raft_server_groups::{GroupHost, GroupHostBuilder, HostLimits};
use raft_server_node::typed::encode;
use raft_transport_mem::Hub;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, interval};

use super::world::{LEFT, Words, World};
use crate::cluster::{PATIENCE, builder, until, voters};
use crate::machine::{CLIENTS, SLOW};

/// Each membership that is sent, with its sender.
type Sent = Arc<Mutex<Vec<(NodeId, Membership)>>>;

/// Host 1 leads.
async fn world() -> World {
    let world = World::new().await;
    world.member(1, LEFT).transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    world
}

fn record_memberships(world: &World) -> Sent {
    let sent = Sent::default();
    let recorded = Arc::clone(&sent);
    world.drop_messages(move |message| {
        let Body::AppendEntries(append) = message.body() else { return false };
        for entry in append.entries().iter() {
            if let Payload::Membership(it) = &entry.payload {
                recorded.lock().unwrap().push((message.from, Membership::clone(it)));
            }
        }
        false
    });
    sent
}

async fn change(world: &World, change: MembershipChange) {
    world.member(2, LEFT).change_membership_within(change, None, PATIENCE).await.unwrap();
}

async fn shift(world: &World, from: u64, to: u64) -> Result<(), ShardError> {
    world.at(2).move_member(LEFT, NodeId(from), NodeId(to), PATIENCE).await
}

/// A move from host 3 to host 4, whose learner gets nothing yet.
async fn held_move(world: &World) -> JoinHandle<Result<(), ShardError>> {
    world.drop_messages(|message| message.from == NodeId(4));
    let shards = world.at(2);
    let moved =
        tokio::spawn(async move { shards.move_member(LEFT, NodeId(3), NodeId(4), PATIENCE).await });
    until("it has a learner", || world.member(1, LEFT).committed_membership().contains(NodeId(4)))
        .await;
    moved
}

/// A sleeping member looks for its leader in each cycle, which a last timer or a message of a new member causes.
async fn until_quiet(hosts: &[GroupHost]) {
    let began = Instant::now();
    let sleeps = |host: &GroupHost| host.status().asleep == host.status().groups;
    let is_late = || began.elapsed() > Duration::from_secs(5);
    until("all sleep", || is_late() && hosts.iter().all(sleeps)).await;
}

fn assert_members(world: &World, voters: &[u64], learners: &[u64]) {
    let ids = |of: &[u64]| BTreeSet::from_iter(of.iter().copied().map(NodeId));
    let membership = world.member(2, LEFT).committed_membership();
    assert_eq!((&membership.voters, &membership.learners), (&ids(voters), &ids(learners)));
}

/// With four voters, the loss of the old and the new host would stop the shard.
#[tokio::test]
async fn move_exchanges_the_voters_in_one_change_and_passes_the_priority_on() {
    let world = world().await;
    change(&world, MembershipChange::SetPriority { node: NodeId(3), priority: Priority(7) }).await;
    let sent = record_memberships(&world);
    shift(&world, 3, 4).await.unwrap();
    assert_members(&world, &[1, 2, 4], &[]);
    assert!(sent.lock().unwrap().iter().all(|(_, it)| it.voters.len() == 3));
    assert_eq!(world.member(2, LEFT).committed_membership().priority(NodeId(4)), Priority(7));
}

#[tokio::test]
async fn second_of_two_moves_to_one_host_is_refused() {
    let world = world().await;
    let outcomes = tokio::join!(shift(&world, 1, 4), shift(&world, 3, 4));
    let ((Ok(()), Err(refusal)) | (Err(refusal), Ok(()))) = &outcomes else {
        panic!("{outcomes:?}")
    };
    assert!(refusal.to_string().contains("has a member on host 4 already"), "{refusal}");
    assert_eq!(world.member(2, LEFT).committed_membership().voters.len(), 3);
}

#[tokio::test]
async fn slow_caller_learns_of_its_success_after_another_member_has_moved_to_the_old_host() {
    let world = world().await;
    world.drop_messages(|message| message.from == NodeId(4));
    let mut slow = std::pin::pin!(shift(&world, 3, 4));
    let has_learner = || world.member(1, LEFT).committed_membership().contains(NodeId(4));
    tokio::select! {
        outcome = &mut slow => panic!("{outcome:?}"),
        () = until("it has a learner", has_learner) => world.drop_messages(|_| false),
    }
    shift(&world, 3, 4).await.unwrap();
    shift(&world, 1, 3).await.unwrap();
    slow.await.unwrap();
}

#[tokio::test]
async fn move_of_a_learner_gives_a_learner_and_can_be_repeated() {
    let world = world().await;
    change(&world, MembershipChange::Demote { node: NodeId(3) }).await;
    assert!(matches!(shift(&world, 3, 1).await, Err(ShardError::Invalid(_))));
    for _ in 0..2 {
        shift(&world, 3, 4).await.unwrap();
        assert_members(&world, &[1, 2], &[4]);
    }
}

#[tokio::test]
async fn leader_transfers_its_leadership_before_it_is_moved() {
    let world = world().await;
    change(&world, MembershipChange::SetPriority { node: NodeId(1), priority: Priority(200) })
        .await;
    let sent = record_memberships(&world);
    shift(&world, 1, 4).await.unwrap();
    assert_members(&world, &[2, 3, 4], &[]);
    let removes_itself = |(leader, it): &(NodeId, Membership)| !it.voters.contains(leader);
    assert!(!sent.lock().unwrap().iter().any(removes_itself));
}

/// Release 0.1.3 promotes the destination first.
#[tokio::test]
async fn move_that_has_four_voters_completes_after_a_restart() {
    let mut world = world().await;
    held_move(&world).await.abort();
    let (voters, learners) = (voters(1..=4).voters, BTreeSet::new());
    change(&world, MembershipChange::Set { voters, learners, nodes: BTreeMap::new() }).await;
    for node in 1..=4 {
        world.restart(node).await;
    }
    world.drop_messages(|_| false);
    shift(&world, 3, 4).await.unwrap();
    assert_members(&world, &[1, 2, 4], &[]);
}

#[tokio::test]
async fn destination_gets_the_vote_of_a_member_that_is_removed_meanwhile() {
    let world = world().await;
    let moved = held_move(&world).await;
    change(&world, MembershipChange::Remove { node: NodeId(3) }).await;
    world.drop_messages(|_| false);
    moved.await.unwrap().unwrap();
    assert_members(&world, &[1, 2, 4], &[]);
}

#[tokio::test]
async fn shard_moves_while_each_command_waits_for_longer_than_an_election_timeout() {
    let (world, mut clients) = (world().await, JoinSet::new());
    // Clients that begin together leave moments in which no command waits.
    let mut arrivals = interval(Duration::from_millis(3));
    for _ in 0..CLIENTS {
        arrivals.tick().await;
        let (shards, command) = (world.at(1), encode(&SLOW).unwrap());
        clients.spawn(async move {
            loop {
                let _ = shards.propose(LEFT, KeyRange::single(SLOW), &command, PATIENCE).await;
            }
        });
    }
    shift(&world, 3, 4).await.unwrap();
    assert_members(&world, &[1, 2, 4], &[]);
}

/// Host 1 leads it.
async fn quiet_shard_on_three_of_four(
    configure: impl Fn(GroupHostBuilder) -> GroupHostBuilder,
) -> (Hub, Vec<GroupHost>, Vec<Shards>) {
    let (hub, mut hosts, mut shards) = (Hub::new(), Vec::new(), Vec::new());
    for node in 1..=4 {
        let host = configure(builder(&hub, node)).start().await.unwrap();
        shards.push(Shards::open(&host, MemoryEngine::<Words>::new(&host)).await.unwrap());
        hosts.push(host);
    }
    for founder in &shards[..3] {
        founder.create(LEFT, KeyRange::default(), voters(1..=3)).await.unwrap();
    }
    let first = hosts[0].group(LEFT).unwrap();
    first.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
    until_quiet(&hosts[..3]).await;
    (hub, hosts, shards)
}

#[tokio::test]
async fn move_begins_although_every_read_times_out() {
    let mut limits = HostLimits::default();
    limits.response_time_max = Some(Duration::from_millis(200));
    let (_, hosts, shards) = quiet_shard_on_three_of_four(|it| it.limits(limits)).await;
    let burst = (0..CLIENTS).map(|_| {
        let (shards, command) = (shards[0].clone(), encode(&SLOW).unwrap());
        async move { drop(shards.propose(LEFT, KeyRange::single(SLOW), &command, PATIENCE).await) }
    });
    burst.collect::<JoinSet<()>>().join_all().await;
    // The call may time out, but the hosts finish what it has begun.
    drop(shards[0].move_member(LEFT, NodeId(3), NodeId(4), Duration::from_millis(500)).await);
    until("it has moved", || hosts[2].is_destroyed(LEFT)).await;
}

/// Host 2 still reaches the leader, so the member on host 3 holds no election. These hosts do not measure their disks, which
/// would give a sleeping member cycles in which it looks for its leader.
#[tokio::test]
async fn sleeping_member_that_cannot_reach_its_leader_learns_of_its_removal() {
    let (hub, hosts, shards) = quiet_shard_on_three_of_four(|it| it.spread_leaders(false)).await;
    let first = hosts[0].group(LEFT).unwrap();
    hub.isolate(NodeId(3));
    shards[0].move_member(LEFT, NodeId(3), NodeId(4), PATIENCE).await.unwrap();
    first.remove_member(NodeId(2), PATIENCE).await.unwrap();
    until("no former peer is left to tell it", || hosts[1].is_destroyed(LEFT)).await;
    until_quiet(&hosts[3..]).await;
    [2, 4].into_iter().for_each(|node| hub.heal(NodeId(3), NodeId(node)));
    until("it is removed", || hosts[2].is_destroyed(LEFT)).await;
}
