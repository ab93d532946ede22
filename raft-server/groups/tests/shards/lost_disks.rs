//! Hosts whose disks are replaced, whatever their clocks say.

use raft_core::{GroupId, MembershipChange, NodeId};
use raft_server_groups::Finding;
use raft_server_groups::shards::KeyRange;
use tokio::time::sleep;

use super::site::{Clock, LONG, Site};
use super::world::{LEFT, RIGHT};
use crate::cluster::{PATIENCE, until};

async fn with_shard(hosts: u64) -> Site {
    let site = Site::new(hosts).await;
    site.found(LEFT, KeyRange::default(), &[1, 2, 3]).await;
    site
}

async fn admit(site: &Site, group: GroupId, node: u64) {
    let incarnation = site.member(node, group).await.identity().incarnation;
    site.member(2, group).await.replace_member(NodeId(node), incarnation, PATIENCE).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn empty_disk_does_not_vote_for_a_member_that_lacks_its_predecessors_write() {
    for clock in [Clock::Early, Clock::Right] {
        let mut site = with_shard(3).await;
        site.stop(&[2]).await;
        site.put(1, b"w").await;
        site.stop(&[1]).await;
        site.wipe(&[3], clock).await;
        site.start(&[2]).await;
        site.at(3).discover(LEFT);
        assert_eq!(site.has(2, b"w").await, None, "{clock:?}");
        site.start(&[1]).await;
        assert_eq!(site.has(2, b"w").await, Some(true), "{clock:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn successor_is_reported_and_admitted_and_then_votes_in_the_children_too() {
    for clock in [Clock::Early, Clock::Right] {
        let mut site = with_shard(3).await;
        site.wipe(&[3], clock).await;
        site.put(1, b"w").await;
        let waits = |it: &Finding| matches!(it, Finding::NotAdmitted(1, LEFT, _));
        until("it is reported", || site.host(3).explain().findings.iter().any(waits)).await;
        admit(&site, LEFT, 3).await;
        site.stop(&[1]).await;
        site.put(3, b"a").await;
        site.split(3, LEFT, b"m", RIGHT).await;
        assert_eq!(site.has(3, b"w").await, Some(true), "{clock:?}");
    }
}

/// The child's membership pins the parent's incarnation, which is above the host's.
#[tokio::test(start_paused = true)]
async fn member_that_has_returned_to_its_disk_votes_in_a_child() {
    let mut site = with_shard(4).await;
    site.shift(1, LEFT, 3, 4).await;
    site.shift(1, LEFT, 4, 3).await;
    site.stop(&[2, 3]).await;
    site.start(&[3]).await;
    site.put(1, b"a").await;
    site.split(1, LEFT, b"m", RIGHT).await;
}

#[tokio::test(start_paused = true)]
async fn move_ends_although_its_destination_loses_its_disk() {
    for clock in [Clock::Early, Clock::Right] {
        let mut site = with_shard(4).await;
        let (shards, member) = (site.at(1), site.member(1, LEFT).await);
        let moved =
            tokio::spawn(
                async move { shards.move_member(LEFT, NodeId(3), NodeId(4), PATIENCE).await },
            );
        let mut membership = member.membership();
        membership.wait_for(|it| it.membership.contains(NodeId(4))).await.unwrap();
        site.hub.isolate(NodeId(4));
        site.wipe(&[4], clock).await;
        site.hub.heal_all();
        moved.await.unwrap().unwrap();
        assert_eq!(site.has(4, b"").await, Some(true), "{clock:?}");
    }
}

/// Its records have the incarnation of the lost log.
#[tokio::test(start_paused = true)]
async fn engine_that_has_outlived_its_log_is_refused() {
    for clock in [Clock::Early, Clock::Right] {
        let mut site = with_shard(3).await;
        sleep(LONG).await;
        site.stop(&[3]).await;
        let former = site.replace_disk(3, clock);
        site.disks.get_mut(&3).unwrap().snapshots = former.snapshots;
        let refusal = site.try_start(3).await.unwrap_err().to_string();
        assert!(refusal.contains("shard 1 of another log"), "{clock:?}: {refusal}");
    }
}

/// The old member has lost its vote meanwhile, as when its new disk is admitted.
#[tokio::test(start_paused = true)]
async fn successor_of_a_voter_votes_although_all_members_have_restarted() {
    let mut site = with_shard(4).await;
    site.stop(&[4]).await;
    site.at(1).move_member(LEFT, NodeId(3), NodeId(4), LONG).await.unwrap_err();
    let demotion = MembershipChange::Demote { node: NodeId(3) };
    site.member(1, LEFT).await.change_membership_within(demotion, None, LONG).await.unwrap();
    sleep(LONG).await;
    site.stop(&[1, 2, 3]).await;
    site.start(&[1, 2, 3, 4]).await;
    let shard = || site.at(1).find(b"").unwrap();
    until("the move ends", || shard().activity().is_none()).await;
    assert!(shard().is_voter(NodeId(4)));
}
