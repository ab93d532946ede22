//! Members that repair themselves.

use std::time::Duration;

use raft_core::{MembershipChange, NodeId, Participation};
use raft_server_node::{
    HistoryId, NewCluster, NodeBuilder, ProblemKind, RepairObstacle, RepairState, SnapshotOptions,
};
use raft_storage::MemSnapshotStore;
use tokio::time::sleep;

use super::site::{LONG, Site, voters};

const PROBATION: Duration = Duration::from_secs(600);
/// Longer than a turn without progress.
const VERY_LONG: Duration = Duration::from_secs(60);

fn repairing(node: NodeBuilder) -> NodeBuilder {
    node.self_repair(PROBATION)
}

/// A cluster with one write.
async fn created(ids: &[u64], mut site: Site) -> Site {
    for &id in ids {
        site.start(id, |node| repairing(node).create_cluster(NewCluster::empty(voters(ids)))).await;
    }
    site.write(1, "first").await;
    site.idle().await;
    site
}

async fn lose_disks(site: &mut Site, ids: &[u64]) {
    site.wipe(ids).await;
    for &id in ids {
        site.start(id, repairing).await;
    }
}

async fn stand_in(site: &mut Site, id: u64, history: HistoryId) {
    site.wipe(&[id]).await;
    let node = repairing(site.without_machine(id))
        .stand_in(history)
        .start()
        .await
        .expect("a stand-in needs no more");
    site.nodes.insert(id, node);
}

/// The part of a node, if the committed membership at another one pins it.
fn part_of(site: &Site, id: u64, at: u64) -> Option<Participation> {
    let (members, own) = (site.nodes[&at].committed_membership(), site.nodes[&id].identity());
    let part =
        if members.is_voter(own.node) { Participation::Voter } else { Participation::Learner };
    (members.incarnation(own.node) == Some(own.incarnation)).then_some(part)
}

fn obstacle(site: &Site, id: u64) -> Option<RepairObstacle> {
    site.nodes.values().find_map(|it| it.history_now().blocked_repairs.remove(&NodeId(id)))
}

/// Stops a successor as soon as it is admitted.
async fn stop_when_admitted(site: &mut Site, id: u64) {
    site.until(id, |it| it.repair == Some(RepairState::CatchingUp)).await;
    site.stop(&[id]).await;
    site.idle().await;
    assert!(site.nodes[&1].committed_membership().learners.contains(&NodeId(id)));
}

#[tokio::test(start_paused = true)]
async fn member_with_an_empty_disk_gets_its_former_role_back() {
    for (is_plain, is_early) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut site = Site::default();
        (site.has_plain_transport, site.has_early_clocks) = (is_plain, is_early);
        let mut site = created(&[1, 2, 3, 4], site).await;
        site.change(1, MembershipChange::Demote { node: NodeId(4) }).await;
        for (id, part) in [(2, Participation::Voter), (4, Participation::Learner)] {
            lose_disks(&mut site, &[id]).await;
            sleep(VERY_LONG).await;
            assert_eq!((part_of(&site, id, 1), site.history(id).repair), (Some(part), None));
            assert_eq!(site.count(id).await, "1");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_happens_unless_the_member_and_the_leader_have_the_setting() {
    let mut site = created(&[1, 2, 3], Site::default()).await;
    site.wipe(&[3]).await;
    site.start(3, |node| node).await;
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 3, 1), None);

    site.stop(&[1, 2]).await;
    site.start(1, |node| node).await;
    site.start(2, |node| node).await;
    lose_disks(&mut site, &[3]).await;
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 3, 1), None);
    let problems = site.nodes[&3].own_problems().await;
    assert!(problems[0].kind == ProblemKind::Repairing && problems[0].kind.fails_readiness());
}

#[tokio::test(start_paused = true)]
async fn nothing_happens_with_a_majority_lost_or_for_a_removed_member() {
    let mut site = created(&[1, 2, 3, 4], Site::default()).await;
    site.change(1, MembershipChange::Remove { node: NodeId(4) }).await;
    lose_disks(&mut site, &[4]).await;
    sleep(VERY_LONG).await;
    assert!(!site.nodes[&1].committed_membership().contains(NodeId(4)));

    let history = site.history(1).id.unwrap();
    lose_disks(&mut site, &[2]).await;
    stand_in(&mut site, 3, history).await;
    sleep(VERY_LONG).await;
    assert_eq!(
        [2, 3].map(|id| site.history(id).repair),
        [2, 3].map(|_| Some(RepairState::Waiting))
    );
    assert!(!site.writes(1).await);
}

