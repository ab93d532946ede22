//! Start, restart and shutdown of a node.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use raft_core::{LogIndex, Membership, NodeId, RoleKind};
use raft_server_node::{Node, ProposeError, StartError, StopReason};
use raft_transport_mem::Hub;

use super::cluster::{Cluster, Setup, builder, bytes, within};
use super::disk::Disk;
use super::machine::Machine;

#[tokio::test]
async fn a_start_without_a_required_part_names_it() {
    let refused = Node::builder().start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Missing("a config"))), "{refused:?}");
    let config = Setup::single_member().config(1);
    let refused = Node::builder().config(config).bootstrap(Setup::single_member().membership());
    let refused = refused.start().await.map(drop);
    assert!(matches!(refused, Err(StartError::Missing("a log store"))), "{refused:?}");
}

#[tokio::test]
async fn a_failed_start_closes_the_store() {
    let machine = Arc::default();
    let disk: Arc<Disk> = Arc::default();
    let complete = || builder(&Setup::single_member(), &Hub::new(), 1, &machine, &disk);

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

#[tokio::test]
async fn a_node_whose_state_machine_is_ahead_of_its_log_does_not_start() {
    let disk = Arc::default();
    let machine = Arc::new(Machine::durable_to(LogIndex(7)));
    let refused =
        builder(&Setup::single_member(), &Hub::new(), 1, &machine, &disk).start().await.map(drop);
    assert!(
        matches!(
            refused,
            Err(StartError::Diverged { applied: LogIndex(7), last: LogIndex(0), .. })
        ),
        "{refused:?}"
    );
    let message = refused.unwrap_err().to_string();
    assert!(message.contains("entry 7, but the log is empty"), "{message}");
}

#[tokio::test]
async fn a_restart_applies_the_whole_log_to_a_state_machine_in_memory() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let node = cluster.leader();
    for command in ["a", "b", "c"] {
        node.propose(command).await.expect("acknowledged");
    }
    within(node.handle.shutdown()).await;
    let again =
        cluster.start_member(1, Arc::default(), Arc::clone(&node.disk)).await.expect("it starts");
    again.handle.campaign().await;
    within(again.known_leader(NodeId(1))).await;
    assert_eq!(again.propose("d").await, Ok("4".to_owned()));
    assert_eq!(again.machine.commands(), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_restart_applies_only_entries_after_the_applied_index() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let node = cluster.leader();
    for command in ["a", "b", "c"] {
        node.propose(command).await.expect("acknowledged");
    }
    within(node.handle.shutdown()).await;
    // Entry 1 is the empty one of the leader's term; "a" and "b" are entries 2 and 3.
    let machine = Arc::new(Machine::durable_to(LogIndex(3)));
    let again = cluster.start_member(1, machine, Arc::clone(&node.disk)).await.expect("it starts");
    again.handle.campaign().await;
    within(again.known_leader(NodeId(1))).await;
    again.propose("d").await.expect("acknowledged");
    assert_eq!(again.machine.commands(), ["c", "d"]);
}

#[tokio::test]
async fn a_restarted_cluster_has_every_acknowledged_command() {
    let mut cluster = Cluster::with_leader(Setup::default()).await;
    for command in ["a", "b", "c"] {
        cluster.leader().propose(command).await.expect("acknowledged");
    }
    let old = std::mem::take(&mut cluster.members);
    for member in &old {
        within(member.handle.shutdown()).await;
    }
    for member in &old {
        let disk = Arc::clone(&member.disk);
        let member =
            cluster.start_member(member.id.get(), Arc::default(), disk).await.expect("it starts");
        cluster.members.push(member);
    }
    cluster.leader().handle.campaign().await;
    within(cluster.leader().known_leader(NodeId(1))).await;
    assert_eq!(cluster.leader().propose("d").await, Ok("4".to_owned()));
    assert_eq!(cluster.leader().machine.commands(), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_shutdown_waits_for_pending_requests_refuses_others_and_closes_the_store() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let node = cluster.leader();
    node.machine.hold_at("slow");
    let shutdown = async {
        within(node.machine.is_holding()).await;
        let late = async {
            // Polled after the shutdown began.
            let late = node.propose("late").await;
            node.machine.release();
            late
        };
        let ((), late) = tokio::join!(biased; within(node.handle.shutdown()), late);
        late
    };
    let (slow, late) = tokio::join!(node.propose("slow"), shutdown);
    assert_eq!(late, Err(ProposeError::Stopped));
    assert_eq!(slow, Ok("1".to_owned()));
    within(node.disk.is_closed()).await;
    assert!(matches!(within(node.handle.stopped()).await, StopReason::Shutdown));
    assert_eq!(node.propose("too late").await, Err(ProposeError::Stopped));
    within(node.handle.shutdown()).await;
}

/// The followers have not written the command when the shutdown begins.
#[tokio::test]
async fn a_leader_that_shuts_down_waits_for_its_followers() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let node = cluster.leader();
    let hangs: Vec<_> = cluster.members[1..].iter().map(|member| member.disk.hang()).collect();
    let shutdown = async {
        node.has_taken_requests().await;
        let late = async {
            // Polled after the shutdown began.
            let late = node.propose("late").await;
            // The node responds once it knows of the shutdown.
            node.handle.status().await;
            drop(hangs);
            late
        };
        tokio::join!(biased; within(node.handle.shutdown()), late).1
    };
    let (pending, late) = tokio::join!(node.propose("pending"), shutdown);
    assert_eq!(late, Err(ProposeError::Stopped));
    assert_eq!(pending, Ok("1".to_owned()));
}

#[tokio::test]
async fn a_proposal_that_a_shutdown_abandons_is_of_unknown_outcome() {
    let cluster = Cluster::with_leader(Setup::short_election_timeout()).await;
    let leader = cluster.leader().another_leader(NodeId(0)).await;
    let leader = &cluster.members[usize::try_from(leader.get() - 1).unwrap()];
    leader.propose("before").await.expect("acknowledged");
    cluster.hub.isolate(leader.id);
    let (outcome, ()) = tokio::join!(leader.propose("isolated"), async {
        leader.has_taken_requests().await;
        within(leader.handle.shutdown()).await;
    });
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })), "{outcome:?}");
    assert_eq!(leader.machine.commands(), ["before"]);
}

