//! The simulator judges the diagnosis: it injects one fault, and the answers must name that fault and no other.
//!
//! The judge reads the text of the answers, as an operator does. A crashed process leaves no recording.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]
#![expect(clippy::print_stdout, reason = "a failure shows the table of the verdicts")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::recording::{self, Cause};
use raft_testkit::PortCall;
use raft_testkit::node_swarm::{
    Admission, Conditions, Fault, NodePlan, NodeSwarm, PlannedChange, PlannedFault, RequiredVersion,
};
use raft_testkit::replay::{Incident, IncidentKind, Replay};
use raft_testkit::trace::record::{CommandOutcome, RecordKind, Role, Trace};

/// With this seed the rings hold a whole run.
const SEED: u64 = 20;
/// With this seed the rings wrap.
const SEED_OF_SMALL_RINGS: u64 = 18;
/// The times of a replay and of the simulator may differ by so much.
const TOLERANCE: Duration = Duration::from_millis(200);
/// So long a time without an acknowledged write needs an outage.
const WRITE_GAP: Duration = Duration::from_secs(2);
const FAULT_AT_MILLIS: u64 = 2500;
const FAULT_MILLIS: u64 = 4000;
const RUN_MILLIS: u64 = 9000;

/// The wordings of a cause. `#` is the node that has it, and `?` is any other node.
type Claim = &'static [&'static str];

const KILLED: Claim = &["node # ended abruptly"];
const RESTARTED: Claim = &["node # started again"];
const STOPPED: Claim = &["node # stopped"];
const OUTGOING: Claim = &["link from node # to node ? failed"];
const INCOMING: Claim = &["link from node ? to node # failed"];
const SNAPSHOT: Claim =
    &["snapshot of node # did not reach node ?", "snapshot of node ? did not reach node #"];
const CUT_OFF: &[Claim] = &[BOTH_WAYS, OUTGOING, INCOMING];
const SHUT_DOWN: Claim = &["node # was shut down"];
const PAUSED: Claim = &["node # did not run"];
const DISK: Claim = &["node #'s disk had been syncing"];
const MACHINE: Claim = &["node #'s state machine kept", "node # reported that its state machine"];
const CLOCK: Claim = &["node #'s clock"];
const ONE_WAY: Claim = &["link from node # to node ? failed in that direction only"];
const BOTH_WAYS: Claim = &[
    "between node # and node ? failed",
    "between node ? and node # failed",
    "between them failed",
];
const POOR_LINK: Claim = &["was slow or lost packets"];
const REQUESTED: Claim = &[" on request"];
const DEMOTED: Claim = &[
    "demoted node #",
    "took the vote of node #",
    "node # stepped down, because it is no longer a voter",
];
const REMOVED: Claim = &["removed node #"];
const PRIORITY: Claim = &["the priority of node #"];
const MEMBERS: Claim = &["a membership change"];
const LOST_DATA: Claim = &["node # lost its data"];
const REFUSED: Claim = &["of node # to node ? was refused", "of node ? to node # was refused"];
const NO_SPACE: Claim = &[
    "node # reported that its disk has less free space",
    "node # stopped, because its log store failed (the disk is full",
    "node # stopped because its log store failed (the disk is full",
];
const LOG_FAILED: Claim =
    &["node # stopped, because its log store", "node # stopped because its log store"];
const MACHINE_FAILED: Claim =
    &["node # stopped, because its state machine", "node # stopped because its state machine"];
