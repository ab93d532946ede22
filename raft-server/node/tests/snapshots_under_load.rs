//! Followers that receive a snapshot while the log grows.

use raft_core::LogIndex;
use raft_testkit::{CutOff, install_snapshot};

use super::cluster::{Nodes, converges, nodes, status, write_all};
use super::snapshots::{offer_snapshot, with_member_that_needs_a_snapshot};

/// The log may take a few entries after a snapshot. Node 3 receives one, which is held up while more is
/// appended, and applied at the leader. Returns the leader's first entry at that time, and how many snapshots
/// node 3 has received when it has the state of the leader.
fn outgrow_the_budget(c: Nodes) -> (LogIndex, u64) {
    let c = c.config(|settings| settings.compaction.snapshot_bytes_max = 1 << 10);
    let (mut c, leader) = with_member_that_needs_a_snapshot(c);
    offer_snapshot(&mut c);
    c.deliver_chunk(install_snapshot());
    c.cut_with(1, 3, CutOff::Hold);
    write_all(&mut c, (0..100).map(|number| format!("{number:0>100}")));
    c.block_on(leader.compact()).expect("the log is compacted as far as it may be");
    let first_index = c.status(1).first_index;
    c.heal();
    converges(&mut c, 3);
    (first_index, status(&mut c, 3).counters.snapshots_received)
}

/// Under load a member with a large state could otherwise never be replaced: each snapshot would be
/// outdated when it arrives.
#[test]
fn log_is_kept_while_a_follower_receives_a_snapshot_if_the_disk_has_space() {
    let with_space = nodes(3).snapshot_options(|_, options| options.disk(1 << 20, || Ok(u64::MAX)));
    let (first_index, received) = outgrow_the_budget(with_space);
    assert!(first_index < LogIndex(50), "{first_index}");
    assert_eq!(received, 1);
}

/// The follower would store and restore a state that the leader's log does not continue.
#[test]
fn transfer_ends_when_the_log_is_compacted_past_its_snapshot() {
    let (first_index, received) = outgrow_the_budget(nodes(3));
    assert!(first_index > LogIndex(100), "{first_index}");
    assert_eq!(received, 1);
}
