//! The problems that the state of a core shows.

use raft_core::{
    CommitFinding, Explanation, Finding, FollowerFinding, FollowerNeed, LeaderFinding, LogIndex,
    NodeId, Participation, Status,
};

use super::health::Health;
use super::problem::{Problem, ProblemKind};

/// The most committed entries that a ready node has not applied.
const APPLY_LAG_MAX: u64 = 10_000;
/// After so many election timeouts of silence, a leader no longer counts as known.
const SILENT_TIMEOUTS_MAX: u32 = 10;

/// What only the driver knows of the problems of its node. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Vitals {
    pub(crate) problems: Vec<Problem>,
    pub(crate) full_copies: Option<usize>,
    /// At a witness: the bytes by which its log may still grow.
    pub(crate) witness_growth_bytes: Option<u64>,
}

/// The state of a core, and what its driver adds.
pub(crate) struct CoreView<'a> {
    pub(crate) raft: &'a Status,
    pub(crate) explanation: &'a Explanation,
    pub(crate) has_leader_contact: bool,
    pub(crate) is_storage_stalled: bool,
    pub(crate) is_restoring: bool,
    pub(crate) stalls_while_leaving: bool,
    pub(crate) stalled_commit: Option<&'a [NodeId]>,
    pub(crate) is_witness: bool,
    /// The voters that run on a new disk, and are not replaced yet.
    pub(crate) wiped: &'a [NodeId],
    pub(crate) full_copies: Option<usize>,
}

impl Vitals {
    /// As [`NodeCounters::full_copies`](crate::NodeCounters::full_copies).
    #[must_use]
    pub const fn full_copies(&self) -> Option<usize> {
        self.full_copies
    }

    /// Whether a problem is about this member.
    #[must_use]
    pub fn names(&self, member: NodeId) -> bool {
        self.problems.iter().any(|it| it.node == Some(member))
    }

    pub(crate) fn of(core: &CoreView<'_>) -> Self {
        let raft = core.raft;
        let failed = raft.apply_failed_at.map(|index| {
            Problem::new(
                ProblemKind::ApplyFailed,
                format!("the state machine failed at entry {index}"),
            )
        });
        let stalled = core.is_storage_stalled.then(|| {
            Problem::new(ProblemKind::DiskStalled, "the disk of this node completes no write")
        });
        // A snapshot of few entries is no lag, but its restore may take minutes.
        let restoring = (core.is_restoring && !core.is_witness).then(|| {
            Problem::new(
                ProblemKind::Restoring,
                "requests are refused while a snapshot is restored",
            )
        });
        let hangs = core
            .stalls_while_leaving
            .then(|| Problem::new(ProblemKind::Stalled, Health::Stalled.to_string()));
        let of_node = [
            failed,
            stalled,
            hangs,
            admission(raft),
            leader(core),
            commits(core),
            lag(raft),
            restoring,
            copies(core),
        ];
        let growth = raft.settings.compaction.follower_bytes_max.saturating_sub(raft.log_bytes);
        Self {
            problems: of_node.into_iter().flatten().chain(voters(core)).collect(),
            full_copies: core.full_copies,
            witness_growth_bytes: core.is_witness.then_some(growth),
        }
    }
}

fn admission(raft: &Status) -> Option<Problem> {
    let text = match raft.participation {
        Participation::Voter | Participation::Learner | Participation::NotAMember => return None,
        Participation::Removed => "this node was removed from the cluster".to_owned(),
        Participation::NotAdmitted { admitted } => format!(
            "the cluster has admitted incarnation {admitted} of this node, whose data is not here: replace the member"
        ),
    };
    Some(Problem::new(ProblemKind::NotAdmitted, text))
}

fn leader(core: &CoreView<'_>) -> Option<Problem> {
    let Some(leader) = core.raft.leader else {
        let (term, voters) = (core.raft.term, core.raft.membership.voters.len());
        let text = format!(
            "no leader is known in term {term}: are a majority of {voters} voters up and connected?"
        );
        return Some(Problem::new(ProblemKind::NoLeader, text));
    };
    // A member that never campaigns, such as a learner, never forgets its leader either.
    let silence_max = core.raft.settings.election_timeout_min.saturating_mul(SILENT_TIMEOUTS_MAX);
    let is_long_silent = core.explanation.findings.iter().any(|finding| {
        matches!(finding, Finding::Leader(LeaderFinding::LeaderSilent { since_contact, .. }) if *since_contact > silence_max)
    });
    // A leader may have removed itself, and the core records the messages of members only.
    let is_gone = is_long_silent || !core.raft.membership.contains(leader);
    (!core.has_leader_contact).then(|| {
        let text = format!("no leader is in contact: node {leader} is silent");
        let kind = if is_gone { ProblemKind::NoLeader } else { ProblemKind::LeaderSilent };
        Problem::about(leader, kind, text)
    })
}

/// A voter that responds and stores nothing keeps its leader in office, so no other problem shows that.
fn commits(core: &CoreView<'_>) -> Option<Problem> {
    let low_on_space = core.stalled_commit?;
    let lacking = core.explanation.findings.iter().find_map(|finding| {
        let Finding::Commit(CommitFinding::Uncommitted { lacking, .. }) = finding else {
            return None;
        };
        Some(lacking)
    })?;
    let reason = |node: &NodeId| {
        let cause = if low_on_space.contains(node) { "is low on disk space" } else { "lacks them" };
        format!("node {node} {cause}")
    };
    let reasons = Vec::from_iter(lacking.iter().map(reason)).join(", ");
    // All voters may hold the next entry, which a new leader commits only with one of its own (Raft §5.4.2).
    let reasons =
        if lacking.is_empty() { "no quorum stores an entry of this term" } else { &reasons };
    Some(Problem::new(
        ProblemKind::CommitStalled,
        format!("{}: {reasons}", Problem::COMMIT_STALLED),
    ))
}

