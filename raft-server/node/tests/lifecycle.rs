//! Start, restart and shutdown of a node.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use raft_core::{LogIndex, Membership, RoleKind};
use raft_server_node::{Node, ProposeError, StartError, StopReason};

use super::cluster::{
    A_WHILE, SHORT_TIMEOUT, begin, bytes, led, nodes, nodes_with, nodes_with_short_timeout,
    shut_down, write, write_all,
};
use super::machine::Machine;
use super::threaded::{Ports, config, leader, membership, propose, within};

#[tokio::test]
async fn a_start_without_a_required_part_names_it() {
    let refused = Node::builder().start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Missing("a config"))), "{refused:?}");
    let refused = Node::builder().config(config(1, |_| {})).bootstrap(membership(1));
    let refused = refused.start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Missing("a log store"))), "{refused:?}");
}

#[tokio::test]
async fn a_failed_start_closes_the_store() {
    let ports = Ports::default();
    let (disk, complete) = (&ports.disk, || ports.single());

    disk.fails.store(true, Ordering::SeqCst);
    let refused = complete().start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Store(_))), "{refused:?}");
    disk.fails.store(false, Ordering::SeqCst);

    disk.panics.store(true, Ordering::SeqCst);
    let refused = complete().start().await.map(drop);
    let Err(StartError::Panicked { part: "log store", message }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(message, "injected panic");
    disk.panics.store(false, Ordering::SeqCst);

    let refused = complete().transport(|_inbox| Err("port in use".into())).start().await.map(drop);
    assert!(
        matches!(&refused, Err(StartError::Transport(why)) if why.to_string() == "port in use")
    );

    let refused = complete().bootstrap(Membership::default()).start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Recovery(_))), "{refused:?}");

    within(disk.is_closed()).await;
    complete().start().await.expect("the store is closed");
}

#[test]
fn a_node_whose_state_machine_is_ahead_of_its_log_does_not_start() {
    let machine = Machine::default();
    let mut c = nodes_with(1, move |_| machine.clone());
    c.start();
    c.machine(1).state().durable = LogIndex(7);
    let refused = c.try_restart_whole(1);
    let Err(error @ StartError::Diverged { applied: LogIndex(7), last: LogIndex(0), .. }) = refused
    else {
        panic!("{refused:?}")
    };
    assert!(error.to_string().contains("entry 7, but the log is empty"), "{error}");
}

#[test]
fn a_restart_applies_the_whole_log_to_a_state_machine_in_memory() {
    let (mut c, _) = led(nodes(1));
    write_all(&mut c, ["a", "b", "c"]);
    shut_down(&mut c, 1);
    c.restart(1);
    c.elect(1);
    assert_eq!(write(&mut c, 1, "d"), Ok(bytes("4")));
    assert_eq!(c.machine(1).commands(), ["a", "b", "c", "d"]);
}

#[test]
fn a_restart_applies_only_entries_after_the_applied_index() {
    let machine = Machine::default();
    let (mut c, _) = led(nodes_with(1, move |_| machine.clone()));
    write_all(&mut c, ["a", "b", "c"]);
    shut_down(&mut c, 1);
    // The state machine keeps the effects of "a" and "b", which are entries 2 and 3.
    c.machine(1).state().commands = vec!["kept".to_owned(); 2];
    c.machine(1).state().durable = LogIndex(3);
    c.restart(1);
    c.elect(1);
    write_all(&mut c, ["d"]);
    assert_eq!(c.machine(1).commands(), ["kept", "kept", "c", "d"]);
}

