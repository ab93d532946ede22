//! A snapshot is kept while it is needed, replaced when it is damaged, and taken one at a time.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_storage::FileSnapshotStore;
use raft_testkit::{Cluster, Crash, PortCall, Timers, install_snapshot, sent};

use super::{leave_node_3_behind, led_by_node_1, secs};

/// Each captured state of a state machine in memory is a whole copy.
#[test]
fn captures_that_wait_for_a_slow_store_share_the_next_one() {
    let mut c = led_by_node_1(Cluster::new(1).keep(0).untraced());
    c.snapshots_by_hand(1);
    let compactions = [1_100, 2_200, 3_300].map(|applied| {
        let node = c.node_handle(1);
        // More than make a snapshot due.
        c.block_on(node.propose_all(vec![Bytes::from("add 1"); 1_100]));
        (c.spawn(async move { node.compact().await }), LogIndex(applied))
    });
    assert_eq!((c.machine(1).total(), c.calls(1, PortCall::Capture)), (3_300, 1));
    c.snapshots_at_once(1);
    for (compaction, applied) in compactions {
        assert!(c.block_on(compaction).unwrap() > applied);
    }
    assert_eq!(c.calls(1, PortCall::Capture), 2);
}

#[test]
fn leader_replaces_a_snapshot_that_is_damaged_or_deleted() {
    for harm in [Cluster::damage_snapshot, Cluster::delete_snapshot] {
        let mut c = led_by_node_1(Cluster::new(3).keep(0).timers(Timers::On));
        leave_node_3_behind(&mut c);
        harm(&mut c, 1);
        c.run_for(secs(2));
        c.expect_converged();
        assert_eq!((c.machine(3).total(), c.calls(1, PortCall::CreateSnapshot)), (1, 2));
    }
}

#[test]
fn leader_replaces_a_snapshot_whose_file_has_a_flipped_bit() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().to_owned();
    let cluster = Cluster::new(3).whole_nodes().keep(0).timers(Timers::On);
    let mut c = led_by_node_1(cluster.snapshot_store(move |identity| {
        FileSnapshotStore::open(root.join(identity.node.to_string()), identity).unwrap()
    }));
    leave_node_3_behind(&mut c);
    let files = fs::read_dir(directory.path().join("1")).unwrap().map(|file| file.unwrap().path());
    let file = files.max_by_key(|file| file.extension() == Some("snapshot".as_ref())).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let data = bytes.windows(7).position(|bytes| bytes == b"counter").unwrap();
    bytes[data] ^= 1;
    fs::write(&file, bytes).unwrap();
    c.run_for(secs(2));
    c.restart(3);
    assert_eq!((c.machine(3).total(), c.calls(1, PortCall::CreateSnapshot)), (1, 2));
}

/// Node 3 gets a new snapshot. With `is_repeated` a copy of its offer is held.
fn send_snapshot(c: &mut Cluster, is_repeated: bool) {
    leave_node_3_behind(c);
    c.heartbeat(1);
    c.deliver_until(sent(install_snapshot()));
    if is_repeated {
        c.duplicate(install_snapshot());
        c.hold(install_snapshot().nth(1));
    }
    c.deliver_all();
}

/// After a power failure the log would begin after entries that nothing holds.
#[test]
fn late_offer_leaves_the_snapshot_after_which_the_durable_log_begins() {
    let mut c = led_by_node_1(Cluster::new(3).keep(0));
    send_snapshot(&mut c, true);
    c.disk_by_hand(3);
    send_snapshot(&mut c, false);
    c.expect_base(3, 3);
    c.deliver(install_snapshot());
    assert_eq!(c.held_snapshots(3).len(), 2);
    c.crash(3, Crash::LoseUnsynced);
    c.restart(3);
    c.expect_base(3, 2);
    assert_eq!(c.machine(3).total(), 1);
}

#[test]
fn late_offer_leaves_a_snapshot_whose_restore_waits() {
    let mut c = led_by_node_1(Cluster::new(3).keep(0));
    c.apply_by_hand(3);
    for is_repeated in [false, true, false] {
        send_snapshot(&mut c, is_repeated);
    }
    c.expect_base(3, 4);
    c.deliver(install_snapshot());
    c.apply_at_once(3);
    c.expect_up(3);
    assert_eq!((c.machine(3).total(), c.held_snapshots(3).len()), (3, 1));
}

/// A state machine whose batches take longer than an election timeout keeps up with any number of writes.
#[test]
fn restore_ends_under_steady_writes_if_the_node_is_as_quick_as_its_leader() {
    let mut c = led_by_node_1(Cluster::new(1).spares(1).timers(Timers::On).untraced());
    c.compact(1);
    c.apply_takes(1, Duration::from_millis(350));
    c.apply_takes(2, Duration::from_millis(350));
    let write_for_3_seconds = |c: &mut Cluster| {
        for _ in 0..150 {
            c.propose(1, "add 1");
            c.run_for(Duration::from_millis(20));
        }
    };
    c.add_learner(1, 2);
    write_for_3_seconds(&mut c);
    let promotion = c.promote_when_caught_up(1, 2);
    write_for_3_seconds(&mut c);
    assert_eq!(c.calls(2, PortCall::Restore), 1);
    c.expect(promotion).is_membership_changed();
    let read = c.read(2);
    c.expect(read).is_redirected_to(1); // and not refused because the node restores
}
