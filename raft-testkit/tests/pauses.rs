//! A paused core.

use std::time::Duration;

use raft_core::RoleKind;
use raft_testkit::{Cluster, Timers};

/// The role of node 3 just after it has not run for a long time, and has no contact.
fn role_after(end: fn(&mut Cluster, u64)) -> RoleKind {
    let mut c = Cluster::new(3).timers(Timers::On);
    c.elect(1);
    c.cut_off(3);
    c.pause(3);
    c.run_for(Duration::from_secs(2));
    end(&mut c, 3);
    c.run_for(Duration::from_millis(100));
    c.expect_up(3);
    c.status(3).role
}

#[test]
fn resumed_follower_waits_for_another_timeout_and_an_unblocked_one_does_not() {
    assert_eq!(role_after(Cluster::resume), RoleKind::Follower);
    assert_eq!(role_after(Cluster::unblock), RoleKind::PreCandidate);
}
