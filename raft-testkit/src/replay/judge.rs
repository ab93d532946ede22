//! The simulator judges the diagnosis: it injects one fault, and the answers must name that fault and no other.
//!
//! The judge reads the text of the answers, as an operator does. A crashed process leaves no recording.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::recording::{self, Cause};

use super::{Incident, Replay};
use crate::PortCall;
use crate::node_swarm::{
    Admission, Conditions, Fault, NodePlan, NodeSwarm, PlannedChange, PlannedFault, RequiredVersion,
};

/// Add more for a longer trial. The rings hold a whole run if a seed leaves 2 when divided by 3.
const SEEDS: [u64; 1] = [20];
const FAULT_AT_MILLIS: u64 = 2500;
const FAULT_MILLIS: u64 = 4000;
const RUN_MILLIS: u64 = 9000;

/// The wordings of a cause. `#` is the node that has it, and `?` is any node.
type Claim = &'static [&'static str];

const KILLED: Claim = &["node # started again after up to", "node # ended abruptly"];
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
const CLAIMS: [Claim; 19] = [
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
    /// Some answer names a fault that was not injected, or another node.
    Wrong,
    /// The kind disturbs no healthy cluster, and there is no incident. Counts neither for nor against the diagnosis.
    Harmless,
}

#[test]
fn nine_of_ten_injected_faults_are_named_and_none_wrongly() {
    let (mut counts, mut table) = (BTreeMap::new(), String::new());
    for seed in SEEDS {
        let healthy = incidents(&plan(seed, Vec::new()));
        let [election] = &healthy[..] else { panic!("seed {seed} without a fault: {healthy:#?}") };
        let leader = (1..=3).find(|id| election.title.starts_with(&format!("node {id}"))).unwrap();
        let [leader, one, other] = [0, 1, 2].map(|after| NodeId((leader + after - 1) % 3 + 1));
        let places =
            [("leader", vec![leader]), ("follower", vec![one]), ("majority", vec![one, other])];
        for (kind, fault) in faults(&[]).iter().enumerate() {
            let (place_count, truth) = truth(fault);
            for (place, nodes) in &places[..place_count] {
                let fault = &faults(nodes)[kind];
                let planned =
                    |&node| PlannedFault { at_millis: FAULT_AT_MILLIS, node, fault: fault.clone() };
                let mut incidents = incidents(&plan(seed, nodes.iter().map(planned).collect()));
                incidents.retain(|it| it.kind != election.kind);
                let (verdict, answer) = judge(&incidents, truth, nodes);
                *counts.entry(verdict).or_insert(0) += 1;
                writeln!(table, "{verdict:?}\t{seed} {place} {nodes:?}\t{fault:?}\t{answer}")
                    .unwrap();
            }
        }
    }
    println!("{table}{counts:?}");
    let count = |verdict| counts.get(&verdict).copied().unwrap_or(0);
    assert_eq!(count(Verdict::Wrong), 0);
    assert!(count(Verdict::Named) >= 9 * count(Verdict::Unnamed));
}

#[test]
fn healthy_cluster_has_no_outage_whatever_its_size_and_load() {
    for (nodes, clients) in [(1, 0), (1, 4), (3, 0), (5, 4)] {
        let incidents = incidents(&NodePlan { nodes, clients, ..plan(SEEDS[0], Vec::new()) });
        assert_eq!(incidents.len(), 1, "{nodes} nodes, {clients} clients: {incidents:#?}");
    }
}