#[test]
fn a_restarted_cluster_has_every_acknowledged_command() {
    let (mut c, _) = led(nodes(3));
    write_all(&mut c, ["a", "b", "c"]);
    (1..=3).for_each(|node| shut_down(&mut c, node));
    c.drop_all();
    (1..=3).for_each(|node| c.restart(node));
    c.elect(1);
    assert_eq!(write(&mut c, 1, "d"), Ok(bytes("4")));
    assert_eq!(c.machine(1).commands(), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_shutdown_waits_for_pending_requests_refuses_others_and_closes_the_store() {
    let ports = Ports::default();
    let node = leader(ports.single()).await;
    let hang = ports.machine.hang.lock().await;
    let shutdown = async {
        within(ports.machine.waits.notified()).await;
        let late = async {
            // Polled after the shutdown began.
            let late = propose(&node, "late").await;
            drop(hang);
            late
        };
        tokio::join!(biased; within(node.shutdown()), late).1
    };
    let (slow, late) = tokio::join!(propose(&node, "waits"), shutdown);
    assert_eq!(late, Err(ProposeError::Stopped));
    assert_eq!(slow, Ok(bytes("1")));
    within(ports.disk.is_closed()).await;
    assert!(matches!(within(node.stopped()).await, StopReason::Shutdown));
    assert_eq!(propose(&node, "too late").await, Err(ProposeError::Stopped));
    within(node.shutdown()).await;
}

/// The followers have not written the command when the shutdown begins.
#[test]
fn a_leader_that_shuts_down_waits_for_its_followers() {
    let (mut c, leader) = led(nodes(3));
    (2..=3).for_each(|node| c.disk_by_hand(node));
    let pending = c.propose(1, "pending");
    let shutdown = begin(&mut c, leader.shutdown());
    assert_eq!(write(&mut c, 1, "late"), Err(ProposeError::Stopped));
    c.run_for(A_WHILE);
    (2..=3).for_each(|node| c.disk_at_once(node));
    c.block_on(shutdown);
    c.expect(pending).is_applied_with("1");
}

/// Without check-quorum the leader does not step down before.
#[test]
fn a_proposal_that_a_shutdown_abandons_is_of_unknown_outcome() {
    let (mut c, _) = led(nodes_with_short_timeout(3).config(|it| it.check_quorum = false));
    write_all(&mut c, ["before"]);
    c.cut_off(1);
    let isolated = c.propose(1, "isolated");
    shut_down(&mut c, 1);
    c.expect(isolated).is_unknown();
    assert_eq!(c.machine(1).commands(), ["before"]);
}

#[tokio::test]
async fn a_node_shuts_down_when_its_last_handle_is_dropped() {
    let ports = Ports::default();
    let node = leader(ports.single()).await;
    let copy = node.clone();
    propose(&node, "add").await.expect("acknowledged");
    drop(node);
    assert_eq!(propose(&copy, "add").await, Ok(bytes("2")));
    assert_eq!(*ports.disk.open.borrow(), 1);
    drop(copy);
    within(ports.disk.is_closed()).await;
}

#[test]
fn dropping_the_runtime_ends_the_threads_and_closes_the_store() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let ports = Ports::default();
    let node = runtime().block_on(leader(ports.single()));
    // The drop of the runtime has waited for the threads.
    assert_eq!(*ports.disk.open.borrow(), 0);
    runtime().block_on(async {
        let reason = within(node.stopped()).await;
        assert!(matches!(reason, StopReason::RuntimeEnded), "{reason:?}");
        assert_eq!(node.status().await.raft.role, RoleKind::Leader);
        assert_eq!(propose(&node, "late").await, Err(ProposeError::Stopped));
    });
}

/// The state machine waits for something that never happens.
#[tokio::test]
async fn shutdown_gives_up_on_a_state_machine_that_never_returns() {
    let ports = Ports::default();
    let builder = ports.single().config(config(1, |it| it.election_timeout_min = SHORT_TIMEOUT));
    // The other threads must end in this time, also on a busy machine.
    let node = leader(builder.shutdown_time_max(Duration::from_secs(2))).await;
    let _hang = ports.machine.hang.lock().await;
    let (outcome, ()) = tokio::join!(propose(&node, "waits"), async {
        within(ports.machine.waits.notified()).await;
        within(node.shutdown()).await;
    });
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })), "{outcome:?}");
    let reason = within(node.stopped()).await;
    assert!(matches!(reason, StopReason::ShutdownTimedOut { port: "state machine" }), "{reason:?}");
    // The other ports are closed.
    within(ports.disk.is_closed()).await;
}

/// Neither the thread nor the driver keeps the process from ending.
#[test]
fn runtime_ends_although_the_state_machine_never_returns() {
    let (ends, ended) = mpsc::channel();
    let runtime_thread = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let ports = Ports::default();
        let _hang = ports.machine.hang.blocking_lock();
        let builder = ports.single().shutdown_time_max(Duration::from_millis(50));
        let node = runtime.block_on(leader(builder));
        let caller = node.clone();
        runtime.spawn(async move { caller.propose(bytes("waits")).await });
        runtime.block_on(within(ports.machine.waits.notified()));
        drop(runtime);
        let _ = ends.send(());
    });
    ended.recv_timeout(Duration::from_secs(30)).expect("the drop of the runtime ends");
    runtime_thread.join().unwrap();
}