const CLAIMS: [Claim; 23] = [
    SNAPSHOT,
    RESTARTED,
    STOPPED,
    OUTGOING,
    KILLED,
    SHUT_DOWN,
    PAUSED,
    DISK,
    MACHINE,
    CLOCK,
    ONE_WAY,
    BOTH_WAYS,
    POOR_LINK,
    REQUESTED,
    DEMOTED,
    REMOVED,
    PRIORITY,
    MEMBERS,
    LOST_DATA,
    REFUSED,
    NO_SPACE,
    LOG_FAILED,
    MACHINE_FAILED,
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Verdict {
    /// The main answer names the fault at each of its nodes.
    Named,
    Unnamed,
    /// Some answer names a fault that was not injected, or another node, or the outages contradict the client.
    Wrong,
    /// The kind disturbs no healthy cluster, and there is no incident. Counts neither for nor against the diagnosis.
    Harmless,
}

/// What the replay and the simulator say about one run.
struct Run {
    /// Without the first election, and the removal with which every run ends.
    incidents: Vec<Incident>,
    /// The simulator's time at which the recording starts.
    start: Duration,
    trace: Trace,
}

#[test]
fn most_injected_faults_are_named_and_none_wrongly() {
    assert!(named_faults(SEED, 3) >= 58);
}

#[test]
fn no_fault_is_named_wrongly_after_the_rings_have_wrapped() {
    let (places, named) = tidy::usual_or_thorough((1, 1), (3, 5));
    assert!(named_faults(SEED_OF_SMALL_RINGS, places) >= named);
}

#[test]
fn healthy_cluster_has_no_outage_whatever_its_size_and_load() {
    for (nodes, clients) in [(1, 0), (1, 4), (3, 0), (5, 4)] {
        let incidents = run(&NodePlan { nodes, clients, ..plan(SEED, Vec::new()) }).incidents;
        assert!(incidents.is_empty(), "{nodes} nodes, {clients} clients: {incidents:#?}");
    }
}

#[test]
fn one_run_gives_the_trace_and_the_recording_of_two() {
    let (swarm, plan) = (NodeSwarm::of_seeds(0..0), plan(SEED, Vec::new()));
    let (trace, recording) = swarm.trace_and_recording(&plan);
    assert!(trace == swarm.trace(&plan) && !trace.records.is_empty());
    // The files of the processes that end with the run are in any order.
    let [one, other] = [recording, swarm.recording(&plan)].map(|it| Replay::of(it).unwrap());
    assert_eq!((one.steps(), one.length()), (other.steps(), other.length()));
    assert!(one.steps() > 0);
}

/// Injects each fault at up to so many places, prints the verdicts, and fails at a wrong answer.
fn named_faults(seed: u64, places_max: usize) -> usize {
    let (mut counts, mut table) = (BTreeMap::new(), String::new());
    let healthy = run(&plan(seed, Vec::new()));
    assert_eq!(healthy.start > TOLERANCE, seed == SEED_OF_SMALL_RINGS);
    assert!(healthy.incidents.is_empty(), "{:#?}", healthy.incidents);
    let elected = healthy
        .trace
        .records
        .iter()
        .find(|it| matches!(it.kind, RecordKind::RoleChanged { to: Role::Leader, .. }));
    let leader = elected.unwrap().node.unwrap().get();
    let [leader, one, other] = [0, 1, 2].map(|after| NodeId((leader + after - 1) % 3 + 1));
    let places =
        [("leader", vec![leader]), ("follower", vec![one]), ("majority", vec![one, other])];
    for (kind, fault) in faults(&[]).iter().enumerate() {
        let (place_count, truth) = truth(fault);
        let is_of_receiver =
            matches!(fault, Fault::CorruptTransfers { .. } | Fault::LateOffers { .. });
        for (place, nodes) in
            places.iter().skip(is_of_receiver.into()).take(place_count.min(places_max))
        {
            let fault = &faults(nodes)[kind];
            let at = |node, fault| PlannedFault { at_millis: FAULT_AT_MILLIS, node, fault };
            let mut planned: Vec<_> = nodes.iter().map(|&node| at(node, fault.clone())).collect();
            let mut all_true = wordings(truth, nodes);
            // Only a follower that lags needs a snapshot.
            if truth == [SNAPSHOT] {
                planned.push(at(one, Fault::FallBehind { millis: FAULT_MILLIS / 2 }));
                all_true.extend(wordings(CUT_OFF, &[one]));
            }
            let run = run(&plan(seed, planned));
            let contradiction = contradiction(&run);
            let (verdict, answer) = contradiction.as_deref().map_or_else(
                || judge(&run.incidents, truth, nodes, &all_true),
                |it| (Verdict::Wrong, it),
            );
            *counts.entry(verdict).or_insert(0) += 1;
            let start = run.start;
            writeln!(table, "{verdict:?}\t{place} {nodes:?} from {start:.1?}\t{fault:?}\t{answer}")
                .unwrap();
        }
    }
    println!("{table}seed {seed}: {counts:?}");
    assert_eq!(counts.get(&Verdict::Wrong), None);
    counts[&Verdict::Named]
}

/// At how many of the three places a fault makes sense, and what is true then. The first claim names the fault; the others
/// are parts or results of it. A new kind needs an entry in [`faults`] too.
fn truth(fault: &Fault) -> (usize, &'static [Claim]) {
    match fault {
        Fault::Crash { .. } => (3, &[KILLED, RESTARTED]),
        Fault::ShutDown { .. } => (3, &[SHUT_DOWN, STOPPED, RESTARTED]),
        Fault::Pause { .. } => (3, &[PAUSED]),
        // This slows down the storage of the state machine too.
        Fault::SlowDisk { .. } => (3, &[DISK, MACHINE]),
        Fault::HangDisk { .. } => (3, &[DISK]),
        Fault::HangMachine { .. } | Fault::SlowMachine { .. } => (3, &[MACHINE]),
        Fault::Clock { .. } => (2, &[CLOCK]),
        Fault::Cut { both_directions: true, .. } => (3, CUT_OFF),
        Fault::FallBehind { .. } => (2, CUT_OFF),
        Fault::Cut { .. } | Fault::HoldBack { .. } => (3, &[ONE_WAY, OUTGOING]),
        Fault::Network { .. } => (1, &[POOR_LINK]),
        Fault::Transfer => (1, &[REQUESTED]),
        Fault::Demote { .. } => (2, &[DEMOTED, MEMBERS]),
        Fault::Remove { .. } => (2, &[REMOVED, DEMOTED, MEMBERS, REFUSED]),
        Fault::Request { .. } => (2, &[PRIORITY, MEMBERS]),
        Fault::LoseDisks { .. } | Fault::Replace { .. } => {
            (2, &[LOST_DATA, KILLED, RESTARTED, MEMBERS, DEMOTED, REFUSED])
        }
        Fault::Rival { .. } => (1, &[BOTH_WAYS, OUTGOING, INCOMING, MEMBERS]),
        Fault::FullDisk { .. } => (3, &[NO_SPACE, LOG_FAILED, STOPPED, RESTARTED]),
        Fault::FailNext { call: PortCall::Persist, .. } => (3, &[LOG_FAILED, STOPPED, RESTARTED]),
        Fault::FailNext { .. } => (3, &[MACHINE_FAILED, STOPPED, RESTARTED]),
        Fault::SlowSnapshotStore { .. }
        | Fault::DamageSnapshots
        | Fault::DeleteSnapshots
        | Fault::CorruptTransfers { .. }
        | Fault::LateOffers { .. } => (1, &[SNAPSHOT]),
        Fault::Compact | Fault::Capture | Fault::ReportAgain { .. } => (2, &[]),
        other => panic!("{other:?} has no truth yet"),
    }
}

/// Each kind of fault, for these nodes.
fn faults(nodes: &[NodeId]) -> Vec<Fault> {
    let (millis, down_millis) = (FAULT_MILLIS, FAULT_MILLIS);
    let to = || (1..=3).map(NodeId).filter(|it| !nodes.contains(it)).collect();
    let change = PlannedChange::SetPriority { priority: 200 };
    vec![
        Fault::Crash { down_millis },
        Fault::ShutDown { down_millis },
        Fault::Pause { millis },
        Fault::SlowDisk { work_millis_max: 1000, millis },
        Fault::HangDisk { millis },
        Fault::HangMachine { millis },
        Fault::SlowMachine { work_millis_min: 400, millis },
        Fault::Clock { jump_millis: 3000, percent: 100 },
        Fault::Clock { jump_millis: 0, percent: 150 },
        Fault::Cut { to: to(), both_directions: true, millis },
        Fault::Cut { to: to(), both_directions: false, millis },
        Fault::HoldBack { to: to(), millis },
        Fault::FallBehind { millis },
        Fault::Network {
            conditions: Conditions { is_ordered: false, lost: 400, ..Conditions::GOOD },
        },
        Fault::Network {
            conditions: Conditions { is_ordered: false, delay_millis: 300, ..Conditions::GOOD },
        },
        Fault::Transfer,
        Fault::Demote { with: None, millis: RUN_MILLIS },
        Fault::Remove { millis: RUN_MILLIS },
        Fault::Request { change, version: RequiredVersion::Any, restored_after_millis: None },
        Fault::LoseDisks { down_millis: 1000 },
        Fault::Replace { admission: Admission::InSet, down_millis: 1000, is_promoted: true },
        Fault::Rival { commands: 5, returns: false, millis },
        Fault::FullDisk { free_bytes: 0, millis },
        Fault::FailNext { call: PortCall::Persist, millis },
        Fault::FailNext { call: PortCall::Apply, millis },
        Fault::Compact,
        Fault::Capture,
        Fault::SlowSnapshotStore { work_millis_min: 1000, millis },
        Fault::DamageSnapshots,
        Fault::DeleteSnapshots,
        Fault::LateOffers { millis },
        Fault::CorruptTransfers { millis },
        Fault::ReportAgain { millis },
    ]
}

fn plan(seed: u64, faults: Vec<PlannedFault>) -> NodePlan {
    NodePlan {
        seed,
        nodes: 3,
        clients: 1,
        conditions: Conditions::GOOD,
        millis: RUN_MILLIS,
        log_faults: false,
        command_faults: false,
        broken_minority: false,
        faults,
    }
}

fn run(plan: &NodePlan) -> Run {
    let (trace, files) = NodeSwarm::of_seeds(0..0).trace_and_recording(plan);
    let replay = Replay::of(without_crashed(&files, plan)).unwrap();
    assert!(replay.defect().is_none(), "{plan:?}");
    let last = trace.records.iter().rfind(|it| {
        matches!(
            it.kind,
            RecordKind::MessageHandled | RecordKind::TimerFired | RecordKind::PersistDone { .. }
        )
    });
    let start = Duration::from_nanos(last.unwrap().time).saturating_sub(replay.length());
    let counts = |it: &&Incident| {
        start + it.time < Duration::from_millis(RUN_MILLIS - 500)
            && it.kind != IncidentKind::Election(raft_core::Term(1))
    };
    Run { incidents: replay.incidents().iter().filter(counts).cloned().collect(), start, trace }
}

/// From the request to the response of each acknowledged write.
fn acknowledged_writes(trace: &Trace) -> Vec<Range<u64>> {
    let (mut started, mut writes) = (BTreeMap::new(), Vec::new());
    for record in &trace.records {
        if let RecordKind::CommandStarted { command, text } = &record.kind
            && text.starts_with("write")
        {
            started.insert(command, record.time);
        } else if let RecordKind::CommandDone { command, outcome: CommandOutcome::Applied(_) } =
            &record.kind
        {
            writes.extend(started.get(command).map(|&start| start..record.time));
        }
    }
    writes
}

/// A write that succeeded within an outage of the cluster, or a long gap between writes without any outage although the
/// rings hold the whole run.
fn contradiction(run: &Run) -> Option<String> {
    let (writes, start) = (acknowledged_writes(&run.trace), nanos(run.start));
    assert!(!writes.is_empty());
    let outages = || run.incidents.iter().filter(|it| it.kind == IncidentKind::Outage);
    let of_cluster = outages().filter(|it| it.title.starts_with("the cluster"));
    for (outage, gap) in of_cluster.flat_map(|it| it.gaps().map(move |gap| (it, gap))) {
        let times = start + nanos(gap.start + TOLERANCE)..start + nanos(gap.end) - nanos(TOLERANCE);
        if let Some(write) =
            writes.iter().find(|it| times.contains(&it.start) && times.contains(&it.end))
        {
            return Some(format!(
                "a write succeeded at {write:?}, within {times:?}: {}",
                outage.answer
            ));
        }
    }
    let mut gaps = writes.windows(2).map(|it| it[0].end..it[1].end.min(RUN_MILLIS * 1_000_000));
    let is_missed = |gap: &Range<u64>| {
        run.start < TOLERANCE
            && !waits_at_follower(&run.trace, gap)
            && !makes_no_request(&run.trace, gap)
            && gap.end >= gap.start + nanos(WRITE_GAP)
            && !outages()
                .map(Incident::span)
                .any(|it| start + nanos(it.start) < gap.end && gap.start < start + nanos(it.end))
    };
    let titles: Vec<_> = run.incidents.iter().map(|it| (it.time, &it.title)).collect();
    gaps.find(is_missed).map(|gap| format!("no outage at {gap:?}: {titles:?}"))
}

/// Whether half of a gap lies between one response to the only client and its next request.
fn makes_no_request(trace: &Trace, gap: &Range<u64>) -> bool {
    let mut done = None;
    trace.records.iter().filter(|it| (gap.start..=gap.end).contains(&it.time)).any(|record| {
        if matches!(record.kind, RecordKind::CommandDone { .. }) {
            done = Some(record.time);
        }
        matches!(record.kind, RecordKind::CommandStarted { .. })
            && done.take().is_some_and(|done| gap.start + 2 * (record.time - done) >= gap.end)
    })
}

/// Whether the only client spent half of a gap waiting for nodes that did not lead. The cluster may have served then.
fn waits_at_follower(trace: &Trace, gap: &Range<u64>) -> bool {
    let (mut leader, mut since, mut waited) = (None, gap.start, 0);
    for record in trace.records.iter().take_while(|it| it.time <= gap.end) {
        if let RecordKind::RoleChanged { to: Role::Leader, .. } = record.kind {
            (leader, since) = (record.node, record.time);
        } else if let RecordKind::CommandStarted { .. } = record.kind {
            since = record.time;
        } else if matches!(record.kind, RecordKind::CommandDone { .. }) && record.node != leader {
            waited += record.time.saturating_sub(since.max(gap.start));
        }
    }
    gap.start + 2 * waited >= gap.end
}

/// Keeps the last processes, which ran at the end, and those that recorded their stop. With small rings only the wall
/// clock could place the latter, and the simulator has none.
fn without_crashed(mut files: &[u8], plan: &NodePlan) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(start) = files.windows(9).rposition(|it| it == b"RAFT-RECH") {
        let file = files.split_off(start..).unwrap().to_vec();
        if (kept.len() as u64) < plan.nodes
            || plan.seed != SEED_OF_SMALL_RINGS
                && recording::read(file.clone().into()).unwrap().parts[0].label.cause
                    != Cause::Request
        {
            kept.push(file);
        }
    }
    kept.concat()
}

