//! Decides from what the members say whether one of them may be stopped.
//!
//! Only what a member has said after the question was asked counts: it may have stopped a moment before. If a quorum says
//! that it is in the term of a leader, no later leader had been elected by then (thesis §6.4).

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{NodeId, Term};
use serde::{Deserialize, Serialize};

use super::stop_verdict::{StopAnswer, StopVerdict};
use crate::linked_voters::linked_sets;

/// What the members have said. A member that is in neither map has not responded.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StopEvidence {
    /// By member.
    pub members: BTreeMap<NodeId, MemberEvidence>,
    /// The members that may be well and cannot say so, with the reason.
    pub unknown: BTreeMap<NodeId, String>,
}

/// What a member says of itself.
// Members send this to each other, so the fields keep their positions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberEvidence {
    /// Its term.
    pub term: Term,
    /// The leader that it is in contact with; the member itself if it leads.
    pub leader: Option<NodeId>,
    /// Why the cluster must not depend on it.
    pub unfitness: Option<String>,
    /// The members that it does not reach.
    pub unconnected: BTreeSet<NodeId>,
    /// Set if it leads.
    pub leading: Option<LeaderEvidence>,
    /// The changes of its log that it has made durable since its start.
    pub(crate) writes: u64,
}

/// What a leader says of its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaderEvidence {
    /// A quorum is a majority of each set: the incoming and the outgoing voters, and those of the committed membership
    /// while a later one may still be rolled back.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// The members that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The members that have no state.
    pub witnesses: BTreeSet<NodeId>,
    /// The full voters that campaign when the leader is gone.
    pub successors: BTreeSet<NodeId>,
    /// The voters that keep up with the log.
    pub up_to_date: BTreeSet<NodeId>,
    /// The voters that are silent or have lost data, each with a sentence.
    pub missing: BTreeMap<NodeId, String>,
}

/// The question about one member, under one leader.
struct Case<'a> {
    evidence: &'a StopEvidence,
    node: NodeId,
    leader: NodeId,
    term: Term,
    cluster: &'a LeaderEvidence,
    /// Whether the members of which nothing is known count as well.
    hopes: bool,
}

impl StopEvidence {
    /// Whether this member may be stopped.
    #[must_use]
    pub fn verdict(&self, node: NodeId) -> StopVerdict {
        self.judge(node).0
    }

    /// After a yes for a voter, also returns the members that may have to lead without it.
    pub(crate) fn judge(&self, node: NodeId) -> (StopVerdict, Vec<NodeId>) {
        let cannot_tell =
            |reason| (StopVerdict::new(node, StopAnswer::CannotTell, reason), Vec::new());
        let case = match self.case(node) {
            Ok(case) => case,
            Err(reason) => return cannot_tell(reason),
        };
        let (cluster, hopeful) = (case.cluster, Case { hopes: true, ..case });
        if !case.is_quorum(|it| self.members.get(&it).is_some_and(|it| it.term == case.term)) {
            let reason = format!("no quorum confirms that node {} still leads", case.leader);
            return cannot_tell(self.unknown_reasons().unwrap_or(reason));
        }
        if !cluster.voter_sets.iter().any(|voters| voters.contains(&node)) {
            if cluster.learners.contains(&node) {
                return (StopVerdict::new(node, StopAnswer::Yes, "it does not vote"), Vec::new());
            }
            return cannot_tell("it is not a member: check the id".to_owned());
        }
        if let Some((next, staying)) = case.next_leader() {
            let reason = format!("a quorum remains, with {}", named(&staying));
            let leaders = if next == case.leader { vec![next] } else { staying };
            return (StopVerdict::new(node, StopAnswer::Yes, reason), leaders);
        }
        match self.unknown_reasons().filter(|_| hopeful.next_leader().is_some()) {
            Some(reason) => cannot_tell(reason),
            None => (StopVerdict::new(node, StopAnswer::No, hopeful.objection()), Vec::new()),
        }
    }

    fn case(&self, node: NodeId) -> Result<Case<'_>, String> {
        let term = self.members.values().map(|it| it.term).max().ok_or("no member responds")?;
        let current = || self.members.iter().filter(move |(_, it)| it.term == term);
        if let Some((leader, cluster)) =
            current().find_map(|(&leader, it)| Some((leader, it.leading.as_ref()?)))
        {
            return Ok(Case { evidence: self, node, leader, term, cluster, hopes: false });
        }
        Err(match current().find_map(|(_, it)| it.leader) {
            None => format!("no member that responds knows a leader in term {term}"),
            Some(leader) => match self.unknown.get(&leader) {
                Some(reason) => format!("node {leader}: {reason}"),
                None => format!("node {leader} has led, and does not respond as the leader"),
            },
        })
    }

    fn unknown_reasons(&self) -> Option<String> {
        self.unknown.first_key_value().map(|(node, reason)| format!("node {node}: {reason}"))
    }
}

