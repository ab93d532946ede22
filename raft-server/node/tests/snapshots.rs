//! Compaction, and snapshots from one node to another.

use std::sync::Arc;

use raft_core::ports::SnapshotStore;
use raft_core::{
    ApplyFailurePolicy, Event, LogId, LogIndex, MemberInfo, Membership, MembershipChange, NodeId,
    ReadConsistency, SendOutcome, SnapshotStage, Term,
};
use raft_server_node::{
    EventStream, NodeStatus, ProposeError, ReadError, SnapshotRequestError, StartError, StopReason,
    StreamedEvent,
};
use raft_storage::MemSnapshotStore;

use super::cluster::{Cluster, LINEARIZABLE, LOCAL, Member, Setup, bytes, of_any_age, within};
use super::disk::Disk;
use super::machine::Machine;

/// A cluster whose third member has stopped and lacks entries that the leader has compacted.
pub(crate) async fn with_member_that_needs_a_snapshot() -> (Cluster, Arc<Disk>) {
    let mut cluster = Cluster::with_leader(Setup::default().nothing_kept()).await;
    let away = cluster.members.pop().expect("three members");
    within(away.handle.shutdown()).await;
    let leader = cluster.leader();
    propose(leader, 20).await;
    let first = within(leader.handle.compact()).await.expect("the log is compacted");
    assert!(first > LogIndex(20), "{first}");
    leader.propose("after the snapshot").await.expect("applied");
    (cluster, away.disk)
}

async fn propose(leader: &Member, count: usize) {
    for number in 0..count {
        leader.propose(&number.to_string()).await.expect("applied");
    }
}

/// Waits until a member has the same state as the leader.
pub(crate) async fn converges(member: &Member, leader: &Member) {
    let last = leader.handle.status().await.raft.last_log.index;
    within(member.machine.has_flushed(last)).await;
    assert_eq!(member.machine.commands(), leader.machine.commands());
}

/// The log would grow forever if such a member had to get its entries.
#[tokio::test]
async fn member_that_was_away_gets_a_snapshot_and_the_entries_after_it() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let returned = cluster.start_member(3, Arc::default(), disk).await.expect("it starts");
    converges(&returned, cluster.leader()).await;
    let counters = returned.handle.status().await.counters;
    assert_eq!((counters.snapshots_received, counters.snapshots_restored), (1, 1));
    cluster.leader().propose("later").await.expect("applied");
    converges(&returned, cluster.leader()).await;
}

/// The first failure is over with the restore. What follows the second one waits for its retry.
#[tokio::test]
async fn failures_before_and_after_a_restore_are_independent() {
    let setup = Setup { apply_failure: ApplyFailurePolicy::Retry, ..Setup::default() };
    let mut cluster = Cluster::with_leader(setup.nothing_kept()).await;
    cluster.leader().propose("first").await.expect("applied");
    cluster.leader().propose("next").await.expect("applied");
    let away = cluster.members.pop().expect("three members");
    converges(&away, cluster.leader()).await;
    within(away.handle.shutdown()).await;
    let leader = cluster.leader();
    propose(leader, 20).await;
    within(leader.handle.compact()).await.expect("the log is compacted");
    leader.propose("second").await.expect("applied");

    // The snapshot and the second command wait behind the first one, at which the state machine fails.
    let machine = Arc::new(Machine::default());
    machine.hold_at("first");
    machine.fail_at("first");
    let returned = cluster.start_member(3, machine, away.disk).await.expect("it starts");
    let has_all = async || {
        let last = leader.handle.status().await.raft.last_log.index;
        let is_dispatched = |raft: &raft_core::Status| raft.commit_index.min(raft.persisted_index);
        returned.status_with(|status| is_dispatched(&status.raft) == last).await;
    };
    has_all().await;
    returned.machine.hold_at("second");
    within(returned.machine.is_holding()).await;
    leader.propose("last").await.expect("applied");
    has_all().await;
    returned.machine.fail_at("second");
    returned.machine.release();
    returned.status_with(|status| status.counters.apply_failures >= 2).await;
    returned.machine.repair();
    converges(&returned, leader).await;
}

