//! A snapshot of a leader that another one has superseded.

use raft_core::RoleKind;
use raft_testkit::install_snapshot;

use super::cluster::{nodes, status};
use super::snapshots::{offer_snapshot, with_member_that_needs_a_snapshot};

/// The snapshot of the present leader may need its space.
#[test]
fn received_snapshot_that_the_core_does_not_install_is_removed() {
    let (mut c, _) = with_member_that_needs_a_snapshot(nodes(3));
    offer_snapshot(&mut c);
    // The receiver enters the next term while the snapshot is on its way.
    c.force_role(3, RoleKind::Candidate);
    c.deliver(install_snapshot());
    let status = status(&mut c, 3);
    assert_eq!((status.counters.snapshots_received, status.snapshots.len()), (1, 0));
    assert!(status.raft.applied_index < c.held_snapshots(1)[0].index);
}
