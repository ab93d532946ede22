//! Compares what members say and do with what the simulator knows, during the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, LogIndex, Membership, NodeId, RoleKind};
use raft_server_groups::HostReport;
use raft_server_groups::shards::Shard;
use raft_server_node::{NodeHandle, NodeThread, Problem, ProblemKind};
use tokio::time::{sleep, timeout};

use super::ledger::ONE_OWNER;
use super::setup::{RESERVE_BYTES, Setup};
use super::state::World;
use crate::node_swarm::process::Process;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// What the simulator knows about a member, and what the member therefore has to report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Trouble {
    /// It hears no quorum, so it is not ready.
    NoQuorum,
    /// No membership names it.
    Removed,
    LowOnSpace,
    /// Its last snapshot has failed, and its disk has too little space for another.
    FailedSnapshot,
    /// Its disk or its state machine has work, and stays at this entry.
    Stuck(LogIndex),
    /// It leads, and this voter does not run, is cut off or has lost its data.
    AbsentVoter(NodeId),
    /// It leads, and the witnesses can bring no second full voter up to date.
    OneFullCopy,
}

/// How long a member may hide a trouble. Clocks run at half the rate, and the network repeats messages 5 s late.
pub(super) fn delay_max(setup: &Setup) -> Duration {
    20 * setup.election_timeout() + Duration::from_secs(5)
}

/// Returns at the first violation of any rule.
pub(super) async fn watch(world: &World) {
    let mut descriptions = BTreeMap::new();
    while world.shared.violation().is_none() {
        sleep(Duration::from_millis(100)).await;
        for (node, process) in world.processes() {
            if let Process::Shards(_, shards) = &process {
                check_shards(world, node, &shards.list(), &mut descriptions);
            }
            check_deletions(world, node, &process);
            check_incarnations(world, node, &process);
            for member in process.members() {
                if let Some(found) = member.divergences().borrow().first() {
                    world
                        .shared
                        .violate("members have equal digests", &format!("node {node}: {found:?}"));
                }
            }
            if let Some(work) = world.machines.get(node).skipped_work() {
                world.shared.violate(
                    "a skipped review would have done nothing",
                    &format!("one on host {node} {work}"),
                );
            }
        }
    }
}

/// Asks the members that are in trouble for their problems, for as long as the run lasts.
pub(super) async fn watch_reports(world: &World) {
    // For how long each trouble that still lasts has been hidden, in all.
    let mut hidden_before = BTreeMap::new();
    loop {
        sleep(REPORT_INTERVAL).await;
        let mut hidden = BTreeMap::new();
        // A report gives a sleeping member a cycle, in which it may notice what it would have missed.
        let is_asked = |node| !world.is_absent(node) && !world.state().avoided.contains(&node);
        for (node, process) in world.processes().into_iter().filter(|it| is_asked(it.0)) {
            for member in process.members() {
                let (troubles, group) = (troubles_of(world, &member), member.identity().group);
                if troubles.is_empty() {
                    continue;
                }
                for key in troubles.iter().map(|&trouble| (node, group, trouble)) {
                    hidden.insert(key, hidden_before.get(&key).copied().unwrap_or_default());
                }
                let Some(problems) = problems_of(&process, &member).await else { continue };
                world.count("reports of members in trouble");
                for trouble in troubles.into_iter().filter(|it| !it.is_among(&problems)) {
                    let time: &mut Duration = hidden.entry((node, group, trouble)).or_default();
                    *time += REPORT_INTERVAL;
                    if *time > delay_max(&world.setup) + REPORT_INTERVAL {
                        let explanation = member.explain().await;
                        let observed = format!(
                            "node {node} of group {group} has {trouble:?}, and reports {problems:?}\n{explanation}"
                        );
                        world.shared.violate(trouble.rule(), &observed);
                    }
                }
            }
        }
        hidden_before = hidden;
    }
}

/// Asks a machine whether any member may be stopped. An answer is most easily wrong just after something has changed.
pub(super) async fn ask_after_fault(world: Arc<World>, node: NodeId, key: u8) {
    let Some(asked) = world.member(node, key) else { return };
    let members = Vec::from_iter(asked.committed_membership().members());
    if !members.is_empty() {
        let about = world.shared.random(|prng| *prng.pick(&members));
        world.count("questions after a fault");
        ask_may_stop(&world, &asked, about).await;
    }
}

