//! A removal needs proof.

use std::time::Duration;

use raft_core::{LogIndex, MemberInfo, MembershipChange, NodeId, RoleKind};
use raft_server_node::{ChangeMembershipError, Exclusion};
use tokio::time::sleep;

use super::site::{LONG, Site};

const fn remove(node: u64) -> MembershipChange {
    MembershipChange::Remove { node: NodeId(node) }
}

async fn three() -> Site {
    let mut site = Site::default();
    site.found(&[1, 2, 3], &[1, 2, 3]).await;
    site.write(1, "a").await;
    sleep(LONG).await;
    site
}

#[tokio::test(start_paused = true)]
async fn refusal_of_a_lagging_peer_is_no_removal() {
    let mut site = three().await;
    site.part(&[3]);
    site.start(4, |node| node).await;
    site.add(1, 4).await;
    site.hub.heal(NodeId(3), NodeId(4));
    site.stop(&[1, 2]).await;
    let mut history = site.nodes[&4].history();
    assert!(tokio::time::timeout(LONG, history.wait_for(|it| it.removal.is_some())).await.is_err());
    assert_eq!(site.nodes[&4].exclusion(), None);
}

/// The earlier installation has removed this id at a later index than the new one ever names it.
#[tokio::test(start_paused = true)]
async fn founder_takes_no_proof_from_an_earlier_installation() {
    let mut site = three().await;
    site.change(1, remove(3)).await;
    site.wipe(&[3]).await;
    sleep(LONG).await;
    site.found(&[3], &[1, 2, 3]).await;
    sleep(LONG).await;
    assert_eq!(site.history(3).removal, None);
}

/// The hosts of its own membership have all left.
#[tokio::test(start_paused = true)]
async fn member_that_was_removed_while_down_learns_of_it_from_a_listed_host_and_stops_campaigning()
{
    let mut site = three().await;
    site.stop(&[3]).await;
    let removed_in = site.change(1, remove(3)).await;
    site.start(4, |node| node).await;
    site.add(1, 4).await;
    for id in [1, 2] {
        site.change(4, remove(id)).await;
    }
    site.stop(&[1, 2]).await;
    sleep(LONG).await;
    let three = site.start(3, |node| node).await;
    assert!(site.until(3, |it| it.removal.is_some()).await.removal.unwrap().version >= removed_in);
    assert_eq!(three.exclusion(), Some(Exclusion::NotAMember { node: NodeId(3) }));
    sleep(LONG).await;
    three.campaign().await;
    assert_eq!(three.leadership().role, RoleKind::Follower);

    site.add(4, 3).await;
    assert_eq!((site.count(3).await, site.history(3).removal), ("1".to_owned(), None));
}

/// The node is named, removed and added again, and a peer has only the removal.
#[tokio::test(start_paused = true)]
async fn peer_that_lags_at_an_earlier_removal_proves_none() {
    let mut site = three().await;
    site.start(4, |node| node).await;
    let add = || MembershipChange::AddLearner { node: NodeId(4), info: MemberInfo::default() };
    site.change(1, add()).await;
    site.change(1, remove(4)).await;
    site.until(4, |it| it.removal.is_some()).await;
    sleep(LONG).await;
    site.part(&[3]);
    site.change(1, add()).await;
    site.until(4, |it| it.removal.is_none()).await;
    site.count(4).await;
    site.stop(&[1, 2, 4]).await;
    site.hub.heal_all();
    let mut history = site.start(4, |node| node).await.history();
    assert!(tokio::time::timeout(LONG, history.wait_for(|it| it.removal.is_some())).await.is_err());
}

/// Node 1 leads, and has removed node 4.
async fn removed_while_down() -> Site {
    let mut site = three().await;
    site.start(4, |node| node).await;
    site.add(1, 4).await;
    site.stop(&[4]).await;
    site.change(1, remove(4)).await;
    site.nodes[&1].transfer_leadership_within(Some(NodeId(1)), LONG).await.expect("it may lead");
    sleep(LONG).await;
    site
}

/// Node 4 gets the introduction of the leader, and none of its entries.
async fn announce_addition(site: &mut Site) -> Result<LogIndex, ChangeMembershipError> {
    site.hub.cut_one_way(NodeId(4), NodeId(1));
    site.hub.cut(NodeId(4), NodeId(2));
    site.start(4, |node| node).await;
    let add = MembershipChange::AddLearner { node: NodeId(4), info: MemberInfo::default() };
    site.nodes[&1].change_membership_within(add, None, LONG).await
}

#[tokio::test(start_paused = true)]
async fn addition_that_was_announced_and_lost_does_not_hide_a_removal() {
    let mut site = removed_while_down().await;
    site.part(&[1, 4]);
    announce_addition(&mut site).await.unwrap_err();
    site.stop(&[1]).await;
    site.write(2, "b").await;
    site.hub.heal_all();
    site.until(4, |it| it.removal.is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn lost_addition_does_not_hide_a_removal_if_another_membership_has_its_index() {
    let mut site = removed_while_down().await;
    site.part(&[1, 4]);
    // The first entry of the next leader takes the place of this one.
    site.nodes[&1].propose_within("a".into(), Duration::from_millis(1)).await.unwrap_err();
    announce_addition(&mut site).await.unwrap_err();
    let announced = site.nodes[&1].status().await.raft.membership_version;
    site.stop(&[1]).await;
    assert_eq!(site.change(2, remove(1)).await, announced);
    site.hub.heal_all();
    site.until(4, |it| it.removal.is_some()).await;
}

/// The same announcement, but its entry is committed, and the only peer in reach lags.
#[tokio::test(start_paused = true)]
async fn peer_that_lags_before_an_announced_addition_proves_no_removal() {
    let mut site = removed_while_down().await;
    site.part(&[3]);
    announce_addition(&mut site).await.unwrap();
    site.part(&[4]);
    site.hub.heal(NodeId(3), NodeId(4));
    sleep(10 * LONG).await;
    assert_eq!(site.history(4).removal, None);
}

/// The log names the id without an incarnation and removes it, long before it adds this node.
#[tokio::test(start_paused = true)]
async fn node_that_replays_an_earlier_removal_of_its_id_is_not_removed() {
    let mut site = three().await;
    let add = || MembershipChange::AddLearner { node: NodeId(4), info: MemberInfo::default() };
    site.change(1, add()).await;
    site.change(1, remove(4)).await;
    // So that the replay takes several appends.
    for _ in 0..8 {
        site.write(1, &"x".repeat(900_000)).await;
    }
    sleep(LONG).await;
    let mut history = site.start(4, |node| node).await.history();
    tokio::select! {
        biased;
        _ = history.wait_for(|it| it.removal.is_some()) => panic!("it takes the old removal for its own"),
        count = async { site.change(1, add()).await; site.count(4).await } => assert_eq!(count, "9"),
    }
}
