//! Ports that the driver calls itself. The test, its runtime and the driver share one thread.

use std::num::NonZeroU64;
use std::sync::atomic::Ordering;
use std::thread;

use raft_server_node::{NodeHandle, StopReason};

use super::cluster::bytes;
use super::threaded::{Ports, leader, propose, within};

async fn start(digest_interval: u64) -> (NodeHandle, Ports) {
    let ports = Ports::default();
    ports.disk.never_blocks.store(true, Ordering::SeqCst);
    ports.machine.state().never_blocks = true;
    let interval = NonZeroU64::new(digest_interval).expect("it is not zero");
    let node = leader(ports.single().digest_interval(interval)).await;
    write_until_the_driver_calls(&node, &ports).await;
    (node, ports)
}

/// Whether the driver has made the last call of the log store, and of the state machine.
fn driver_has_called(ports: &Ports) -> [bool; 2] {
    let written_on = *ports.disk.written_on.lock().expect("no panic under this lock");
    [written_on, ports.machine.state().applied_on].map(|it| it == Some(thread::current().id()))
}

/// A thread keeps its port until it has no work left.
async fn write_until_the_driver_calls(node: &NodeHandle, ports: &Ports) {
    within(async {
        while driver_has_called(ports) != [true; 2] {
            propose(node, "a").await.expect("acknowledged");
            thread::yield_now();
        }
    })
    .await;
}

#[tokio::test]
async fn driver_executes_small_batches_and_leaves_large_ones_to_the_threads() {
    let (node, ports) = start(u64::MAX).await;
    for batch in [vec![bytes("a"); 4_097], vec![bytes(&"a".repeat(1 << 20))]] {
        assert!(node.propose_all(batch).await.iter().all(Result::is_ok));
        assert_eq!(driver_has_called(&ports), [false; 2]);
        write_until_the_driver_calls(&node, &ports).await;
    }
    node.shutdown().await;
    assert_eq!(*ports.disk.open.borrow(), 0);
}

#[tokio::test]
async fn driver_makes_no_capture_and_no_digest() {
    let (node, ports) = start(10).await;
    ports.machine.state().long_calls_on.clear();
    node.capture().await.unwrap();
    for _ in 0..100 {
        propose(&node, "a").await.unwrap();
    }
    let threads = ports.machine.state().long_calls_on.clone();
    assert_eq!(threads.len(), 11);
    assert!(!threads.contains(&thread::current().id()));
}

#[tokio::test]
async fn failures_and_panics_stop_the_node_as_on_a_thread() {
    for fault in ["failed write", "write that panics", "panic"] {
        let (node, ports) = start(u64::MAX).await;
        ports.disk.fails.store(fault == "failed write", Ordering::SeqCst);
        ports.disk.panics.store(fault == "write that panics", Ordering::SeqCst);
        propose(&node, fault).await.unwrap_err();
        match (fault, within(node.stopped()).await) {
            ("failed write", StopReason::Storage(_))
            | ("write that panics", StopReason::Panicked { part: "log store", .. })
            | ("panic", StopReason::StateMachinePanicked { .. }) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(*ports.disk.open.borrow(), 0);
    }
}
