//! Failures and panics of the ports.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_core::ports::{
    ApplyError, MembershipVersions, PeerAddress, StorageFailure, StoreError, Transport,
};
use raft_core::{
    ApplyFailurePolicy, ConfigError, HaltReason, LogIndex, Message, NodeId, RecoveryError,
};
use raft_server_node::{ProposeError, ReadError, StartError, StopReason};
use raft_testkit::PortCall;
use raft_transport_mem::Hub;

use super::cluster::{
    A_WHILE, INJECTED, LINEARIZABLE, SHORT_TIMEOUT, WAIT_MAX, bytes, count, led, nodes,
    nodes_with_short_timeout, status, write, write_all,
};
use super::threaded::{Ports, leader, propose, within};

/// The outcome of a command at node 1, if the node stops as the leader.
const UNKNOWN: ProposeError = ProposeError::Unknown { leader: Some(NodeId(1)) };

#[test]
fn a_node_stops_when_its_log_store_fails() {
    let (mut c, node) = led(nodes(1));
    write_all(&mut c, ["durable"]);
    c.fail_next(1, PortCall::Persist);
    assert_eq!(write(&mut c, 1, "lost"), Err(UNKNOWN));
    let reason = c.block_on(node.stopped());
    assert!(
        matches!(&reason, StopReason::Storage(error) if matches!(**error, StoreError::Io { .. })),
        "{reason:?}"
    );
    assert_eq!(c.machine(1).commands(), ["durable"]);

    // The node stays stopped although the disk works again: the content of the disk is unknown.
    assert_eq!(write(&mut c, 1, "late"), Err(ProposeError::Stopped));
    assert_eq!(count(&mut c, 1, LINEARIZABLE), Err(ReadError::Stopped));
    assert_eq!(c.store(1).last().index, LogIndex(2));
}

#[test]
fn a_cluster_continues_when_the_log_store_of_a_follower_fails() {
    let (mut c, _) = led(nodes(3));
    c.fail_next(2, PortCall::Persist);
    assert_eq!(write(&mut c, 1, "add"), Ok(bytes("1")));
    assert!(matches!(c.stop_reason(2), Some(StopReason::Storage(_))), "{:?}", c.stop_reason(2));
    assert_eq!(write(&mut c, 1, "add"), Ok(bytes("2")));
    assert_eq!(c.machine(2).commands(), [""; 0]);
}

/// The followers commit without the leader's disk, so that only the leader itself can detect a
/// write that neither succeeds nor fails.
#[test]
fn a_leader_whose_disk_hangs_steps_down_and_counts_the_stall() {
    let (mut c, _) = led(nodes_with_short_timeout(3));
    c.disk_by_hand(1);
    assert_eq!(write(&mut c, 1, "first"), Err(ProposeError::Unknown { leader: None }));
    let stalled = status(&mut c, 1);
    assert_eq!(stalled.counters.storage_stalls, 1);
    assert!(stalled.raft.storage_waiting >= SHORT_TIMEOUT * 5);
    c.run_until(WAIT_MAX, |c| c.leading_node().is_some());
    let new = c.leading_node().unwrap();
    assert_eq!(write(&mut c, new, "second"), Ok(bytes("2")), "the first is committed");
    c.disk_at_once(1);
    c.run_for(A_WHILE);
    assert_eq!(c.machine(1).commands(), ["first", "second"]);
    assert_eq!(status(&mut c, 1).counters.storage_stalls, 1);
}

#[test]
fn with_retry_the_caller_of_a_failed_command_gets_an_error_and_the_command_is_applied_later() {
    let (mut c, _) = led(nodes(3).apply_failure(ApplyFailurePolicy::Retry));
    write_all(&mut c, ["before"]);
    c.fail_command(1, "hard");
    let failed = ProposeError::ApplyFailed { index: LogIndex(3), reason: INJECTED.to_owned() };
    assert_eq!(write(&mut c, 1, "hard"), Err(failed));
    c.clear_command_failures(1);
    // The other members applied it at once, and the leader applies it once.
    assert_eq!(write(&mut c, 1, "after"), Ok(bytes("3")));
    c.run_for(A_WHILE);
    for node in 1..=3 {
        assert_eq!(c.machine(node).commands(), ["before", "hard", "after"]);
    }
    assert!(status(&mut c, 1).counters.apply_failures >= 1);
}

