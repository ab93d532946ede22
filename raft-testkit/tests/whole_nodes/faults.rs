//! Actions and faults that are the same for cores and for whole nodes, and full disks.

use std::time::Duration;

use raft_core::RoleKind;
use raft_core::ports::LogStore;
use raft_testkit::script::Scenario;
use raft_testkit::trace::record::{Loss, RecordKind};
use raft_testkit::{Cluster, Crash, PortCall, Timers, append_response, install_snapshot, sent};

use super::{leave_node_3_behind, led_by_node_1, secs};

/// Runs a test with cores and with whole nodes. Node 1 leads.
fn with_both(cluster: impl Fn() -> Cluster, test: impl Fn(&mut Cluster)) {
    let mut cores = cluster();
    cores.elect(1);
    cores.deliver_all();
    test(&mut cores);
    eprintln!("it passes with cores");
    test(&mut led_by_node_1(cluster()));
}

fn count(c: &Cluster, is_counted: impl Fn(&RecordKind) -> bool) -> usize {
    c.records().iter().filter(|record| is_counted(&record.kind)).count()
}

#[test]
fn write_is_durable_before_its_report_and_counts_only_after_it() {
    with_both(
        || Cluster::new(1),
        |c| {
            c.disk_by_hand(1);
            let [first, second, _] = ["add 1", "add 2", "add 4"].map(|it| c.propose(1, it));
            c.write_persists(1, 1);
            assert_eq!(c.store(1).restarted().recover().unwrap().terms.last().index.get(), 2);
            c.expect(first).is_pending();
            c.report_persisted(1);
            c.expect(first).is_applied_with("1");
            c.write_persists(1, 1);
            c.expect(second).is_pending();
            c.complete_persists(1, 0);
            c.expect(second).is_applied_with("3");
            c.disk_at_once(1);
            assert_eq!(c.durable_commands(1), ["add 1", "add 2", "add 4"], "each is written once");
            c.restart(1);
            c.elect(1);
            c.propose(1, "add 8");
            assert_eq!(c.machine(1).total(), 15, "the next process writes all its changes");
        },
    );
}

#[test]
fn repeated_report_of_a_write_acknowledges_no_later_one() {
    with_both(
        || Cluster::new(3),
        |c| {
            c.disk_by_hand(2);
            c.propose(1, "add 1");
            c.deliver_all();
            c.write_persists(2, 1);
            let reports = |c: &Cluster| count(c, |it| matches!(it, RecordKind::PersistDone { .. }));
            let before = reports(c);
            c.report_again(2, 1);
            assert_eq!((reports(c), c.messages(&append_response()).len()), (before + 1, 0));
            c.report_persisted(2);
            assert_eq!(c.messages(&append_response()).len(), 1);
        },
    );
}

#[test]
fn flushed_state_outlives_a_crash_without_a_snapshot_but_not_the_disk() {
    with_both(
        || Cluster::new(1).keep(0),
        |c| {
            c.propose(1, "add 5");
            c.flush(1);
            assert_eq!(c.status(1).durably_applied_index, c.status(1).applied_index);
            c.compact(1);
            c.expect_base(1, 2);
            c.restart(1);
            assert_eq!((c.machine(1).total(), c.held_snapshots(1)), (5, vec![]));
            c.wipe(1);
            assert_eq!(c.machine(1).total(), 0);
        },
    );
}

/// The base of the leader's log after a compaction, while a snapshot of the entries up to 2 is on its way.
fn base_during_transfer(c: &mut Cluster, limit: impl Fn(&mut Cluster)) -> u64 {
    c.cut_off(3);
    c.propose(1, "add 1");
    c.deliver_all();
    c.take_snapshot(1);
    c.compact(1);
    c.heal();
    c.heartbeat(1);
    c.deliver_until(sent(install_snapshot()));
    c.hold(install_snapshot());
    limit(c);
    c.propose(1, "add 2");
    c.deliver_all();
    c.take_snapshot(1);
    c.compact(1);
    c.status(1).first_index.previous().get()
}

#[test]
fn leader_keeps_its_log_for_a_snapshot_within_the_limit() {
    let cluster =
        || Cluster::new(3).keep(0).config(|settings| settings.compaction.snapshot_bytes_max = 0);
    for (bytes_max, base) in [(Some(1 << 20), 2), (None, 3)] {
        let limit = |c: &mut Cluster| c.limit_log_for_snapshots(1, bytes_max);
        with_both(cluster, |c| assert_eq!(base_during_transfer(c, limit), base, "{bytes_max:?}"));
    }
}

