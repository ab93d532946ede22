//! The one place that finds what is wrong with a node. Status, explanations, probes, the report of a host and the
//! question whether a member may be stopped all take their findings from here.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use raft_core::{
    FollowerFinding, Membership, NodeId, Priority, ProgressKind, ProgressStatus, RoleKind,
};

use crate::history::HistoryStatus;
use crate::managed::view::ViewState;
use crate::observation::exclusion::Exclusion;
use crate::observation::explanation::{HostFinding, HostInsight, RefusedSnapshot};
use crate::observation::health::Health;
use crate::observation::problem::{Problem, ProblemKind};
use crate::observation::stop_evidence::{LeaderEvidence, MemberEvidence};
use crate::observation::transfers::TransferDirection;
use crate::observation::vitals::Vitals;
use crate::shared::{PublishedStatus, Shared};

/// What the host of a node finds now, and what its driver has found.
pub(crate) fn findings(shared: &Shared, vitals: &Vitals) -> Vec<HostFinding> {
    let stopped = shared.stopped.get().map(|it| HostFinding::Stopped { reason: it.to_string() });
    let is_running = stopped.is_none();
    let mut found = Vec::from_iter(stopped);
    found.extend(shared.divergences.get().into_iter().map(HostFinding::Diverged));
    let history = shared.history.get();
    found.extend(repairs(&history).map(HostFinding::Problem));
    found.extend(roles(&history).map(HostFinding::Problem));
    // A repair needs no operator, or says itself what one has to do.
    found.extend(exclusion(shared).filter(|_| history.repair.is_none()).map(HostFinding::Excluded));
    if let Some(view) = &shared.managed {
        let ViewState { version, waits_for_command: needs_command, .. } = *view.state();
        let pending = HostFinding::UpgradePending { version, needs_command };
        found.extend((version < view.version_max).then_some(pending));
    }
    let conflict = |(node, conflict)| HostFinding::Conflict { node, conflict };
    found.extend(history.others.into_iter().map(conflict));
    found.extend(history.replaced_state.map(HostFinding::ReplacedState));
    let health = Some(shared.health.get()).filter(|it| *it != Health::Healthy && is_running);
    found.extend(health.map(HostFinding::Unhealthy));
    found.extend(refused_snapshots(shared).into_iter().map(HostFinding::SnapshotRefused));
    let transport = shared.service_messages.transport().filter(|_| is_running);
    let unconnected = transport.map(|it| it.unconnected_peers()).unwrap_or_default();
    let is_connected = |node| unconnected.iter().all(|(other, _)| *other != node);
    // A host whose log stalls counts all its peers as lost.
    let is_stalled = vitals.problems.iter().any(|it| it.kind == ProblemKind::DiskStalled);
    found.extend(
        out_of_reach(shared, is_connected).filter(|_| !is_stalled).map(HostFinding::Problem),
    );
    let finding = |(node, last_error)| HostFinding::PeerUnconnected { node, last_error };
    found.extend(unconnected.into_iter().map(finding));
    found.extend(further_problems(shared, vitals).map(HostFinding::Problem));
    for insight in insights(shared) {
        insight.explain(&mut found);
    }
    found
}

/// The findings that need an operator, the most urgent first.
pub(crate) fn problems(shared: &Shared, findings: &[HostFinding]) -> Vec<Problem> {
    let membership = Arc::clone(&shared.membership.known().membership);
    // A program knows more of a matter than the library, and its findings are the last.
    let problems = findings.iter().rev().filter_map(|finding| {
        let problem = finding.problem(&membership)?;
        Some(Problem { text: reword(shared, finding).unwrap_or(problem.text), ..problem })
    });
    let mut problems = Vec::from_iter(problems);
    problems.sort_by_key(|it| (it.kind, it.node));
    // The most urgent problem of a voter is the cause of its others.
    let mut named = BTreeSet::new();
    problems.retain(|it| it.node.is_none_or(|node| named.insert(node)));
    problems
}

/// What this node says to a member that asks whether another one may be stopped.
pub(crate) fn evidence(shared: &Shared, status: &PublishedStatus) -> MemberEvidence {
    let vitals = status.vitals();
    let findings = findings(shared, &vitals);
    let unfit = problems(shared, &findings).into_iter().find(|it| it.kind.makes_unfit());
    let leaves = shared.is_leaving() || shared.health.get() == Health::Leaving;
    let leaves = leaves.then(|| Health::Leaving.to_string());
    let withdrawn = status.is_withdrawn.then(|| "it has just withdrawn as the leader".to_owned());
    let unconnected = findings.iter().filter_map(|found| {
        if let HostFinding::PeerUnconnected { node, .. } = found { Some(*node) } else { None }
    });
    MemberEvidence {
        term: status.raft.term,
        leader: status.leader_in_contact,
        unfitness: unfit.map(|it| it.text).or(leaves).or(withdrawn),
        unconnected: unconnected.collect(),
        leading: (status.raft.role == RoleKind::Leader).then(|| leader_evidence(status, vitals)),
        writes: shared.counters.persists.get(),
    }
}

pub(crate) fn exclusion(shared: &Shared) -> Option<Exclusion> {
    let participation = shared.membership.known().participation;
    let (leader, refusals) = (shared.leadership.get().leader, shared.refusals.current());
    shared.history.read(|it| Exclusion::of(shared.identity, participation, leader, &refusals, it))
}