fn wordings(claims: &[Claim], nodes: &[NodeId]) -> Vec<String> {
    let others = || (1..=3).map(NodeId).filter(|it| !nodes.contains(it));
    let all = claims
        .concat()
        .into_iter()
        .flat_map(|it| nodes.iter().map(move |node| it.replace('#', &node.to_string())));
    all.flat_map(|it| others().map(move |other| it.replace('?', &other.to_string()))).collect()
}

/// The verdict, and the answer that decides it.
fn judge<'a>(
    incidents: &'a [Incident],
    truth: &[Claim],
    nodes: &[NodeId],
    all_true: &[String],
) -> (Verdict, &'a str) {
    let says = |incident: &Incident, any: &[String]| {
        let answer = incident.answer.to_lowercase();
        any.iter().any(|it| answer.contains(it))
    };
    let mut untrue = [1, 2, 3].map(|node| wordings(&CLAIMS, &[NodeId(node)])).concat();
    untrue.retain(|it| !all_true.contains(it));
    if let Some(wrong) = incidents.iter().find(|it| says(it, &untrue)) {
        return (Verdict::Wrong, &wrong.answer);
    }
    let Some(main) = incidents.iter().max_by_key(|it| it.rank()) else {
        return (if truth.is_empty() { Verdict::Harmless } else { Verdict::Unnamed }, "");
    };
    let is_named = |claim| nodes.iter().all(|&node| says(main, &wordings(&[claim], &[node])));
    (
        if truth.first().copied().is_some_and(is_named) {
            Verdict::Named
        } else {
            Verdict::Unnamed
        },
        &main.answer,
    )
}

fn nanos(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap()
}
