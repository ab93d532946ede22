//! Followers that receive a snapshot while the log grows.

use std::sync::Arc;

use raft_core::LogIndex;

use super::cluster::{Cluster, Member, Setup, within};
use super::disk::Disk;

/// A cluster whose log may take a few entries after a snapshot. Its third member receives one, which is
/// held up while more is appended, and applied at the leader.
async fn with_log_that_outgrows_its_budget(measures_disk: bool) -> (Cluster, Member) {
    let mut setup = Setup { measures_disk, ..Setup::default() }.nothing_kept();
    if let Some(policy) = &mut setup.compaction {
        policy.snapshot_bytes_max = 1 << 10;
    }
    let mut cluster = Cluster::with_leader(setup).await;
    let away = cluster.members.pop().expect("three members");
    within(away.handle.shutdown()).await;
    let leader = cluster.leader();
    propose(leader, 10).await;
    within(leader.handle.compact()).await.expect("the log is compacted");

    let disk: Arc<Disk> = away.disk;
    disk.receptions.hold();
    let returned = cluster.start_member(3, Arc::default(), Arc::clone(&disk)).await;
    let returned = returned.expect("it starts");
    within(disk.receptions.is_holding()).await;
    propose(leader, 100).await;
    within(leader.handle.compact()).await.expect("the log is compacted as far as it may be");
    (cluster, returned)
}

async fn propose(leader: &Member, count: usize) {
    for number in 0..count {
        leader.propose(&format!("{number:0>100}")).await.expect("applied");
    }
}

/// Waits until a member has the state of the leader. Returns how many snapshots it received.
async fn snapshots_until_equal(member: &Member, leader: &Member) -> u64 {
    let last = leader.handle.status().await.raft.last_log.index;
    within(member.machine.has_flushed(last)).await;
    assert_eq!(member.machine.commands(), leader.machine.commands());
    member.handle.status().await.counters.snapshots_received
}

/// Under load a member with a large state could otherwise never be replaced: each snapshot would be
/// outdated when it arrives.
#[tokio::test]
async fn log_is_kept_while_a_follower_receives_a_snapshot_if_the_disk_has_space() {
    let (cluster, returned) = with_log_that_outgrows_its_budget(true).await;
    let leader = cluster.leader();
    let first_index = leader.handle.status().await.raft.first_index;
    returned.disk.receptions.release();
    assert!(first_index < LogIndex(50), "{first_index}");
    assert_eq!(snapshots_until_equal(&returned, leader).await, 1);
}

/// The follower would store and restore a state that the leader's log does not continue.
#[tokio::test]
async fn transfer_ends_when_the_log_is_compacted_past_its_snapshot() {
    let (cluster, returned) = with_log_that_outgrows_its_budget(false).await;
    let leader = cluster.leader();
    let first_index = leader.handle.status().await.raft.first_index;
    returned.disk.receptions.release();
    assert!(first_index > LogIndex(100), "{first_index}");
    assert_eq!(snapshots_until_equal(&returned, leader).await, 1);
}
