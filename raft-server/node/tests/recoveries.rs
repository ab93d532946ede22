//! After a recovery from a survivor, one history serves.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use raft_core::MembershipChange::Remove;
use raft_core::NodeId;
use raft_server_node::{
    CapturedState, HistoryId, NewCluster, NodeBuilder, SnapshotOptions, StartError, StopReason,
    Survivor,
};
use raft_storage::MemSnapshotStore;

use super::cluster::WAIT_MAX;
use super::machine::Machine;
use super::site::{Site, voters};
use super::threaded::within;

const ALL: &[u64] = &[1, 2, 3];

/// Three stopped members with one write, and their history.
async fn stopped_cluster(has_plain_transport: bool) -> (Site, HistoryId) {
    let mut site = Site::default();
    site.has_plain_transport = has_plain_transport;
    site.found(ALL, ALL).await;
    site.write(1, "before").await;
    site.idle().await;
    let history = site.history(1).id.unwrap();
    site.stop(ALL).await;
    (site, history)
}

/// The state of node 1, by way of a file.
fn salvaged(site: &Site) -> CapturedState {
    let survivor = Survivor::new(site.disks[&1].1.restarted()).unwrap();
    through_a_file(survivor.salvage(Machine::default(), Machine::default()).unwrap())
}

fn through_a_file(state: CapturedState) -> CapturedState {
    let directory = tempfile::tempdir().unwrap();
    state.save(directory.path().join("backup")).unwrap();
    CapturedState::open(directory.path().join("backup")).unwrap()
}

/// Node 1 begins alone with this state.
async fn restore(site: &mut Site, state: CapturedState) {
    site.disks.remove(&1);
    let create = |node: NodeBuilder| {
        node.snapshots(SnapshotOptions::new(MemSnapshotStore::new()))
            .create_cluster(NewCluster::from_backup(voters(&[1]), state))
    };
    site.start(1, create).await;
    site.write(1, "restored").await;
}

async fn start(site: &mut Site, ids: &[u64]) {
    for &id in ids {
        site.start(id, |node| node).await;
    }
}

async fn assert_left_behind(site: &Site, id: u64, history: HistoryId) {
    let reason = within(site.nodes[&id].stopped()).await;
    let StopReason::LeftBehind(left) = reason else { panic!("{reason}") };
    assert_eq!((left.history, left.peer), (history, NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn old_majority_stops_until_its_logs_are_marked_as_fixed() {
    for is_plain in [false, true] {
        let (mut site, history) = stopped_cluster(is_plain).await;
        let state = salvaged(&site);
        restore(&mut site, state).await;
        assert_eq!(site.history(1).replaces, [history]);
        start(&mut site, &[2, 3]).await;
        for id in [2, 3] {
            assert_left_behind(&site, id, history).await;
        }
        assert_eq!(site.count(1).await, "2");

        site.stop(ALL).await;
        for id in [2, 3] {
            let refused = site.builder(id).confirm_history(history).start().await;
            assert!(matches!(refused, Err(StartError::LeftBehind(_))), "{refused:?}");
            site.disks.get_mut(&id).unwrap().1.mark_fixed().unwrap();
        }
        start(&mut site, &[2, 3]).await;
        assert_eq!(site.count(2).await, "1", "they have kept their data");
    }
}

/// A backup is also restored to try it out.
#[tokio::test(start_paused = true)]
async fn restore_of_an_ordinary_backup_stops_nobody() {
    let (mut site, _) = stopped_cluster(false).await;
    start(&mut site, ALL).await;
    let backup = through_a_file(site.nodes[&1].backup(WAIT_MAX).await.unwrap());
    site.stop(&[1]).await;
    restore(&mut site, backup).await;
    site.until(2, |it| !it.others.is_empty()).await;
    site.idle().await;
    assert!(site.writes(2).await);
}

#[tokio::test(start_paused = true)]
async fn recovery_of_a_removed_member_stops_nobody() {
    let (mut site, _) = stopped_cluster(true).await;
    let state = salvaged(&site);
    start(&mut site, &[2, 3]).await;
    site.change(2, Remove { node: NodeId(1) }).await;
    site.idle().await;
    restore(&mut site, state).await;
    site.stop(&[2, 3]).await;
    start(&mut site, &[2]).await;
    site.idle().await;
    start(&mut site, &[3]).await;
    assert!(site.writes(2).await);
}
