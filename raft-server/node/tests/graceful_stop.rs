//! Stops that the cluster does not notice, and what a node has after its restart.

use std::time::Duration;

use raft_core::{LogIndex, NodeId, Refusal};
use raft_server_node::{Node, NodeHandle, ProposeError, TransferError};
use raft_testkit::Crash;

use super::cluster::{LOCAL, Nodes, WAIT_MAX, bytes, count, led, nodes, shut_down, status, write};

fn cluster(size: usize, seed: u64) -> (Nodes, NodeHandle) {
    led(nodes(size).seed(seed).config(|settings| *settings = Node::settings()))
}

/// Writers at every node send equal commands, which a follower cannot tell apart in the log.
fn stop_under_load<F: Future<Output = ()>>(stop: impl Fn(NodeHandle) -> F) {
    for millis in 40..60 {
        let (mut c, leader) = cluster(3, millis);
        (1..=3)
            .for_each(|node| c.disk_takes(node, Duration::from_millis(3 * (node + millis) % 10)));
        let writers = [1, 2, 2, 3, 3].map(|node| {
            let handle = c.node_handle(node);
            c.spawn(async move {
                for applied in 0..20 {
                    match handle.propose_within(bytes("same"), WAIT_MAX).await {
                        Err(ProposeError::Stopped) if node == 1 => return Ok(applied),
                        outcome => outcome.map(drop)?,
                    }
                }
                Ok::<_, ProposeError>(20)
            })
        });
        c.run_for(Duration::from_millis(millis));
        c.block_on(stop(leader));
        let applied = writers.map(|writer| c.block_on(writer).expect("no outcome is unknown"));
        c.run_for(Duration::from_millis(200));
        assert_eq!(
            c.machine(2).commands().len(),
            applied.iter().sum::<usize>(),
            "after {millis} ms"
        );
        assert_eq!(c.node_handle(2).leadership().term.get(), 2, "after {millis} ms");
    }
}

#[test]
fn no_outcome_is_unknown_when_the_leader_stops_gracefully() {
    stop_under_load(|leader| async move { leader.shutdown_gracefully().await });
}

#[test]
fn no_outcome_is_unknown_after_a_transfer_and_a_shutdown() {
    stop_under_load(|leader| async move {
        leader.transfer_leadership(None).await.unwrap();
        leader.shutdown().await;
    });
}

#[test]
fn leader_tries_another_successor_if_the_first_has_just_crashed() {
    let (mut c, leader) = cluster(5, 0);
    c.run_for(Duration::from_secs(1));
    c.crash(2, Crash::LoseUnsynced);
    assert_eq!(c.block_on(leader.hand_over()), Ok(()));
    assert_eq!(leader.leadership().leader, Some(NodeId(3)));
}

#[test]
fn leader_without_a_successor_does_not_wait() {
    let (mut c, leader) = cluster(1, 0);
    let handed_over =
        async { tokio::time::timeout(Duration::from_millis(1), leader.hand_over()).await };
    assert_eq!(c.block_on(handed_over), Ok(Err(TransferError::Refused(Refusal::NoTarget))));
}

/// The number of commands that a node applies after a restart without a quorum.
fn applied_alone(c: &mut Nodes, node: u64) -> bytes::Bytes {
    (1..=3).for_each(|node| c.crash(node, Crash::LoseUnsynced));
    c.restart(node);
    count(c, node, LOCAL).expect("it needs no leader").output
}

#[test]
fn idle_node_does_not_go_back_in_time_after_a_crash() {
    let (mut c, _) = cluster(3, 0);
    write(&mut c, 1, "a").unwrap();
    c.run_for(Duration::from_secs(2));
    for node in 1..=3 {
        assert_eq!(applied_alone(&mut c, node), "1", "node {node}");
    }
}

#[test]
fn node_does_not_go_back_in_time_after_a_shutdown() {
    let (mut c, _) = cluster(3, 0);
    write(&mut c, 1, "a").unwrap();
    shut_down(&mut c, 1);
    assert_eq!(applied_alone(&mut c, 1), "1");
}

#[test]
fn commit_index_costs_one_write_after_the_last_command() {
    let (mut c, _) = cluster(3, 0);
    let before = status(&mut c, 2).counters.persists;
    for _ in 0..10 {
        write(&mut c, 1, "a").unwrap();
        c.run_for(Duration::from_millis(500));
    }
    c.run_for(Duration::from_secs(10));
    assert_eq!(status(&mut c, 2).counters.persists - before, 11);
}

/// The first entry of the log after so many commands of this length, a restart and a compaction.
fn first_kept_after_restart(commands: usize, length: usize) -> u64 {
    let keeping = nodes(1).keep(0).node_builder(|_, it| it.keep_commands(LogIndex(1), 400 << 10));
    let (mut c, node) = led(keeping);
    let command = bytes(&"x".repeat(length));
    c.block_on(node.propose_all(vec![command.clone(); commands]));
    shut_down(&mut c, 1);
    c.restart(1);
    c.elect(1);
    let node = c.node_handle(1);
    c.block_on(node.propose_all(vec![command; 2]));
    c.block_on(node.compact()).expect("it is compacted").get()
}

#[test]
fn backlog_counts_with_its_real_size_after_a_restart() {
    assert_eq!(first_kept_after_restart(2_500, 1), 1, "it is within the budget");
    assert_ne!(first_kept_after_restart(7, 50 << 10), 1, "the last two commands exceed the budget");
}
