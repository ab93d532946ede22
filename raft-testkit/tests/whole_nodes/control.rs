//! What a test can do with whole nodes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex, MembershipChange, NodeId, RoleKind};
use raft_server_node::typed::{RequestTypes, TypedHandle};
use raft_server_node::{Consistency, ProposeError, StartError, StopReason};
use raft_testkit::trace::format::Format;
use raft_testkit::trace::record::RecordKind;
use raft_testkit::{
    Cluster, Crash, MemLogStore, PortCall, Rule, Timers, append, install_snapshot, sent,
};

use super::{leave_node_3_behind, led_by_node_1, secs};

/// The message of the panic that an action causes.
fn panic_of(action: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(action)).expect_err("the action is refused");
    let fixed = panic.downcast_ref::<&str>().map(|&message| message.to_owned());
    fixed.or_else(|| panic.downcast_ref::<String>().cloned()).expect("it has a message")
}

/// Node 1 has put the offer of a snapshot for node 3 on the wire.
fn with_offer() -> Cluster {
    let mut c = led_by_node_1(Cluster::new(3).keep(0).timers(Timers::On));
    leave_node_3_behind(&mut c);
    c.heartbeat(1);
    c.deliver_until(sent(install_snapshot()));
    c
}

/// The parts of snapshots that have arrived, as offsets.
fn chunks(c: &Cluster) -> Vec<(u64, u64)> {
    let chunk = |kind: &RecordKind| {
        let RecordKind::SnapshotReceived { offset, end, .. } = *kind else { return None };
        Some((offset, end))
    };
    c.records().iter().filter_map(|record| chunk(&record.kind)).collect()
}

#[test]
fn transfer_that_loses_a_chunk_continues_there() {
    let mut c = with_offer();
    c.deliver_chunk(install_snapshot());
    c.hold(install_snapshot());
    c.run_for(secs(1));
    assert_eq!((chunks(&c), c.held_snapshots(3)), (vec![(0, 3)], vec![]));
    c.drop(install_snapshot());
    c.run_for(secs(2));
    assert_eq!((chunks(&c), c.machine(3).total()), (vec![(0, 3), (3, 12)], 1));
}

#[test]
fn transfer_is_repeated_after_any_fault() {
    let faults: [fn(&mut Cluster); 5] = [
        |c| assert_eq!(c.drop(install_snapshot()), 1),
        |c| assert_eq!(c.corrupt(install_snapshot()), 1),
        |c| c.fail_next(3, PortCall::ReceiveSnapshot),
        |c| c.fail_next(1, PortCall::OpenSnapshot),
        |c| {
            c.deliver_chunk(install_snapshot());
            c.restart(3);
        },
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut c = with_offer();
        fault(&mut c);
        c.run_for(secs(2));
        let delivered = c.records().iter().filter_map(|record| {
            let RecordKind::SnapshotSent { delivered, .. } = record.kind else { return None };
            Some(delivered)
        });
        let delivered: Vec<bool> = delivered.collect();
        assert_eq!((delivered.first(), delivered.last()), (Some(&false), Some(&true)), "{number}");
        assert_eq!(c.machine(3).total(), 1, "{number}");
    }
}

#[test]
fn failed_call_of_the_storage_stops_the_node_until_a_restart() {
    for call in [PortCall::Persist, PortCall::Apply, PortCall::Flush] {
        let mut c = led_by_node_1(Cluster::new(3).timers(Timers::On));
        c.fail_next(3, call);
        c.propose(1, "add 1");
        c.run_for(secs(1));
        let is_of_log = matches!(c.stop_reason(3).unwrap(), StopReason::Storage(_));
        assert_eq!(is_of_log, call == PortCall::Persist);
        c.restart(3);
        c.run_for(secs(1));
        assert_eq!((c.stop_reason(3).is_none(), c.machine(3).total()), (true, 1));
    }
}

#[test]
fn node_that_does_not_start_tells_why() {
    let mut c = led_by_node_1(Cluster::new(1));
    c.compact(1);
    c.fail_next(1, PortCall::Recover);
    assert!(matches!(c.try_restart_whole(1), Err(StartError::Store(_))));
    c.fail_next(1, PortCall::Restore);
    assert!(matches!(c.try_restart_whole(1), Err(StartError::Restore { .. })));
    c.restart(1);
    c.delete_snapshot(1);
    assert!(panic_of(|| c.restart(1)).contains("has applied up to entry 0"));
}