#[test]
fn commands_after_a_failed_one_are_applied_after_its_retry() {
    let (mut c, _) = led(nodes(3).apply_failure(ApplyFailurePolicy::Retry));
    c.apply_by_hand(1);
    c.fail_command(1, "hard");
    let [first, hard, after] = ["first", "hard", "after"].map(|command| c.propose(1, command));
    c.deliver_all();
    c.apply_at_once(1);
    c.expect(first).is_applied_with("1");
    c.expect(hard).has_failed_to_apply();
    c.clear_command_failures(1);
    c.run_until(WAIT_MAX, |c| c.outcome(after).is_some());
    c.expect(after).is_applied_with("3");
    assert_eq!(c.machine(1).commands(), ["first", "hard", "after"]);
}

/// No command is at fault when the state machine cannot write. The node stops under every policy
/// for failed commands, its log gets no broken mark, and a restart applies the missing entries.
#[test]
fn a_failed_flush_stops_the_node_and_a_restart_applies_the_missing_entries() {
    for policy in [ApplyFailurePolicy::Halt, ApplyFailurePolicy::Retry] {
        let (mut c, node) = led(nodes(1).apply_failure(policy));
        write_all(&mut c, ["before"]);
        c.fail_next(1, PortCall::Flush);
        assert_eq!(write(&mut c, 1, "lost"), Err(UNKNOWN));
        let stopped = c.block_on(node.stopped());
        assert!(
            matches!(&stopped, StopReason::StateMachineStorage(it) if it.reason == INJECTED),
            "{stopped:?}"
        );
        assert_eq!(c.machine(1).commands(), ["before"]);

        c.restart(1);
        c.elect(1);
        assert_eq!(write(&mut c, 1, "after"), Ok(bytes("3")));
        assert_eq!(c.machine(1).commands(), ["before", "lost", "after"]);
    }
}

/// The node neither skips a command of an unsupported version nor marks its log as broken.
#[test]
fn an_unsupported_command_stops_the_node_until_a_release_supports_it() {
    let (mut c, node) = led(nodes(1));
    write_all(&mut c, ["before"]);
    c.machine(1).state().next_error = Some(ApplyError::Unsupported { reason: "version 9".into() });
    assert_eq!(write(&mut c, 1, "new"), Err(UNKNOWN));
    let stopped = c.block_on(node.stopped());
    assert!(
        matches!(&stopped, StopReason::UnsupportedCommand { index: LogIndex(3), .. }),
        "{stopped:?}"
    );

    c.restart(1);
    c.elect(1);
    assert_eq!(write(&mut c, 1, "after"), Ok(bytes("3")));
}

/// Staged effects and outputs have a bound, independent of the number of commands in the queue.
#[test]
fn a_batch_that_exceeds_the_bound_on_staged_bytes_is_flushed_in_parts() {
    let (mut c, _) = led(nodes(1));
    c.machine(1).state().staged_bytes_per_command = 10 << 20;
    c.apply_by_hand(1);
    let writes = [(); 20].map(|()| c.propose(1, "large"));
    c.run_for(A_WHILE);
    c.expect_commit(1, 21);
    c.apply_at_once(1);
    writes.into_iter().for_each(|write| c.expect(write).is_applied());
    assert_eq!(c.machine(1).commands().len(), writes.len());
    assert_eq!(c.machine(1).state().flush_len_max, 2, "20 MiB exceed the bound of 16 MiB");
}

#[test]
fn with_halt_a_failed_command_stops_the_node_until_an_operator_marks_the_log_as_fixed() {
    let (mut c, node) = led(nodes(1));
    c.fail_command(1, "hard");
    let (index, reason) = (LogIndex(2), || INJECTED.to_owned());
    assert_eq!(
        write(&mut c, 1, "hard"),
        Err(ProposeError::ApplyFailed { index, reason: reason() })
    );
    let stopped = c.block_on(node.stopped());
    let expected = HaltReason::ApplyFailed { index, reason: reason() };
    assert!(matches!(&stopped, StopReason::Halted(halt) if *halt == expected), "{stopped:?}");

    // The broken mark is durable: the node does not start.
    c.clear_command_failures(1);
    assert_eq!(c.try_restart(1), Err(RecoveryError::Broken { index, reason: reason() }));
    assert!(c.mark_fixed(1));
    c.restart(1);
    c.elect(1);
    assert_eq!(write(&mut c, 1, "after"), Ok(bytes("2")));
    assert_eq!(c.machine(1).commands(), ["hard", "after"]);
}