/// The log no longer holds what the snapshot covers, so the node must not continue without it.
#[tokio::test]
async fn failed_restore_stops_the_node_and_a_restart_restores_again() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let machine = Arc::<Machine>::default();
    machine.fail_to_restore();
    let start = || cluster.start_member(3, Arc::clone(&machine), Arc::clone(&disk));
    let stopped = within(start().await.expect("it starts").handle.stopped()).await;
    assert!(matches!(stopped, StopReason::Restore { .. }), "{stopped}");

    let refused = within(start()).await.map(drop);
    let Err(error @ StartError::Restore { .. }) = refused else { panic!("{refused:?}") };
    assert!(error.to_string().contains("injected restore failure"), "{error}");
    machine.repair();
    let returned = within(start()).await.expect("it starts");
    converges(&returned, cluster.leader()).await;
}

/// The state machine of the test is in memory: only the snapshot holds the compacted commands.
#[tokio::test]
async fn restart_after_a_compaction_begins_with_the_snapshot() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    within(member.handle.compact()).await.expect("the log is compacted");
    member.propose("after the snapshot").await.expect("applied");
    let commands = member.machine.commands();
    within(member.handle.shutdown()).await;

    let disk = Arc::clone(&member.disk);
    let restarted = cluster.start_member(1, Arc::default(), disk).await.expect("it starts");
    assert!(restarted.handle.status().await.raft.first_index > LogIndex(5));
    restarted.handle.campaign().await;
    let status = restarted.status_with(|status| status.raft.applied_index > LogIndex(7)).await;
    assert_eq!(status.counters.snapshots_restored, 1);
    assert_eq!(restarted.machine.commands(), commands);
}

/// Without the snapshot the compacted commands are lost.
#[tokio::test]
async fn log_without_its_snapshot_is_refused() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    within(member.handle.compact()).await.expect("the log is compacted");
    within(member.handle.shutdown()).await;
    let disk = Arc::new(member.disk.without_snapshots());
    let refused = cluster.start_member(1, Arc::default(), disk).await.map(drop);
    let Err(error @ StartError::Diverged { .. }) = refused else { panic!("{refused:?}") };
    assert!(error.to_string().contains("replace the member"), "{error}");
}

/// Its log was not reset, so the snapshot was received and never installed.
#[tokio::test]
async fn snapshot_that_the_log_does_not_continue_is_removed_at_the_start() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    within(member.handle.shutdown()).await;
    let store = &member.disk.snapshots;
    write_snapshot(store, LogId::new(Term(1), LogIndex(3)));
    write_snapshot(store, LogId::new(Term(9), LogIndex(4)));
    write_snapshot(store, LogId::new(Term(9), LogIndex(900)));
    let disk = Arc::clone(&member.disk);
    let restarted = cluster.start_member(1, Arc::default(), disk).await.expect("it starts");
    let held = restarted.handle.status().await.snapshots;
    let held: Vec<_> = held.iter().map(|snapshot| snapshot.last).collect();
    assert_eq!(held, [LogId::new(Term(1), LogIndex(3))]);
}

fn write_snapshot(store: &MemSnapshotStore, last: LogId) {
    let membership = (LogIndex::ZERO, Membership::of_voters([NodeId(1)]));
    let mut writer = store.create(last, membership).expect("no other writer");
    writer.write(b"0\n").expect("a store in memory");
    writer.finish().expect("a store in memory");
}

/// A state machine in memory never reports its state as durable.
#[tokio::test]
async fn state_machine_in_memory_is_captured_when_the_log_has_grown() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 1_005).await;
    let is_compacted = |status: &NodeStatus| status.raft.first_index > LogIndex(1_000);
    let status = member.status_with(is_compacted).await;
    assert_eq!(status.counters.snapshots_taken, 1);
    assert_eq!(status.snapshots.len(), 1);
    propose(member, 1_005).await;
    let status = member.status_with(|status| status.counters.snapshots_taken == 2).await;
    assert_eq!(status.snapshots.len(), 1, "the older snapshot is removed");
}

/// Whether the last attempt to send a snapshot to this follower has failed.
fn transfer_has_failed(leader: &NodeStatus, follower: NodeId) -> bool {
    let progress = leader.raft.progress.get(&follower).and_then(|progress| progress.snapshot);
    progress.is_some_and(|progress| progress.stage == SnapshotStage::Failed)
}

