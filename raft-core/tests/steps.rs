//! The steps that scenarios of many topics share.

use std::time::Duration;

use raft_core::{Entry, LogId, RoleKind};
use raft_testkit::Cluster;

pub(crate) const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Elects node 1, and delivers everything.
pub(crate) fn led_by_node_1(mut c: Cluster) -> Cluster {
    c.elect(1);
    c.deliver_all();
    c
}

/// The nodes in the role of a leader, in whichever term.
pub(crate) fn leaders(c: &Cluster) -> Vec<u64> {
    (1..=c.size() as u64).filter(|&node| c.status(node).role == RoleKind::Leader).collect()
}

/// The first of the [`leaders`].
pub(crate) fn leader(c: &Cluster) -> Option<u64> {
    leaders(c).first().copied()
}

/// Proposes this many commands at node 1, one after the other, and delivers everything.
pub(crate) fn propose(c: &mut Cluster, commands: u64) {
    for _ in 0..commands {
        c.propose(1, "add 1");
        c.deliver_all();
    }
}

/// The weight of the entry of one command of [`propose`].
pub(crate) fn weight() -> u64 {
    Entry::command(LogId::ORIGIN, "add 1".into()).weight_bytes()
}
