//! Which thread does the work, and what the others do while it does not end.

use std::thread;

use raft_core::{NodeId, RoleKind};
use raft_server_node::ProposeError;

use super::cluster::{Cluster, Setup, within};

/// A call that was quick a thousand times may still never return. The test, its runtime and the driver share
/// one thread.
#[tokio::test]
async fn driver_never_calls_a_port_however_quick_that_is() {
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let node = cluster.leader();
    let here = Some(thread::current().id());
    for _ in 0..200 {
        node.propose("a").await.expect("acknowledged");
        assert_ne!(*node.disk.written_on.lock().expect("no panic under this lock"), here);
        assert_ne!(node.machine.applied_on(), here);
    }
}

/// The disk was quick for long, and then a sync never returns. The node responds to its callers, and
/// another one leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_whose_disk_hangs_steps_down() {
    let cluster = Cluster::with_leader(Setup::short_election_timeout()).await;
    let id = cluster.leader().another_leader(NodeId(0)).await;
    let position = usize::try_from(id.get() - 1).expect("a small number");
    let (leader, other) = (&cluster.members[position], &cluster.members[(position + 1) % 3]);
    for _ in 0..100 {
        leader.propose("a").await.expect("acknowledged");
    }
    let _hang = leader.disk.hang();
    let pending = leader.propose("b").await;
    assert!(matches!(pending, Err(ProposeError::Unknown { .. })), "{pending:?}");
    within(other.another_leader(id)).await;
    let status = leader.handle.status().await;
    assert_eq!(status.raft.role, RoleKind::Follower);
    assert!(status.counters.storage_stalls > 0);
}

/// Operators distinguish the threads of a process by their names.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn threads_are_named_after_the_node_and_their_work() {
    let _cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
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
