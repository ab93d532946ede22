//! Which thread does the work, and what the others do while it does not end.

use std::thread;
use std::time::Duration;

use raft_core::RoleKind;
use raft_server_node::{Leadership, ProposeError};
use raft_transport_mem::Hub;

use super::cluster::WAIT_MAX;
use super::threaded::{Ports, leader, propose, three, within};

/// A call that was quick a thousand times may still never return. The test, its runtime and the driver share
/// one thread.
#[tokio::test]
async fn driver_never_calls_a_port_however_quick_that_is() {
    let ports = Ports::default();
    let node = leader(ports.single()).await;
    let here = Some(thread::current().id());
    for _ in 0..200 {
        propose(&node, "a").await.expect("acknowledged");
        assert_ne!(*ports.disk.written_on.lock().expect("no panic under this lock"), here);
        assert_ne!(ports.machine.state().applied_on, here);
    }
}

/// The disk was quick for long, and then a sync never returns. The node responds to its callers, and
/// another one leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_whose_disk_hangs_steps_down() {
    let nodes = three(&Hub::new(), |settings| {
        // A busy machine must cause no election before the disk hangs.
        settings.election_timeout_min = Duration::from_millis(1200);
        settings.storage_stall_timeout = Some(2 * settings.election_timeout_min);
    })
    .await;
    let id = nodes[0].0.wait_for_leader(WAIT_MAX).await.expect("a node is elected");
    let position = usize::try_from(id.get() - 1).expect("a small number");
    let ((leader, ports), (other, _)) = (&nodes[position], &nodes[(position + 1) % 3]);
    for _ in 0..100 {
        propose(leader, "a").await.expect("acknowledged");
    }
    let _hang = ports.disk.hang.lock().await;
    let pending = propose(leader, "b").await;
    assert!(matches!(pending, Err(ProposeError::Unknown { .. })), "{pending:?}");
    let is_replaced = |known: &Leadership| known.leader.is_some_and(|leader| leader != id);
    within(other.subscribe().wait_for(is_replaced)).await.expect("the node runs");
    let status = leader.status().await;
    assert_eq!(status.raft.role, RoleKind::Follower);
    assert!(status.counters.storage_stalls > 0);
}

/// Operators distinguish the threads of a process by their names.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn threads_are_named_after_the_node_and_their_work() {
    let snapshots = raft_server_node::SnapshotOptions::new(raft_storage::MemSnapshotStore::new());
    let _node = leader(Ports::default().single().snapshots(snapshots)).await;
    let has_thread = |name: &str| {
        let threads = std::fs::read_dir("/proc/self/task").expect("the threads of this process");
        let mut names = threads
            .filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        names.any(|found| found.trim_end() == name)
    };
    for name in ["raft-1-log", "raft-1-read", "raft-1-apply", "raft-1-snapshot"] {
        // A thread sets its name when it begins to run.
        let named = async {
            while !has_thread(name) {
                tokio::task::yield_now().await;
            }
        };
        within(named).await;
    }
}