pub(crate) fn refused_snapshots(shared: &Shared) -> Vec<RefusedSnapshot> {
    let leadership = shared.leadership.get();
    let refused = shared.snapshots().map(|it| it.refused.of_term(leadership.term));
    let lasts = |refused: &RefusedSnapshot| match refused.direction {
        TransferDirection::Sending => {
            leadership.leader == Some(shared.identity.node)
                && shared.membership.known().membership.contains(refused.peer)
        }
        TransferDirection::Receiving => refused.last_index > shared.applied.get(),
    };
    refused.into_iter().flatten().filter(lasts).collect()
}

/// A finding in the words of the program, if it has any.
pub(crate) fn reword(shared: &Shared, finding: &HostFinding) -> Option<String> {
    insights(shared).iter().find_map(|insight| insight.reword(finding))
}

fn repairs(history: &HistoryStatus) -> impl Iterator<Item = Problem> {
    let own = history.repair.iter().map(|it| Problem::new(ProblemKind::Repairing, it.to_string()));
    own.chain(history.blocked_repairs.iter().map(|(&node, obstacle)| {
        let text = format!("node {node} is not repaired: {obstacle}");
        Problem::about(node, ProblemKind::RepairBlocked, text)
    }))
}

fn roles(HistoryStatus { roles, .. }: &HistoryStatus) -> Option<Problem> {
    let kind = if roles.is_lacking() { ProblemKind::LacksRoles } else { ProblemKind::RolesDiffer };
    roles.is_problem().then(|| Problem::new(kind, roles.to_string()))
}

/// A follower that sleeps keeps its leader while its host is cut off from all others.
fn out_of_reach(shared: &Shared, is_connected: impl Fn(NodeId) -> bool) -> Option<Problem> {
    let leader = shared.leadership.get().leader.filter(|&it| !is_connected(it))?;
    let text = format!("there is no connection to node {leader}, which has led, or to a quorum");
    let reaches_quorum = shared.membership.known().membership.is_quorum(is_connected);
    (!reaches_quorum).then(|| Problem::about(leader, ProblemKind::NoLeader, text))
}

/// The problems that have no kind of finding of their own.
fn further_problems(shared: &Shared, vitals: &Vitals) -> impl Iterator<Item = Problem> {
    let with_cause = |problem: &Problem| {
        let is_unled = problem.kind == ProblemKind::NoLeader;
        match is_unled.then(|| shared.refused_by().pop_first()).flatten() {
            Some((peer, refused)) => Problem::new(
                problem.kind,
                format!("node {peer} refuses this node: {}", refused.reason),
            ),
            None => problem.clone(),
        }
    };
    let contradiction = shared.contradiction.get();
    let contradiction =
        contradiction.map(|it| Problem::new(ProblemKind::Contradiction, it.to_string()));
    let failure = shared.snapshots().and_then(|it| it.last_failure.get()).map(|reason| {
        let text = format!("the last snapshot has failed, so the log grows: {reason}");
        Problem::new(ProblemKind::SnapshotsFail, text)
    });
    let lacks_room = vitals.witness_growth_bytes.is_some_and(|growth_bytes| {
        insights(shared).iter().filter_map(|it| it.free_bytes()).any(|free| free < growth_bytes)
    });
    let room = lacks_room.then(|| {
        let text = "this witness has no room for compaction_follower_bytes: add disk space";
        Problem::new(ProblemKind::WitnessLacksRoom, text)
    });
    vitals.problems.iter().map(with_cause).chain(contradiction).chain(failure).chain(room)
}

fn leader_evidence(status: &PublishedStatus, vitals: Vitals) -> LeaderEvidence {
    let (raft, members): (_, &Membership) = (&status.raft, &status.raft.membership);
    let sets = [members, &*status.committed].into_iter().flat_map(|it| [&it.voters, &it.outgoing]);
    let keeps_up = |node: NodeId, progress: &ProgressStatus| {
        let is_beyond =
            status.explanation.findings.contains(&FollowerFinding::BeyondWitness { node }.into());
        let follows = progress.is_caught_up && progress.kind == ProgressKind::Replicate;
        progress.match_index >= raft.commit_index || follows && !is_beyond
    };
    let up_to_date = raft.progress.iter().filter(|&(&node, progress)| keeps_up(node, progress));
    let is_missing =
        |it: &Problem| matches!(it.kind, ProblemKind::VoterLostData | ProblemKind::VoterSilent);
    // Lost data comes first, and is to replace the silence that it causes.
    let missing = vitals.problems.into_iter().rev().filter(is_missing);
    LeaderEvidence {
        voter_sets: sets.filter(|it| !it.is_empty()).cloned().collect(),
        learners: members.learners.clone(),
        witnesses: members.members().into_iter().filter(|&it| members.is_witness(it)).collect(),
        successors: members
            .full_voters()
            .filter(|&it| members.priority(it) != Priority::NEVER)
            .collect(),
        up_to_date: up_to_date.map(|(&node, _)| node).collect(),
        missing: missing.filter_map(|it| Some((it.node?, it.text))).collect(),
    }
}

fn insights(shared: &Shared) -> Vec<Arc<dyn HostInsight>> {
    shared.insights.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