impl Case<'_> {
    fn voters(&self) -> impl Iterator<Item = NodeId> + use<> {
        BTreeSet::from_iter(self.cluster.voter_sets.iter().flatten().copied()).into_iter()
    }

    /// The first set of voters of which no majority agrees.
    fn short_set(&self, agrees: impl Fn(NodeId) -> bool) -> Option<&BTreeSet<NodeId>> {
        let agreeing = |voters: &BTreeSet<NodeId>| voters.iter().filter(|&&it| agrees(it)).count();
        self.cluster.voter_sets.iter().find(|voters| agreeing(voters) <= voters.len() / 2)
    }

    fn is_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        self.short_set(agrees).is_none()
    }

    /// Why the cluster cannot depend on a voter.
    fn obstacle(&self, voter: NodeId) -> Option<String> {
        if let Some(missing) = self.cluster.missing.get(&voter) {
            return Some(missing.clone());
        }
        match self.evidence.members.get(&voter) {
            Some(MemberEvidence { unfitness: Some(reason), .. }) => {
                return Some(format!("node {voter}: {reason}"));
            }
            Some(it) if (it.term, it.leader) != (self.term, Some(self.leader)) => {
                return Some(format!("node {voter} has no contact with the leader"));
            }
            Some(_) => {}
            None if self.hopes && self.evidence.unknown.contains_key(&voter) => {}
            None => return Some(format!("node {voter} does not respond")),
        }
        let lags = voter != self.leader && !self.cluster.up_to_date.contains(&voter);
        lags.then(|| format!("node {voter} has not caught up"))
    }

    fn remains(&self, voter: NodeId) -> bool {
        voter != self.node && self.obstacle(voter).is_none()
    }

    /// Whether a voter remains, and can follow `next`.
    fn stays(&self, voter: NodeId, next: NodeId) -> bool {
        let misses = |one, other| {
            self.evidence.members.get(&one).is_some_and(|it| it.unconnected.contains(&other))
        };
        self.remains(voter) && !misses(voter, next) && !misses(next, voter)
    }

    /// A quorum that `next` can depend on. A leader that remains needs no links between its followers.
    fn quorum_of(&self, next: NodeId) -> Option<Vec<NodeId>> {
        let staying = Vec::from_iter(self.voters().filter(|&it| self.stays(it, next)));
        let is_quorum = |voters: &Vec<NodeId>| self.is_quorum(|it| voters.contains(&it));
        if next == self.leader {
            return Some(staying).filter(is_quorum);
        }
        linked_sets(next, &staying, |one, other| self.stays(one, other)).find(is_quorum)
    }

    /// The leader if it remains, or else those that may succeed it.
    fn candidates(&self) -> Vec<NodeId> {
        if self.remains(self.leader) {
            return vec![self.leader];
        }
        self.cluster.successors.iter().copied().filter(|&it| self.remains(it)).collect()
    }

    fn next_leader(&self) -> Option<(NodeId, Vec<NodeId>)> {
        self.candidates().into_iter().find_map(|next| Some((next, self.quorum_of(next)?)))
    }

    /// Why there is no next leader.
    fn objection(&self) -> String {
        let others = || self.voters().filter(|&it| it != self.node);
        let obstacles: String =
            others().filter_map(|it| self.obstacle(it)).map(|it| format!("; {it}")).collect();
        let witnesses = &self.cluster.witnesses;
        let has_copy = others().any(|it| !witnesses.contains(&it) && self.remains(it));
        if !witnesses.is_empty() && !witnesses.contains(&self.node) && !has_copy {
            return format!("it has the last full copy that the cluster can depend on{obstacles}");
        }
        if let Some(voters) = self.short_set(|it| self.remains(it)) {
            let (needed, all) = (voters.len() / 2 + 1, voters.len());
            return format!("the cluster needs {needed} of {all} voters{obstacles}");
        }
        let Some(&next) = self.candidates().first() else {
            return format!(
                "no other voter would campaign: raise the priority of one, or transfer the leadership{obstacles}"
            );
        };
        let apart =
            |next| Vec::from_iter(others().filter(|&it| self.remains(it) && !self.stays(it, next)));
        let remaining = others().filter(|&it| self.remains(it));
        let next =
            [next].into_iter().chain(remaining).find(|&it| !apart(it).is_empty()).unwrap_or(next);
        format!(
            "node {next} would have to lead, and does not reach {}{obstacles}",
            named(&apart(next))
        )
    }
}

fn named(nodes: &[NodeId]) -> String {
    let ids = Vec::from_iter(nodes.iter().map(NodeId::to_string));
    match ids.split_last() {
        Some((last, others @ [_, ..])) => format!("nodes {} and {last}", others.join(", ")),
        Some(_) | None => format!("node {}", ids.concat()),
    }
}