/// At how many of the three places a fault makes sense, and what is true then. The first claim names the fault; the others
/// are parts or results of it. A new kind needs an entry in [`faults`] too.
fn truth(fault: &Fault) -> (usize, &'static [Claim]) {
    match fault {
        Fault::Crash { .. } => (3, &[KILLED]),
        Fault::ShutDown { .. } => (3, &[SHUT_DOWN]),
        Fault::Pause { .. } => (3, &[PAUSED]),
        // This slows down the storage of the state machine too.
        Fault::SlowDisk { .. } => (3, &[DISK, MACHINE]),
        Fault::HangDisk { .. } => (3, &[DISK]),
        Fault::HangMachine { .. } | Fault::SlowMachine { .. } => (3, &[MACHINE]),
        Fault::Clock { .. } => (2, &[CLOCK]),
        Fault::Cut { both_directions: true, .. } => (3, &[BOTH_WAYS]),
        Fault::FallBehind { .. } => (2, &[BOTH_WAYS]),
        Fault::Cut { .. } | Fault::HoldBack { .. } => (3, &[ONE_WAY]),
        Fault::Network { .. } => (1, &[POOR_LINK]),
        Fault::Transfer => (1, &[REQUESTED]),
        Fault::Demote { .. } => (2, &[DEMOTED, MEMBERS]),
        Fault::Remove { .. } => (2, &[REMOVED, DEMOTED, MEMBERS, REFUSED]),
        Fault::Request { .. } => (2, &[PRIORITY, MEMBERS]),
        Fault::LoseDisks { .. } | Fault::Replace { .. } => {
            (2, &[LOST_DATA, KILLED, MEMBERS, DEMOTED, REFUSED])
        }
        Fault::Rival { .. } => (1, &[BOTH_WAYS, MEMBERS]),
        Fault::FullDisk { .. } => (3, &[NO_SPACE, LOG_FAILED]),
        Fault::FailNext { call: PortCall::Persist, .. } => (3, &[LOG_FAILED]),
        Fault::FailNext { .. } => (3, &[MACHINE_FAILED]),
        Fault::Compact
        | Fault::Capture
        | Fault::SlowSnapshotStore { .. }
        | Fault::DamageSnapshots
        | Fault::DeleteSnapshots
        | Fault::LateOffers { .. }
        | Fault::CorruptTransfers { .. }
        | Fault::ReportAgain { .. } => (2, &[]),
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

/// The incidents of a run, without those of the removal with which every run ends.
fn incidents(plan: &NodePlan) -> Vec<Incident> {
    let files = NodeSwarm::of_seeds(0..0).recording(plan);
    let replay = Replay::of(without_crashed(&files, plan.nodes)).unwrap();
    assert!(replay.defect().is_none(), "{plan:?}");
    let is_earlier = |it: &&Incident| it.time < Duration::from_millis(RUN_MILLIS - 500);
    replay.incidents().iter().filter(is_earlier).cloned().collect()
}

/// Keeps the last processes, which ran at the end, and those that recorded their stop.
fn without_crashed(mut files: &[u8], nodes: u64) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(start) = files.windows(9).rposition(|it| it == b"RAFT-RECH") {
        let file = files.split_off(start..).unwrap().to_vec();
        if (kept.len() as u64) < nodes
            || recording::read(file.clone().into()).unwrap().parts[0].label.cause != Cause::Request
        {
            kept.push(file);
        }
    }
    kept.concat()
}

/// The verdict, and the answer that decides it.
fn judge<'a>(incidents: &'a [Incident], truth: &[Claim], nodes: &[NodeId]) -> (Verdict, &'a str) {
    let wordings = |claims: &[Claim], nodes: &[NodeId]| -> Vec<String> {
        let all = claims
            .concat()
            .into_iter()
            .flat_map(|it| nodes.iter().map(move |node| it.replace('#', &node.to_string())));
        all.flat_map(|it| ["1", "2", "3"].map(|any| it.replace('?', any))).collect()
    };
    let says = |incident: &Incident, any: &[String]| {
        let answer = incident.answer.to_lowercase();
        any.iter().any(|it| answer.contains(it))
    };
    let (mut untrue, all_true) =
        (wordings(&CLAIMS, &[1, 2, 3].map(NodeId)), wordings(truth, nodes));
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
