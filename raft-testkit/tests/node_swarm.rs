//! Random runs of whole nodes.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{Identity, LogId, LogIndex, NodeId};
use raft_testkit::node_swarm::{NodePlan, NodeSwarm, Workload};
use raft_testkit::trace::record::RecordKind;

/// Enough runs that every kind of event happens.
const RUNS: u64 = 60;

#[test]
fn nodes_keep_the_rules_whatever_fails() {
    let statistics = NodeSwarm::of_seeds(0..RUNS).run();
    assert_eq!(statistics.missing(), [""; 0], "{statistics}");
    assert_eq!(statistics.inputs.missing(), [""; 0], "{statistics}");
}

#[test]
fn paused_node_owes_no_response_however_long_the_pause() {
    let pause = r#"{"at_millis":1000,"node":3,"fault":"pause","millis":20000}"#;
    assert_eq!(NodeSwarm::of_seeds(0..0).carry_out(calm(pause)).unwrap().pauses, 1);
}

#[test]
fn equal_seeds_have_equal_runs() {
    let swarm = NodeSwarm::of_seeds(0..10);
    for seed in 0..tidy::usual_or_thorough(4, 10) {
        assert_eq!(swarm.digest(seed), swarm.digest(seed), "seed {seed}");
    }
    assert_ne!(swarm.digest(0), swarm.digest(1));
}

/// A plan without faults other than these lines.
fn calm(faults: &str) -> NodePlan {
    const CALM: &str = r#"{"seed":1,"nodes":3,"clients":1,"conditions":{"is_ordered":true,"lost":0,"duplicated":0,"delay_millis":3},"millis":9000,"log_faults":false,"command_faults":false,"broken_minority":false}"#;
    NodePlan::read(&mut format!("{CALM}\n{faults}").as_bytes()).expect("it is a plan")
}