#[test]
fn blocked_log_store_returns_one_call_at_a_time_and_a_crash_keeps_a_part() {
    let mut c = led_by_node_1(Cluster::new(1));
    c.disk_by_hand(1);
    let [first, second, _] = ["add 1", "add 2", "add 4"].map(|command| c.propose(1, command));
    c.expect(first).is_pending();
    c.complete_persists(1, 1);
    c.expect(first).is_applied_with("1");
    c.expect(second).is_pending();
    c.crash(1, Crash::Keep(1));
    c.expect(second).is_unknown();
    c.restart(1);
    assert_eq!(c.durable_commands(1), ["add 1", "add 2"]);
}

#[test]
fn slow_ports_take_their_time() {
    let mut c = led_by_node_1(Cluster::new(1).timers(Timers::On));
    c.disk_takes(1, Duration::from_millis(7));
    c.apply_takes(1, Duration::from_millis(20));
    c.snapshots_take(1, Duration::from_millis(500));
    let node = c.node_handle(1);
    c.block_on(node.propose("add 1".into())).unwrap();
    assert_eq!(c.now().0, 27_000_000);
    c.block_on(node.compact()).unwrap();
    assert_eq!(c.now().0, 547_000_000, "the capture is a batch of the state machine");
}

#[test]
fn snapshot_by_hand_is_written_or_fails() {
    let mut c = led_by_node_1(Cluster::new(1));
    c.snapshots_by_hand(1);
    c.compact(1);
    c.fail_snapshot(1);
    c.compact(1);
    c.expect_base(1, 0);
    c.complete_snapshot(1);
    c.expect_base(1, 1);
    assert_eq!(c.calls(1, PortCall::CreateSnapshot), 2);
}

#[test]
fn paused_node_does_nothing() {
    let mut c = led_by_node_1(Cluster::new(3).timers(Timers::On));
    let leader = c.node_handle(1);
    c.pause(1);
    let write = c.spawn(async move { leader.propose("add 1".into()).await });
    c.run_for(secs(1));
    assert_eq!((write.is_finished(), c.status(1).role), (false, RoleKind::Leader));
    c.resume(1);
    c.deliver_all();
    assert!(write.is_finished() && c.block_on(write).is_err());
    assert_eq!(c.status(1).role, RoleKind::Follower);
}

#[test]
fn no_timer_fires_while_timers_are_off() {
    let mut c = led_by_node_1(Cluster::new(3));
    c.advance(secs(3));
    let leader = c.node_handle(1);
    c.block_on(leader.status());
    assert_eq!(c.deliver_all(), 0);
    c.tick(1);
    assert!(c.deliver_all() > 0, "heartbeats are due");
}

#[test]
fn handle_serves_queries_and_requests_that_hosts_forward() {
    let mut c = led_by_node_1(Cluster::new(3));
    let (leader, follower) = (c.node_handle(1), c.node_handle(2));
    c.propose(1, "add 3");
    c.block_on(leader.propose("add 3".into())).unwrap();
    let mut read = || c.block_on(leader.read(Bytes::new(), Consistency::Linearizable));
    assert_eq!(read().unwrap().output, "6");
    c.fail_next(1, PortCall::Query);
    assert!(c.block_on(leader.read(Bytes::new(), Consistency::Linearizable)).is_err());
    let removal = MembershipChange::Remove { node: NodeId(3) };
    c.block_on(follower.change_membership_within(removal, None, secs(1))).unwrap();
    c.expect_members(1, "1 2");
    c.block_on(follower.shutdown());
    assert!(matches!(c.stop_reason(2), Some(StopReason::Shutdown)));
}

