//! Whole nodes under a test's control.

mod control;
mod faults;
mod histories;
mod members;
mod random;
mod scenarios;
mod snapshots;

use std::time::Duration;

use raft_testkit::Cluster;

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Whole nodes whose leader is node 1.
fn led_by_node_1(cluster: Cluster) -> Cluster {
    let mut c = cluster.whole_nodes();
    c.elect(1);
    c.deliver_all();
    c
}

/// Node 1, which leads, commits `add 1` and compacts its log. Node 3 misses that, and needs the snapshot.
fn leave_node_3_behind(c: &mut Cluster) {
    c.cut_off(3);
    c.propose(1, "add 1");
    c.deliver_all();
    c.compact(1);
    c.heal();
}