/// The records of node 2 during a fault that lasts from 1 to 8 seconds, in six runs in which it falls behind.
fn count_during(fault: &str, is_counted: impl Fn(&RecordKind) -> bool) -> usize {
    let behind = r#"{"at_millis":1000,"node":2,"fault":"fall_behind","millis":2500}"#;
    let lasting = format!(r#"{{"at_millis":1000,"node":2,"millis":7000,{fault}}}"#);
    let plan = calm(&[behind, &lasting].join("\n"));
    let trace = |seed| NodeSwarm::of_seeds(0..0).trace(&NodePlan { seed, ..plan.clone() });
    let records: Vec<_> = (0..6).flat_map(|seed| trace(seed).records).collect();
    assert!(!records.iter().any(|it| matches!(it.kind, RecordKind::Violation { .. })));
    let during = records.iter().filter(|it| it.node == Some(NodeId(2)) && it.time <= 8_000_000_000);
    during.filter(|record| is_counted(&record.kind)).count()
}

const AMPLE_SPACE: &str = r#""fault":"full_disk","free_bytes":1048576"#;

#[test]
fn no_snapshot_is_installed_without_space_or_from_altered_data() {
    let installs =
        |fault| count_during(fault, |it| matches!(it, RecordKind::SnapshotInstalled { .. }));
    assert!(installs(AMPLE_SPACE) > 0);
    assert_eq!(installs(r#""fault":"full_disk","free_bytes":1"#), 0);
    assert_eq!(installs(r#""fault":"corrupt_transfers""#), 0);
}

#[test]
fn node_that_a_failing_call_has_stopped_starts_again_when_the_fault_ends() {
    let restarts = |fault| count_during(fault, |it| *it == RecordKind::Restarted);
    assert_eq!(restarts(AMPLE_SPACE), 0);
    assert!(restarts(r#""fault":"fail_next","call":"flush""#) > 0);
    assert!(restarts(r#""fault":"full_disk","free_bytes":0"#) > 0);
}

#[test]
fn writes_are_reported_again() {
    let reports = |fault| count_during(fault, |it| matches!(it, RecordKind::PersistDone { .. }));
    assert!(2 * reports(r#""fault":"report_again""#) > 3 * reports(AMPLE_SPACE));
}

/// If a leader is held back, another node leads meanwhile. What arrives from the first one afterwards changes nothing.
#[test]
fn messages_that_are_held_back_arrive_too_late() {
    let leaders_with =
        |fault: &str| NodeSwarm::of_seeds(0..1).carry_out(calm(fault)).unwrap().leaders;
    assert_eq!(leaders_with(""), 1);
    let leaders = [(1, "2,3"), (2, "1,3"), (3, "1,2")].map(|(node, others)| {
        leaders_with(&format!(
            r#"{{"at_millis":4000,"node":{node},"fault":"hold_back","to":[{others}],"millis":4000}}"#
        ))
    });
    assert_eq!(leaders.iter().sum::<u64>(), 4, "{leaders:?}");
}

/// Counts writes. After a restore `lost` of them are missing.
struct MisrestoredCount {
    count: u64,
    lost: u64,
}

struct Misrestored {
    lost: u64,
}

fn encode(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

impl Workload for Misrestored {
    fn open(&self, _identity: Identity) -> Result<Box<dyn StateMachine>, StorageFailure> {
        Ok(Box::new(MisrestoredCount { count: 0, lost: self.lost }))
    }

    fn write(&self, number: u64) -> Bytes {
        encode(number)
    }

    fn read(&self) -> Bytes {
        Bytes::new()
    }

    fn writes_in(&self, output: &Bytes) -> Option<u64> {
        decode(output)
    }
}

impl StateMachine for MisrestoredCount {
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

    fn apply(&mut self, _id: LogId, _command: &Bytes) -> Result<Bytes, ApplyError> {
        self.count += 1;
        Ok(encode(self.count))
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _query: &Bytes) -> Result<Bytes, QueryError> {
        Ok(encode(self.count))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(encode(self.count)))
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let captured = source.read_to_end(8)?;
        self.count = decode(&captured).unwrap_or(0).saturating_sub(self.lost);
        Ok(())
    }
}

#[test]
fn failing_run_becomes_a_short_plan_that_repeats_it() {
    let swarm = NodeSwarm::of_seeds(0..RUNS).workload(|| Misrestored { lost: 1 });
    let (_, failure) = swarm.search();
    let failure = failure.expect("nodes restore snapshots in every run");
    let first = failure.plan.clone();
    let failure = swarm.shrink(failure);
    assert!(failure.violation.starts_with("all nodes return the same outputs"), "{failure}");
    assert!(
        5 * failure.plan.faults.len() <= first.faults.len(),
        "{} of {}",
        failure.plan.faults.len(),
        first.faults.len()
    );
    let last = failure.trace.records.last().map(|record| &record.kind);
    assert!(matches!(last, Some(RecordKind::Violation { .. })), "{last:?}");

    let mut text = Vec::new();
    failure.plan.write(&mut text).unwrap();
    let plan = NodePlan::read(&mut &text[..]).unwrap();
    assert_eq!(plan, failure.plan);
    let repeated = swarm.carry_out(plan).unwrap_err();
    assert_eq!(*repeated, failure);
}

/// A state machine that is not deterministic may pass the run that records the trace.
#[test]
fn failure_that_does_not_repeat_is_reported() {
    let lost = AtomicU64::new(1);
    let only_once = move || Misrestored { lost: lost.swap(0, Ordering::Relaxed) };
    let swarm = NodeSwarm::of_seeds(0..1).workload(only_once);
    let failure = swarm.shrink(swarm.search().1.expect("the first run fails"));
    assert!(failure.violation.starts_with("all nodes return the same outputs"), "{failure}");
    assert!(failure.violation.ends_with("the run is not deterministic"), "{failure}");
    failure.save().expect("a trace without records can be written");
}

#[test]
fn plan_with_a_mistake_is_refused_with_its_place() {
    let mut text = Vec::new();
    NodePlan::of_seed(0).write(&mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    let read = |text: &str| NodePlan::read(&mut text.as_bytes()).unwrap_err().to_string();
    assert_eq!(read(""), "a plan has at least one line");
    assert!(
        read(&text.replacen("at_millis", "at", 1)).starts_with("line 2: missing field `at_millis`")
    );
    let unknown = text.replacen("\"node\":", "\"node\":9", 1);
    assert!(read(&unknown).contains(" ms names node 9"), "{}", read(&unknown));
}