/// Waits until an attempt to send a snapshot fails.
async fn next_transfer_failure(events: &mut EventStream) {
    loop {
        let event = events.next().await.expect("the leader runs");
        if let StreamedEvent::Event(Event::SnapshotSent { outcome: SendOutcome::Failed, .. }) =
            event
        {
            return;
        }
    }
}

/// The transport verifies each chunk, and the store the whole.
#[tokio::test]
async fn snapshot_that_was_altered_on_the_way_is_not_installed() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let leader = cluster.leader();
    cluster.hub.corrupt_snapshots(leader.id, NodeId(3));
    let mut events = leader.handle.events();
    let returned = cluster.start_member(3, Arc::default(), disk).await.expect("it starts");
    // The first attempt may be made before the nodes are connected.
    for _ in 0..2 {
        within(next_transfer_failure(&mut events)).await;
    }
    assert_eq!(returned.handle.status().await.counters.snapshots_received, 0);
    assert_eq!(returned.machine.commands(), [""; 0]);
}

/// Its log would begin after a snapshot that only another release can restore: it could not start again.
#[tokio::test]
async fn member_that_cannot_restore_a_snapshot_keeps_its_log() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let leader = cluster.leader();
    let mut events = leader.handle.events();
    let machine = Arc::<Machine>::default();
    machine.refuse_states();
    let older = cluster.start_member(3, machine, Arc::clone(&disk)).await.expect("it starts");
    // The first attempt may be made before the nodes are connected.
    for _ in 0..2 {
        within(next_transfer_failure(&mut events)).await;
    }
    let status = older.handle.status().await;
    assert_eq!((status.raft.first_index, status.snapshots.len()), (LogIndex(1), 0));
    within(older.handle.shutdown()).await;
    let upgraded = cluster.start_member(3, Arc::default(), disk).await.expect("it starts");
    converges(&upgraded, leader).await;
}

/// The log stays as it is, and the caller learns why.
#[tokio::test]
async fn snapshot_is_taken_only_if_there_is_space_for_it() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    member.disk.fill(true);
    let refused = within(member.handle.compact()).await;
    let Err(SnapshotRequestError::Failed(reason)) = refused else { panic!("{refused:?}") };
    assert!(reason.contains("free some space"), "{reason}");
    let status = member.handle.status().await;
    assert_eq!((status.raft.first_index, status.snapshots.len()), (LogIndex(1), 0));
    assert_eq!(status.counters.snapshots_failed, 1);
    member.disk.fill(false);
    within(member.handle.compact()).await.expect("the log is compacted");
    assert!(member.handle.status().await.raft.first_index > LogIndex(5));
}

/// A follower without space keeps its state, and gets the snapshot once there is space.
#[tokio::test]
async fn snapshot_is_received_only_if_there_is_space_for_it() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    disk.fill(true);
    let returned = cluster.start_member(3, Arc::default(), Arc::clone(&disk)).await;
    let returned = returned.expect("it starts");
    cluster.leader().status_with(|status| transfer_has_failed(status, returned.id)).await;
    assert_eq!(returned.handle.status().await.counters.snapshots_received, 0);
    assert!(disk.snapshots.list().is_empty(), "{:?}", disk.snapshots.list());
    assert_eq!(returned.machine.commands(), [""; 0]);
    disk.fill(false);
    converges(&returned, cluster.leader()).await;
}

/// For a backup.
#[tokio::test]
async fn caller_gets_the_state_after_the_last_applied_entry() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let member = cluster.leader();
    propose(member, 3).await;
    let mut captured = within(member.handle.capture()).await.expect("captured");
    member.propose("later").await.expect("applied");
    assert_eq!(captured.last.index, member.handle.status().await.raft.applied_index.previous());
    assert_eq!(captured.membership.1.voters, Setup::single_member().membership().voters);
    assert_eq!(captured.source.read_to_end(100).expect("readable"), b"0\n1\n2\n");
}