/// The lag counts from the highest commit index that the leader has reported, which a short log does not reach.
fn lag(raft: &Status) -> Option<Problem> {
    if raft.applied_index == LogIndex::ZERO {
        return Some(Problem::new(ProblemKind::CatchingUp, "no entry is applied yet"));
    }
    let lag = raft.commit_index_seen.distance_from(raft.applied_index);
    (lag > APPLY_LAG_MAX).then(|| {
        let text = format!("catching up: {lag} committed entries are not applied yet");
        Problem::new(ProblemKind::CatchingUp, text)
    })
}

fn copies(core: &CoreView<'_>) -> Option<Problem> {
    let own = core.raft.node;
    if !core.is_witness {
        let is_alone = core.full_copies? < 2;
        is_alone.then(|| Problem::new(ProblemKind::OneFullCopy, Problem::ONE_FULL_COPY))
    } else if core.raft.membership.learners.contains(&own) {
        let text = format!("this witness does not vote: promote node {own}");
        Some(Problem::about(own, ProblemKind::WitnessIsLearner, text))
    } else {
        let leads = core.raft.leader == Some(own);
        leads.then(|| Problem::new(ProblemKind::WitnessLeads, Problem::WITNESS_LEADS))
    }
}

fn voters(core: &CoreView<'_>) -> impl Iterator<Item = Problem> {
    let wiped = core.wiped.iter().map(|&node| {
        let text = format!("node {node} has lost its data, and does not vote: replace it");
        Problem::about(node, ProblemKind::VoterLostData, text)
    });
    let of_leader = core.explanation.findings.iter().filter_map(|finding| {
        let Finding::Followers(found) = finding else { return None };
        if let FollowerFinding::LostEntries { node } = *found {
            return Some(Problem::about(node, ProblemKind::VoterLostData, found.to_string()));
        }
        let node = silent_follower(finding)?;
        let text = format!("node {node} does not respond to the leader");
        Some(Problem::about(node, ProblemKind::VoterSilent, text))
    });
    let is_voter = |it: &Problem| it.node.is_some_and(|node| core.raft.membership.is_voter(node));
    wiped.chain(of_leader.filter(is_voter))
}

/// The member of which a leader has found that it does not respond.
pub(crate) const fn silent_follower(finding: &Finding) -> Option<NodeId> {
    let Finding::Followers(FollowerFinding::Behind {
        node,
        need: FollowerNeed::Unreachable { .. },
        ..
    }) = *finding
    else {
        return None;
    };
    Some(node)
}

#[cfg(test)]
mod tests {
    use raft_core::{
        ClusterId, Config, GroupId, Identity, Incarnation, Membership, Node, Recovered, Settings,
        Timestamp,
    };

    use super::*;

    /// Why a follower that was ready is not ready after a change.
    fn unreadiness(change: impl FnOnce(&mut Status)) -> Option<String> {
        let (cluster, group, node) = (ClusterId(1), GroupId(0), NodeId(1));
        let identity = Identity { cluster, group, node, incarnation: Incarnation(1) };
        let config = Config::new(identity, 0, Settings::default()).unwrap();
        let core = Node::new(config, Recovered::default(), Timestamp(0)).unwrap();
        let mut raft = core.status();
        (raft.leader, raft.participation) = (Some(NodeId(2)), Participation::Voter);
        (raft.applied_index, raft.commit_index_seen) = (LogIndex(40_000), LogIndex(50_000));
        raft.membership = Membership::of_voters([1, 2, 3].map(NodeId)).into();
        change(&mut raft);
        let vitals = Vitals::of(&CoreView {
            raft: &raft,
            explanation: &core.explain(Timestamp(0)),
            has_leader_contact: false,
            is_storage_stalled: true,
            is_restoring: true,
            stalls_while_leaving: true,
            stalled_commit: None,
            is_witness: false,
            wiped: &[NodeId(3)],
            full_copies: Some(1),
        });
        vitals.problems.into_iter().find(|it| it.kind.fails_readiness()).map(|it| it.text)
    }

    #[test]
    fn node_is_ready_when_it_is_admitted_knows_a_leader_and_has_caught_up() {
        assert_eq!(unreadiness(|_| ()), None);
        let admitted = Incarnation(7);
        for (found, expected) in [
            (unreadiness(|it| it.leader = None), "no leader is known in term 0"),
            (unreadiness(|it| it.leader = Some(NodeId(4))), "no leader is in contact"),
            (unreadiness(|it| it.commit_index_seen = LogIndex(50_001)), "10001 committed entries"),
            (unreadiness(|it| it.applied_index = LogIndex::ZERO), "no entry is applied"),
            (unreadiness(|it| it.apply_failed_at = Some(LogIndex(7))), "failed at entry 7"),
            (unreadiness(|it| it.participation = Participation::Removed), "was removed"),
            (
                unreadiness(|it| it.participation = Participation::NotAdmitted { admitted }),
                "has admitted incarnation 7",
            ),
        ] {
            assert!(found.as_ref().is_some_and(|it| it.contains(expected)), "{found:?}");
        }
    }
}