#[test]
fn slow_link_delays_messages_and_loses_what_it_cannot_send() {
    with_both(
        || Cluster::new(2).timers(Timers::On),
        |c| {
            c.bandwidth(1, 2, 10_000);
            let write = c.propose(1, format!("add {:0>1000}", 1));
            c.duplicate(raft_testkit::append());
            c.run_for(Duration::from_millis(99));
            c.expect(write).is_pending();
            c.run_for(Duration::from_millis(20));
            c.expect(write).is_applied_with("1");

            let lost =
                |c: &Cluster| count(c, |it| *it == RecordKind::MessageLost { why: Loss::Network });
            assert_eq!(lost(c), 0);
            c.propose(1, format!("add {:0>9000}", 1));
            c.run_for(Duration::from_millis(200));
            assert!(lost(c) > 0, "heartbeats would wait for more than half a second");
            c.bandwidth(1, 2, None);
            c.run_for(secs(5));
            c.expect_converged();
        },
    );
}

#[test]
fn snapshot_takes_the_time_of_its_size_on_a_slow_link() {
    let mut c = led_by_node_1(Cluster::new(3).keep(0).timers(Timers::On));
    leave_node_3_behind(&mut c);
    c.heartbeat(1);
    c.deliver_until(raft_testkit::handled(append_response().from(3)));
    c.bandwidth(1, 3, 100);
    c.send(install_snapshot());
    c.bandwidth(1, 3, None);
    c.run_for(Duration::from_millis(119));
    assert_eq!(c.machine(3).total(), 0, "it has 12 bytes");
    c.run_for(Duration::from_millis(1));
    assert_eq!(c.machine(3).total(), 1);
}

#[test]
fn leader_whose_clock_jumps_has_no_lease() {
    let cluster = || Cluster::new(3).timers(Timers::On).leases(Duration::from_millis(10));
    with_both(cluster, |c| {
        c.run_for(secs(1));
        let read = c.read_leased(1);
        assert!(c.outcome(read).is_some());
        c.clock_jump(1, Duration::from_secs(1));
        let read = c.read_leased(1);
        assert!(!matches!(c.outcome(read), Some(raft_testkit::CommandOutcome::ReadReady(_))));
    });
}

#[test]
#[should_panic = "more than 100 years"]
fn clock_does_not_jump_to_the_end_of_its_range() {
    Cluster::new(1).clock_jump(1, Duration::MAX);
}

#[test]
fn node_with_little_space_receives_no_snapshot_until_it_has_more() {
    let mut c = led_by_node_1(Cluster::new(3).keep(0).timers(Timers::On));
    leave_node_3_behind(&mut c);
    c.disk_free(3, 5);
    c.run_for(secs(2));
    c.expect_up(3);
    assert_eq!((c.machine(3).total(), c.calls(3, PortCall::ReceiveSnapshot)), (0, 0));
    c.disk_free(3, None);
    c.run_for(secs(10));
    assert_eq!(c.machine(3).total(), 1);
}

#[test]
fn leader_with_a_full_disk_stops_and_is_replaced() {
    let mut c = led_by_node_1(Cluster::new(3).timers(Timers::On));
    c.disk_free(1, 0);
    c.propose(1, "add 1");
    c.run_for(secs(3));
    assert!(format!("{:?}", c.stop_reason(1)).contains("no space is left on the disk"));
    assert!([2, 3].iter().any(|&node| c.status(node).role == RoleKind::Leader));
    c.crash(1, Crash::LoseUnsynced);
    c.disk_free(1, None);
    c.restart(1);
    c.run_for(secs(1));
    c.expect_converged();
}

#[test]
fn scenario_files_have_these_faults() {
    let text = "cluster 2 voters, whole_nodes, timers on\nelect 1\nbandwidth 1 -> 2 100\npropose 1: add 1 as slow\n\
        run 50 ; expect slow pending ; bandwidth 1 -> 2 off ; run 3000 ; clock_jump 2 100\n\
        disk_free 2 0 ; step_down 1 ; run 3000 ; expect no leader\n\
        disk_free 2 off ; restart 2 ; run 3000 ; expect some leader";
    Scenario::parse(text).unwrap().run("faults").unwrap_or_else(|failure| panic!("{failure}"));
}