/// The cluster would not wait for another thread.
#[test]
fn queries_beside_the_state_machine_run_in_the_thread_of_the_test() {
    struct IsOwnThread;

    impl RequestTypes for IsOwnThread {
        type Command = ();
        type Output = ();
        type Query = ();
        type Answer = bool;
    }

    let (mut c, own) = (led_by_node_1(Cluster::new(3)), thread::current().id());
    let leader = TypedHandle::<IsOwnThread>::new(c.node_handle(1))
        .queries_beside(1, move |()| Ok(thread::current().id() == own));
    assert_eq!(c.block_on(leader.read(&())), Ok(true));
}

#[test]
fn futures_of_a_test_see_fences_and_streams() {
    let mut c = led_by_node_1(Cluster::new(3));
    let (old, new) = (c.node_handle(1), c.node_handle(2));
    let mut stream = new.commands(LogIndex(1));
    let term = old.leadership().term;
    c.block_on(old.propose_in_term(term, "add 1".into())).unwrap();
    c.elect(2);
    let fenced = c.block_on(new.propose_in_term(term, "add 2".into()));
    assert!(matches!(fenced, Err(ProposeError::OtherTerm { .. })));
    assert_eq!(c.block_on(stream.next()).unwrap().1, "add 1");
}

#[test]
fn builder_and_snapshot_options_reach_the_node() {
    let cluster = Cluster::new(1).whole_nodes().timers(Timers::On);
    let cluster = cluster.node_builder(|_, builder| builder.response_time_max(secs(1)));
    let mut c = led_by_node_1(cluster.snapshot_options(|_, options| options.disk(1, || Ok(0))));
    let node = c.node_handle(1);
    assert!(c.block_on(node.compact()).unwrap_err().to_string().contains("free some space"));
    c.apply_by_hand(1);
    let outcome = c.block_on(node.propose("add 1".into()));
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })) && c.now().0 < 2_000_000_000);
}

#[test]
fn equal_tests_have_equal_traces() {
    let table = || {
        let mut c = with_offer();
        c.crash(1, Crash::LoseUnsynced);
        c.run_for(secs(2));
        Format::Terminal.render(&c.trace())
    };
    assert_eq!(table(), table());
}

#[test]
fn what_cannot_be_done_is_refused_with_the_reason() {
    let mut c = led_by_node_1(Cluster::new(3));
    assert!(panic_of(|| drop(c.fork())).starts_with("fork is not for whole nodes"));
    assert!(panic_of(|| c.damage_snapshot(1)).contains("node 1 has no snapshot to damage"));
    let leader = c.node_handle(1);
    c.lose(append());
    let stuck = panic_of(|| drop(c.block_on(leader.propose("add 1".into()))));
    assert!(stuck.contains("no message is left to move"), "{stuck}");
    let of_cores = panic_of(|| Cluster::new(1).fail_next(1, PortCall::Flush));
    assert!(of_cores.starts_with("fail_next needs whole nodes"));
}

#[test]
fn cluster_can_be_shared_between_threads() {
    fn is_shareable(_: &(impl Send + Sync)) {}
    is_shareable(&Cluster::new(1).whole_nodes());
}

/// Returns the id of its node, and panics at the command `panic`.
struct Faulty(u64);

impl StateMachine for Faulty {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        assert!(command != "panic", "as requested");
        Ok(self.0.to_string().into())
    }

    fn flush(&mut self, _: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Ok(Bytes::new())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::new()))
    }

    fn restore(&mut self, _: LogId, _: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        Ok(())
    }
}

#[test]
fn rules_are_checked() {
    let mut c = Cluster::with(2, Faulty, |_| MemLogStore::new()).whole_nodes().without_panic();
    c.elect(1);
    c.propose(1, "anything");
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(c.violation().unwrap().rule, Rule::SameOutputs);

    let mut c = Cluster::new(3).whole_nodes().without_panic();
    c.force_role(1, RoleKind::Leader);
    c.force_role(2, RoleKind::Leader);
    assert_eq!(c.violation().unwrap().rule, Rule::ElectionSafety);
}

#[test]
fn panic_of_a_state_machine_fails_the_test() {
    let mut c = Cluster::with(1, Faulty, |_| MemLogStore::new()).whole_nodes();
    c.elect(1);
    let report = panic_of(|| _ = c.propose(1, "panic"));
    assert!(report.contains("the state machine panicked at entry 2: as requested"), "{report}");
}