/// Asks whether a member may be stopped; a host is asked about itself. Returns the machine after a yes.
pub(super) async fn ask_may_stop(
    world: &World,
    asked: &NodeHandle,
    about: NodeId,
) -> Option<NodeId> {
    let process = world.process(asked.identity().node)?;
    let node = if process.host().is_some() { asked.identity().node } else { about };
    let remaining = |group| {
        let mut others = heard_by(world, asked.identity().node);
        others
            .retain(|&it| it != node && !world.machines.get(it).completes_nothing(NodeThread::Log));
        let linked = |to| others.iter().copied().filter(move |&it| world.are_linked(it, to));
        // In an election any voter may have the longest log, so each needs a quorum.
        let elects = world
            .machines
            .member(node, group)
            .is_some_and(|it| it.leadership().leader == Some(node));
        let followers = |of: &Membership, next| {
            let can_win = |&it: &NodeId| of.is_quorum(|voter| linked(it).any(|it| it == voter));
            BTreeSet::from_iter(linked(next).filter(|it| !elects || can_win(it)))
        };
        let can_lead = |it: &Membership, next| {
            it.is_voter(next)
                && !it.is_witness(next)
                && world.has_data(group, it, next)
                && world.serves(group, it, &followers(it, next))
        };
        let needs = |it: &Membership| {
            it.is_voter(node)
                && world.has_data(group, it, node)
                && !others.iter().any(|&next| can_lead(it, next))
        };
        // A group is already without a member that has stopped alone.
        process.member(group).is_none() || !world.memberships(group).iter().all(|it| needs(it))
    };
    let mut needed = Vec::from_iter(process.members().iter().map(|it| it.identity().group));
    let verdict = async {
        match process.host() {
            Some(host) => host.may_stop().await,
            None => asked.may_stop(node).await,
        }
    };
    let looking = async {
        while !needed.is_empty() {
            needed.retain(|&group| !remaining(group));
            sleep(Duration::from_millis(1)).await;
        }
        pending().await
    };
    let verdict =
        tokio::select! { biased; () = looking => return None, verdict = verdict => verdict };
    if let Some(group) = needed.iter().find(|&&it| verdict.is_yes() && !remaining(it)) {
        let observed = format!("group {group} needs node {node}, but the answer is {verdict}");
        world.shared.violate("a member may be stopped only if a quorum remains", &observed);
    }
    verdict.is_yes().then_some(node)
}

impl Trouble {
    const fn rule(self) -> &'static str {
        match self {
            Self::NoQuorum => "a member without a quorum is not ready",
            Self::Removed => "a removed member reports a problem",
            Self::LowOnSpace => "a member that is low on space reports that",
            Self::FailedSnapshot => "a member whose snapshots fail reports that",
            Self::Stuck(_) => "a member that is stuck reports a problem",
            Self::AbsentVoter(_) => "a leader reports a voter that is missing",
            Self::OneFullCopy => "a leader reports its last full copy",
        }
    }

    fn is_among(self, problems: &[Problem]) -> bool {
        problems.iter().any(|it| match self {
            Self::NoQuorum => it.kind.fails_readiness(),
            Self::Removed | Self::Stuck(_) => true,
            Self::LowOnSpace => {
                it.kind <= ProblemKind::DiskStalled || it.kind == ProblemKind::Stalled
            }
            Self::FailedSnapshot => {
                matches!(it.kind, ProblemKind::SnapshotsFail | ProblemKind::Stopped)
            }
            Self::AbsentVoter(voter) => it.node == Some(voter) || it.kind.fails_readiness(),
            Self::OneFullCopy => it.kind == ProblemKind::OneFullCopy || it.kind.fails_readiness(),
        })
    }
}

fn troubles_of(world: &World, member: &NodeHandle) -> Vec<Trouble> {
    let (node, group) = (member.identity().node, member.identity().group);
    let (possible, own) =
        (world.memberships(group), member.membership().borrow().membership.clone());
    if possible.is_empty() || world.ledger().state().facts.merged.contains(&group) {
        return Vec::new();
    }
    let heard = heard_by(world, node);
    let hears_quorum = |it: &Membership| {
        it.is_quorum(|voter| heard.contains(&voter) && world.has_data(group, it, voter))
    };
    let free_bytes = world.machines.get(node).faults().free_bytes;
    let is_low = world.setup.measures_disks && free_bytes.is_some_and(|it| it < RESERVE_BYTES);
    let has_failed = world.ledger().state().failed_snapshots.contains(&(node, group));
    let leads = member.leadership().role == RoleKind::Leader;
    let runs = |it| world.member_of(it, group).is_some();
    let is_missing = |it| !(heard.contains(&it) && runs(it) && world.has_data(group, &own, it));
    // A leader learns of a lost disk only from its successor.
    let is_successor = |it| runs(it) && !world.is_absent(it);
    let is_linked = |it| world.are_linked(it, node);
    let wiped = BTreeSet::from_iter(
        own.full_voters()
            .filter(|&it| is_successor(it) && is_linked(it) && !world.has_data(group, &own, it)),
    );
    let copies = world.ledger().state().facts.full_copies(group, &own, |it| !wiped.contains(&it));
    let waits = world.ledger().state().facts.waits((group, node, member.identity().incarnation));
    // Without the check of the quorum, a leader keeps its role and its followers.
    let is_led = !world.setup.check_quorum
        && member.leadership().leader.is_some_and(|it| heard.contains(&it));
    let troubles = [
        (
            !is_led && !hears_quorum(&own) && !possible.iter().any(|it| hears_quorum(it)),
            Trouble::NoQuorum,
        ),
        (!possible.iter().any(|it| it.contains(node)), Trouble::Removed),
        (is_low, Trouble::LowOnSpace),
        (is_low && has_failed, Trouble::FailedSnapshot),
        (leads && own.has_witnesses() && !member.is_witness() && copies < 2, Trouble::OneFullCopy),
    ];
    let absent = own.voters.iter().filter(|&&it| leads && is_missing(it));
    let troubles = troubles.into_iter().filter_map(|(has, trouble)| has.then_some(trouble));
    let stuck = waits.into_iter().flatten().filter(|_| world.machines.get(node).hangs());
    troubles
        .chain(stuck.map(Trouble::Stuck))
        .chain(absent.map(|&it| Trouble::AbsentVoter(it)))
        .collect()
}