/// The next start could not lock it. A simulated cluster keeps the stores of its nodes.
#[tokio::test]
async fn a_node_that_its_state_machine_stops_closes_its_store() {
    let reason = || "injected failure".to_owned();
    for (error, is_broken) in [
        (ApplyError::Storage(StorageFailure { reason: reason() }), false),
        (ApplyError::Unsupported { reason: reason() }, false),
        (ApplyError::Command { reason: reason() }, true),
    ] {
        let ports = Ports::default();
        let node = leader(ports.single()).await;
        ports.machine.state().next_error = Some(error);
        propose(&node, "fails").await.unwrap_err();
        within(ports.disk.is_closed()).await;
        assert_eq!(ports.single().start().await.is_err(), is_broken);
        within(ports.disk.is_closed()).await;
    }
}

#[tokio::test]
async fn a_panic_of_the_state_machine_stops_the_node_and_names_the_entry() {
    let ports = Ports::default();
    let node = leader(ports.single()).await;
    assert_eq!(propose(&node, "panic").await, Err(UNKNOWN));
    let reason = within(node.stopped()).await;
    let StopReason::StateMachinePanicked { index, message } = reason else {
        panic!("{reason:?}");
    };
    assert_eq!((index, message.as_str()), (LogIndex(3), "injected panic"));
    assert_eq!(ports.machine.commands(), [""; 0]);
    within(ports.disk.is_closed()).await;
}

#[tokio::test]
async fn a_panic_in_a_query_stops_the_node() {
    let node = leader(Ports::default().single()).await;
    assert_eq!(within(node.read(bytes("panic"), LINEARIZABLE)).await, Err(ReadError::Stopped));
    let reason = within(node.stopped()).await;
    assert!(
        matches!(&reason, StopReason::Panicked { part: "state machine", message } if message == "injected panic"),
        "{reason:?}"
    );
}

#[tokio::test]
async fn a_panic_of_the_log_store_stops_the_node() {
    let ports = Ports::default();
    let node = leader(ports.single()).await;
    ports.disk.panics.store(true, Ordering::SeqCst);
    assert_eq!(propose(&node, "lost").await, Err(UNKNOWN));
    let reason = within(node.stopped()).await;
    assert!(matches!(&reason, StopReason::Panicked { part: "log store", .. }), "{reason:?}");
}

/// Panics when it sends.
struct PanickingTransport;

impl Transport for PanickingTransport {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, _message: Message) {
        panic!("injected panic");
    }

    fn set_peers(&self, _peers: &[PeerAddress], _version: Option<LogIndex>) {}

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

#[tokio::test]
async fn a_panic_of_the_transport_stops_the_node_and_closes_its_ports() {
    let ports = Ports::default();
    let handle = ports
        .builder(&Hub::new(), 1, 3)
        .transport(|_inbox| Ok(Arc::new(PanickingTransport)))
        .start()
        .await
        .expect("it starts");
    handle.campaign().await;
    let reason = within(handle.stopped()).await;
    assert!(
        matches!(&reason, StopReason::Panicked { message, .. } if message == "injected panic"),
        "{reason:?}"
    );
    within(ports.disk.is_closed()).await;
    let status = handle.status().await;
    assert!(status.stopped.is_some());
    assert_eq!(handle.propose(bytes("late")).await, Err(ProposeError::Stopped));
}

/// Delivers messages of at most 1024 bytes.
struct ShortMessages;

impl Transport for ShortMessages {
    raft_core::without! { send_to_host certificate_expiry redial_time }

    fn send(&self, _message: Message) {}

    fn set_peers(&self, _peers: &[PeerAddress], _version: Option<LogIndex>) {}

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }

    fn message_bytes_max(&self) -> Option<u64> {
        Some(1024)
    }
}

/// The leader would send appends again and again that the transport drops.
#[tokio::test]
async fn a_node_does_not_start_if_its_transport_would_drop_the_longest_append() {
    let ports = Ports::default();
    let refused = ports
        .builder(&Hub::new(), 1, 3)
        .transport(|_inbox| Ok(Arc::new(ShortMessages)))
        .start()
        .await
        .expect_err("it does not start");
    let StartError::Config(ConfigError::MessageExceedsTransport { transport, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(transport, 1024);
    within(ports.disk.is_closed()).await;
}