#[tokio::test]
async fn a_node_shuts_down_when_its_last_handle_is_dropped() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let node = cluster.leader();
    let disk = Arc::clone(&node.disk);
    let copy = node.handle.clone();
    node.propose("add").await.expect("acknowledged");
    drop(cluster);
    assert_eq!(within(copy.propose(bytes("add"))).await, Ok(bytes("2")));
    assert_eq!(*disk.open.borrow(), 1);
    drop(copy);
    within(disk.is_closed()).await;
}

#[test]
fn dropping_the_runtime_ends_the_threads_and_closes_the_store() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (handle, disk) = runtime.block_on(async {
        let mut cluster = Cluster::with_leader(Setup::single_member()).await;
        let node = cluster.members.remove(0);
        (node.handle, node.disk)
    });
    drop(runtime);
    // The drop of the runtime waits for the threads.
    assert_eq!(*disk.open.borrow(), 0);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let reason = within(handle.stopped()).await;
        assert!(matches!(reason, StopReason::RuntimeEnded), "{reason:?}");
        assert_eq!(handle.status().await.raft.role, RoleKind::Leader);
        assert_eq!(within(handle.propose(bytes("late"))).await, Err(ProposeError::Stopped));
    });
}

/// The state machine waits for something that never happens.
#[tokio::test]
async fn shutdown_gives_up_on_a_state_machine_that_never_returns() {
    let shutdown_time_max = Duration::from_millis(50);
    let setup = Setup { shutdown_time_max, ..Setup::short_election_timeout() };
    let cluster = Cluster::with_leader(Setup { members: 1, ..setup }).await;
    let node = cluster.leader();
    node.machine.hold_at("waits");
    let (outcome, ()) = tokio::join!(node.propose("waits"), async {
        within(node.machine.is_holding()).await;
        within(node.handle.shutdown()).await;
    });
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })), "{outcome:?}");
    let reason = within(node.handle.stopped()).await;
    assert!(matches!(reason, StopReason::ShutdownTimedOut { port: "state machine" }), "{reason:?}");
    // The other ports are closed.
    within(node.disk.is_closed()).await;
    node.machine.release();
}

/// Neither the thread nor the driver keeps the process from ending.
#[test]
fn runtime_ends_although_the_state_machine_never_returns() {
    let (ends, ended) = mpsc::channel();
    let runtime_thread = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let node = runtime.block_on(async {
            let shutdown_time_max = Duration::from_millis(50);
            let setup = Setup { shutdown_time_max, ..Setup::single_member() };
            let node = Cluster::with_leader(setup).await.members.remove(0);
            node.machine.hold_at("waits");
            let handle = node.handle.clone();
            tokio::spawn(async move { handle.propose(bytes("waits")).await });
            within(node.machine.is_holding()).await;
            node
        });
        drop(runtime);
        node.machine.release();
        let _ = ends.send(());
    });
    ended.recv_timeout(Duration::from_secs(30)).expect("the drop of the runtime ends");
    runtime_thread.join().unwrap();
}