/// As an operator gets them. `None` if the member says that it does not know.
async fn problems_of(process: &Process, member: &NodeHandle) -> Option<Vec<Problem>> {
    let Some(host) = process.host() else {
        return timeout(Duration::from_secs(2), member.own_problems()).await.ok();
    };
    let whole = host.report().await;
    let (leaderless, HostReport { groups, is_low_on_space, .. }) = (whole.leaderless(), whole);
    let mut report = groups.into_iter().find(|it| it.group == member.identity().group)?.member?;
    report
        .problems
        .extend(is_low_on_space.then(|| Problem::new(ProblemKind::LowOnSpace, "of the host")));
    // Alerts read the figures, so a problem counts only if they show it too.
    let is_hidden = |kind| {
        kind == ProblemKind::NoLeader && leaderless == 0 && !report.is_removed
            || kind == ProblemKind::OneFullCopy && report.full_copies.is_none_or(|it| it > 1)
    };
    report.problems.retain(|it| !is_hidden(it.kind));
    report.is_current.then_some(report.problems)
}

/// The machines that run, and from which a path leads to this one.
fn heard_by(world: &World, node: NodeId) -> BTreeSet<NodeId> {
    let (mut heard, mut open) = (BTreeSet::from([node]), vec![node]);
    while let Some(to) = open.pop() {
        let sends =
            |&from: &NodeId| !world.is_absent(from) && !world.machines.network.is_cut(from, to);
        open.extend(world.machines.ids().into_iter().filter(sends).filter(|&it| heard.insert(it)));
    }
    heard
}

/// The library deletes no member that votes.
fn check_deletions(world: &World, node: NodeId, process: &Process) {
    let Some(host) = process.host() else { return };
    for (group, membership) in world.groups() {
        // A successor may have joined already.
        let is_gone = |pinned| {
            host.identity_of(group).incarnation > pinned
                && world.ledger().state().facts.has_run((group, node, pinned))
        };
        if membership.is_voter(node)
            && membership.incarnation(node).is_some_and(is_gone)
            && world.has_data(group, &membership, node)
            && !world.state().dispensable.contains(&(group, node))
        {
            let observed = format!("host {node} has deleted its member of group {group}");
            world.shared.violate("the library deletes no voter", &observed);
        }
    }
}

/// With the incarnation of its predecessor, an empty member would have the vote of that one.
fn check_incarnations(world: &World, node: NodeId, process: &Process) {
    let mut identities = process.members().into_iter().map(|it| it.identity());
    if let Some(identity) = identities.find(|it| !world.is_of_disk(node, it.incarnation)) {
        world
            .shared
            .violate("no member has the incarnation of another disk", &format!("{identity:?}"));
    }
}

type Descriptions = BTreeMap<(GroupId, LogIndex), Shard>;

fn check_shards(world: &World, node: NodeId, shards: &[Shard], known: &mut Descriptions) {
    for shard in shards {
        let overlaps = |it: &&Shard| it.group != shard.group && it.keys.contains(&shard.keys.start);
        if let Some(other) = shards.iter().find(overlaps) {
            world.shared.violate(ONE_OWNER, &format!("host {node} has {shard:?} and {other:?}"));
        }
        let first = known.entry((shard.group, shard.version)).or_insert_with(|| shard.clone());
        if first != shard {
            world
                .shared
                .violate("members agree on their shard", &format!("{first:?} and {shard:?}"));
        }
    }
}