#[tokio::test(start_paused = true)]
async fn only_its_own_history_lets_damaged_data_be_set_aside() {
    let mut site = created(&[1, 2, 3], Site::default()).await;
    let history = site.history(1).id.unwrap();
    stand_in(&mut site, 3, HistoryId(history.0 ^ 1)).await;
    sleep(VERY_LONG).await;
    assert_eq!(site.history(3).repair, Some(RepairState::Blocked(RepairObstacle::OtherHistory)));
    assert_eq!(obstacle(&site, 3), Some(RepairObstacle::OtherHistory));

    stand_in(&mut site, 3, history).await;
    site.until(3, |it| it.repair == Some(RepairState::Agreed)).await;
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 3, 1), None, "a stand-in is not admitted");
    lose_disks(&mut site, &[3]).await;
    site.idle().await;
    assert_eq!((part_of(&site, 3, 1), obstacle(&site, 3)), (Some(Participation::Voter), None));
}

#[tokio::test(start_paused = true)]
async fn second_member_waits_for_its_turn_until_the_first_repair_stalls() {
    let mut site = created(&[1, 2, 3, 4, 5], Site::default()).await;
    lose_disks(&mut site, &[4]).await;
    stop_when_admitted(&mut site, 4).await;
    lose_disks(&mut site, &[5]).await;
    sleep(LONG).await;
    assert_eq!(part_of(&site, 5, 1), None);
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 5, 1), Some(Participation::Voter));
    assert_eq!(obstacle(&site, 4), Some(RepairObstacle::Stalled));

    site.start(4, repairing).await;
    site.idle().await;
    assert_eq!((part_of(&site, 4, 1), obstacle(&site, 4)), (Some(Participation::Voter), None));
}

#[tokio::test(start_paused = true)]
async fn successor_that_restores_a_snapshot_for_long_has_not_stalled() {
    let with_snapshots =
        |node| repairing(node).snapshots(SnapshotOptions::new(MemSnapshotStore::new()));
    let mut site = Site::default();
    site.keeps_nothing_for_followers = true;
    for id in 1..=3 {
        let new = NewCluster::empty(voters(&[1, 2, 3]));
        site.start(id, |node| with_snapshots(node).create_cluster(new)).await;
    }
    site.write(1, "first").await;
    site.idle().await;
    site.wipe(&[3]).await;
    for node in site.nodes.values() {
        node.compact().await.unwrap();
    }
    site.apply_time = 2 * VERY_LONG;
    site.start(3, with_snapshots).await;
    sleep(VERY_LONG).await;
    assert_eq!((part_of(&site, 3, 1), obstacle(&site, 3)), (Some(Participation::Learner), None));
}

#[tokio::test(start_paused = true)]
async fn voter_whose_successor_fails_too_gets_its_vote_back_under_another_leader() {
    let mut site = created(&[1, 2, 3], Site::default()).await;
    lose_disks(&mut site, &[3]).await;
    stop_when_admitted(&mut site, 3).await;
    site.stop(&[1, 2]).await;
    site.disks.remove(&3);
    for id in [1, 2, 3] {
        site.start(id, repairing).await;
    }
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 3, 1), Some(Participation::Voter));
}

#[tokio::test(start_paused = true)]
async fn disk_that_keeps_failing_is_repaired_three_times_unless_a_successor_lasts() {
    let mut site = created(&[1, 2, 3], Site::default()).await;
    for lasts in [LONG, LONG, PROBATION + LONG * 2, LONG, LONG, LONG] {
        lose_disks(&mut site, &[3]).await;
        sleep(lasts).await;
        assert_eq!(part_of(&site, 3, 1), Some(Participation::Voter));
    }
    lose_disks(&mut site, &[3]).await;
    sleep(PROBATION * 2).await;
    assert_eq!(
        (part_of(&site, 3, 1), obstacle(&site, 3)),
        (None, Some(RepairObstacle::KeepsFailing))
    );
    assert_eq!(site.history(3).repair, Some(RepairState::Blocked(RepairObstacle::KeepsFailing)));

    let incarnation = site.nodes[&3].identity().incarnation;
    site.nodes[&1].replace_member(NodeId(3), incarnation, LONG).await.unwrap();
    lose_disks(&mut site, &[3]).await;
    site.idle().await;
    assert_eq!(part_of(&site, 3, 1), Some(Participation::Voter), "an operator has ended the count");
}

/// Otherwise the two would replace each other whenever one is down.
#[tokio::test(start_paused = true)]
async fn predecessor_that_returns_with_its_data_does_not_ask() {
    let mut site = created(&[1, 2, 3], Site::default()).await;
    let first = site.disks[&3].clone();
    lose_disks(&mut site, &[3]).await;
    site.idle().await;
    site.stop(&[3]).await;
    site.disks.insert(3, first);
    site.start(3, repairing).await;
    sleep(VERY_LONG).await;
    assert_eq!(part_of(&site, 3, 1), None);
}