/// Otherwise a backup would lack a write that was acknowledged before it was requested.
#[tokio::test]
async fn capture_includes_every_entry_that_is_committed_before_it() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let member = cluster.leader();
    member.machine.hold_at("held");
    let handle = &member.handle;
    let held = handle.propose(bytes("held"));
    let next = async {
        member.machine.is_holding().await;
        handle.propose(bytes("next")).await
    };
    let captured = async {
        member.status_with(|status| status.raft.commit_index >= LogIndex(3)).await;
        let release = async {
            // The capture is queued behind the second command.
            member.has_taken_requests().await;
            member.machine.release();
        };
        tokio::join!(biased; handle.capture(), release).0
    };
    let (_, _, captured) = within(async { tokio::join!(held, next, captured) }).await;
    let mut captured = captured.expect("captured");
    assert_eq!(captured.source.read_to_end(100).expect("readable"), b"held\nnext\n");
}

/// With a later membership, a restored node would count votes by one that is perhaps rolled back.
#[tokio::test]
async fn captured_state_has_the_membership_of_its_last_entry() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let member = cluster.leader();
    let hanging = member.disk.hang();
    let handle = &member.handle;
    let add = MembershipChange::AddLearner { node: NodeId(2), info: MemberInfo::default() };
    let captured = async {
        member.status_with(|status| status.raft.membership_version > LogIndex::ZERO).await;
        let captured = handle.capture().await;
        drop(hanging);
        captured.expect("captured")
    };
    let (added, captured) =
        within(async { tokio::join!(handle.change_membership(add, None), captured) }).await;
    assert!(captured.last.index < added.expect("a learner is added"));
    assert_eq!(captured.membership, (LogIndex::ZERO, Setup::single_member().membership()));
}

/// A snapshot that ends before the log can neither be sent nor restored.
#[tokio::test]
async fn state_machine_that_is_durable_by_itself_needs_no_snapshot() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    within(member.handle.compact()).await.expect("the log is compacted");
    assert_eq!(member.handle.status().await.snapshots.len(), 1);
    propose(member, 5).await;
    member.machine.secure_to(LogIndex(10));
    propose(member, 1).await;
    let is_compacted = |status: &NodeStatus| {
        status.raft.first_index == LogIndex(11) && status.snapshots.is_empty()
    };
    assert_eq!(member.status_with(is_compacted).await.counters.snapshots_taken, 1);
}

#[tokio::test]
async fn caller_learns_why_the_state_machine_cannot_be_captured() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    propose(member, 5).await;
    member.machine.fail_to_capture();
    let refusals = [
        within(member.handle.capture()).await.map(drop).unwrap_err(),
        within(member.handle.compact()).await.unwrap_err(),
    ];
    for refusal in refusals {
        assert!(refusal.to_string().contains("injected capture failure"), "{refusal}");
    }
    assert_eq!(member.handle.status().await.counters.snapshots_failed, 2);
    member.machine.repair();
    within(member.handle.compact()).await.expect("the log is compacted");
}

/// A follower could not be replicated any more.
#[tokio::test]
async fn node_without_a_snapshot_store_keeps_its_log() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let member = cluster.leader();
    propose(member, 3).await;
    member.machine.secure_to(LogIndex(2));
    propose(member, 1).await;
    let refused = within(member.handle.compact()).await;
    assert_eq!(refused, Err(SnapshotRequestError::NoStore));
    let status = member.handle.status().await.raft;
    assert_eq!((status.first_index, status.durably_applied_index), (LogIndex(1), LogIndex(0)));
}

/// A restore may take minutes, and other nodes can serve the callers. The state machine of the node waits.
#[tokio::test]
async fn restoring_member_refuses_requests_at_once_and_names_the_entry() {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let machine = Arc::<Machine>::default();
    machine.hold_restore();
    let returned = cluster.start_member(3, Arc::clone(&machine), disk).await.expect("it starts");
    within(machine.is_holding()).await;
    let up_to = returned.handle.status().await.raft.first_index.previous();
    assert_eq!(returned.propose("add").await, Err(ProposeError::Restoring { up_to }));
    for consistency in [LINEARIZABLE, LOCAL] {
        let read = within(returned.handle.read(bytes("count"), consistency)).await;
        assert_eq!(read, Err(ReadError::Restoring { up_to }));
    }
    let barrier = within(returned.handle.read_barrier(ReadConsistency::Linearizable)).await;
    assert_eq!(barrier.map(drop), Err(ReadError::Restoring { up_to }));
    machine.release();
    converges(&returned, cluster.leader()).await;
    let read = within(returned.handle.read(bytes("count"), LOCAL)).await;
    assert_eq!(read, Ok(of_any_age("21")));
}
