//! What a recovery would do, and what may be lost. Pure: the reports are its only input.

use std::collections::BTreeSet;

use serde::Serialize;

use super::report::{Report, TERMS_SKIPPED};
use crate::history::HistoryId;

/// What a recovery does with one data directory, and what may be lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Plan {
    /// What happens to its log.
    pub part: Part,
    /// The epoch of the recovered cluster: nodes of earlier ones are refused.
    pub epoch: u64,
    /// The voters of the recovered cluster.
    pub members: Vec<u64>,
    /// Entries that become committed and of which this node does not know whether they are: the
    /// first and the last. Their commands take effect, although their callers may have no response.
    pub uncertain: Option<(u64, u64)>,
    /// Voters without a report. They may hold later entries, also acknowledged ones: those are lost.
    pub not_inspected: Vec<u64>,
}

/// What happens to the log of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// It is the most up to date: the new membership is appended to it.
    Leads {
        /// The index of the membership's entry.
        index: u64,
        /// Its term.
        term: u64,
    },
    /// It stays as it is: the node follows the one whose log is the most up to date.
    Follows {
        /// That node.
        node: u64,
    },
}

/// Why no plan is made. [`Force::Yes`] overrides some of them.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Objection {
    /// The log has no membership.
    #[error("the log names no members: this node was never part of a running cluster")]
    NoMembership,
    /// The log has a broken mark.
    #[error("the log is marked broken ({reason})")]
    Broken {
        /// The entry and the failure.
        reason: String,
    },
    /// This node knows that another member was recovered without it.
    #[error(
        "node {0} was recovered without this node, and a second recovery would let two clusters accept writes: add this \
         node to that cluster, or stop that cluster for good"
    )]
    AlreadyRecovered(u64),
    /// A report is of another cluster.
    #[error("the report of node {node} is of cluster {cluster}, this directory is of {own}")]
    OtherCluster {
        /// Its node.
        node: u64,
        /// Its cluster.
        cluster: String,
        /// The cluster of this node.
        own: String,
    },
    /// A report is of another history, as that of a node which has lost its data and begun anew.
    #[error(
        "node {node} holds history {history}, and this directory history {own}: their logs cannot be combined; \
         recover the nodes of the one that has your data, without the others and their reports"
    )]
    OtherHistory {
        /// Its node.
        node: u64,
        /// Its history.
        history: HistoryId,
        /// The history of this node.
        own: HistoryId,
    },
    /// There are two reports of this node.
    #[error("there are two reports of node {0}; give one for each other node")]
    Repeated(u64),
    /// The survivors lack the node whose log this is.
    #[error("node {0}, whose log this is, is not among the survivors")]
    NotASurvivor(u64),
    /// This survivor has no report.
    #[error("there is no report of the survivor {0}: inspect it first")]
    NotInspected(u64),
    /// The cluster needs no recovery. It can be overridden.
    #[error(
        "{} of {voter_count} voters have their data (nodes {}): that is a majority; start them \
         instead, and replace the others",
        .present.len(),
        list(.present)
    )]
    QuorumExists {
        /// The voters that have their data.
        present: Vec<u64>,
        /// The number of all voters.
        voter_count: usize,
    },
    /// A node that is not to survive has entries that all survivors lack. It can be overridden.
    #[error(
        "node {node} has a more up-to-date log: it ends in entry {index} of term {term}, this one in \
         entry {own_index} of term {own_term}; entries would be lost; recover node {node}"
    )]
    Behind {
        /// That node.
        node: u64,
        /// The index of its last entry.
        index: u64,
        /// The term of that entry.
        term: u64,
        /// The index of the last entry of this node.
        own_index: u64,
        /// The term of that entry.
        own_term: u64,
    },
    /// An earlier attempt has appended a membership with these voters, and this node is to follow another one.
    #[error(
        "an earlier attempt has given this node other voters ({}), so it would form a cluster of its \
         own: do not start it, and keep its directory; recover the other survivors without it, then \
         add it with a new directory",
        list(.0)
    )]
    OtherVoters(Vec<u64>),
    /// This node or a survivor is a witness.
    #[error(
        "node {0} is a witness, and has no state: recover the full members without it, then add a new witness"
    )]
    Witness(u64),
    /// A witness has entries that all survivors lack. It can be overridden.
    #[error(
        "the log of witness {node} ends in entry {index}, which no survivor has: writes would be lost; bring back another \
         full member, or force the recovery if the survivors elect no leader with the witness"
    )]
    WitnessAhead {
        /// The witness.
        node: u64,
        /// The index of its last entry.
        index: u64,
    },
    /// The most up-to-date log of the survivors lacks an entry that another node knows to be committed. It can be overridden
    /// unless that node is to survive: it would never follow.
    #[error(
        "the log of node {node} ends in entries that were never committed, and lacks entry {index}, which node {by} has \
         committed: writes would be lost; recover without node {node}, then add it with a new directory"
    )]
    Contradicted {
        /// The node with that log.
        node: u64,
        /// The other node.
        by: u64,
        /// The index of the committed entry.
        index: u64,
    },
    /// A survivor was left out of an earlier recovery, and has committed an entry which that has given up.
    #[error(
        "node {node} was left out when the cluster of node {by} was recovered, and would never follow it: that cluster lacks \
         entry {index}; recover without node {node}, keep its directory, and add it with a new one"
    )]
    LeftBehind {
        /// That survivor.
        node: u64,
        /// The survivor with the most up-to-date log.
        by: u64,
        /// The index of the committed entry.
        index: u64,
    },
}

impl Objection {
    /// Whether it can be overridden: the plan is valid, but loses more than another one would.
    fn can_be_overridden(&self, survivors: &BTreeSet<u64>) -> bool {
        match self {
            Self::Contradicted { by, .. } => !survivors.contains(by),
            Self::QuorumExists { .. }
            | Self::Behind { .. }
            | Self::WitnessAhead { .. }
            | Self::AlreadyRecovered(_) => true,
            Self::Witness(_)
            | Self::LeftBehind { .. }
            | Self::NoMembership
            | Self::Broken { .. }
            | Self::OtherCluster { .. }
            | Self::OtherHistory { .. }
            | Self::Repeated(_)
            | Self::NotASurvivor(_)
            | Self::OtherVoters(_)
            | Self::NotInspected(_) => false,
        }
    }
}

/// Whether objections that can be overridden are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Force {
    /// They prevent the recovery.
    No,
    /// The recovery takes place.
    Yes,
}

impl Plan {
    /// The plan for the directory of `own`. `others` are the reports of other nodes; `survivors` the
    /// voters of the recovered cluster, this node alone if none are named.
    pub(super) fn make(
        own: &Report,
        others: &[Report],
        survivors: &[u64],
        force: Force,
    ) -> Result<Self, Objection> {
        check_reports(own, others)?;
        let members: BTreeSet<u64> = if survivors.is_empty() {
            [own.node].into()
        } else {
            survivors.iter().copied().collect()
        };
        if !members.contains(&own.node) {
            return Err(Objection::NotASurvivor(own.node));
        }
        let inspected: BTreeSet<u64> =
            others.iter().map(|report| report.node).chain([own.node]).collect();
        if let Some(&unknown) = members.difference(&inspected).next() {
            return Err(Objection::NotInspected(unknown));
        }
        let all = || others.iter().chain([own]);
        let leader = all()
            .filter(|report| members.contains(&report.node))
            .max_by_key(|report| (report.last(), report.node))
            .unwrap_or(own);
        let contradictions = all().map(|other| contradiction(leader, other, &members));
        let recovered = own.left_behind_by.filter(|by| !members.contains(by));
        let objections = [
            recovered.map(Objection::AlreadyRecovered),
            quorum_exists(own, others),
            behind(own, others, leader),
        ];
        let refused = |it: &Objection| force == Force::No || !it.can_be_overridden(&members);
        if let Some(objection) =
            objections.into_iter().chain(contradictions).flatten().find(refused)
        {
            return Err(objection);
        }
        // A repeated recovery gives the epoch of the first attempt, whichever survivors had it.
        let epoch = if others_have_started(own, others, &members) {
            own.epoch_in_operation().saturating_add(1)
        } else {
            all().map(Report::epoch_in_operation).max().unwrap_or(0).saturating_add(1)
        };
        let term = all().map(|report| report.term).max().unwrap_or(0).saturating_add(TERMS_SKIPPED);
        let part = if leader.node == own.node {
            Part::Leads { index: own.last_index + 1, term }
        } else if own.has_appended() && voters(own) != members {
            return Err(Objection::OtherVoters(own.voters.clone()));
        } else {
            Part::Follows { node: leader.node }
        };
        let uncertain =
            (own.last_index > own.commit_index).then(|| (own.commit_index + 1, own.last_index));
        let not_inspected = voters(own).difference(&inspected).copied().collect();
        Ok(Self { part, epoch, members: members.into_iter().collect(), uncertain, not_inspected })
    }

    /// The plan with a term of at least `floor`.
    pub(super) fn with_term_floor(mut self, floor: u64) -> Self {
        if let Part::Leads { term, .. } = &mut self.part {
            *term = floor.max(*term);
        }
        self
    }

    /// The plan with a command before the membership, unless an earlier attempt has appended to the log.
    pub(super) fn with_first_command(self, own: &Report) -> Self {
        match self.part {
            Part::Leads { index, term } if !own.has_appended() => {
                Self { part: Part::Leads { index: index + 1, term }, ..self }
            }
            Part::Leads { .. } | Part::Follows { .. } => self,
        }
    }

    /// The plan if the log of `own` ends in the membership that it appends: an earlier attempt has
    /// carried it out.
    pub(super) fn with_membership_in(self, own: &Report) -> Self {
        Self { part: Part::Leads { index: own.last_index, term: own.last_term }, ..self }
    }
}

pub(super) fn check_reports(own: &Report, others: &[Report]) -> Result<(), Objection> {
    if own.voters.is_empty() {
        return Err(Objection::NoMembership);
    }
    if let Some(reason) = &own.broken {
        return Err(Objection::Broken { reason: reason.clone() });
    }
    let mut seen = BTreeSet::from([own.node]);
    for report in others {
        if report.cluster != own.cluster {
            let (node, cluster) = (report.node, report.cluster.clone());
            return Err(Objection::OtherCluster { node, cluster, own: own.cluster.clone() });
        }
        if let (Some(&history), Some(&latest)) = (report.histories.first(), own.histories.first())
            && !report.histories.iter().any(|it| own.histories.contains(it))
        {
            return Err(Objection::OtherHistory { node: report.node, history, own: latest });
        }
        if !seen.insert(report.node) {
            return Err(Objection::Repeated(report.node));
        }
    }
    Ok(())
}

fn voters(own: &Report) -> BTreeSet<u64> {
    own.voters.iter().chain(&own.outgoing).copied().collect()
}

/// A majority of each set of voters has its data, and would elect a leader: nodes of different epochs
/// refuse each other. A recovery that has appended its membership may be repeated.
fn quorum_exists(own: &Report, others: &[Report]) -> Option<Objection> {
    if own.has_appended() {
        return None;
    }
    // A recovered cluster had a leader, so that a majority is of its epoch: earlier reports are outdated.
    let counts = |report: &&Report| {
        report.epoch == own.epoch || (own.is_in_operation && report.epoch < own.epoch)
    };
    let inspected: BTreeSet<u64> =
        others.iter().filter(counts).chain([own]).map(|report| report.node).collect();
    let has_majority = |set: &[u64]| {
        let present = set.iter().filter(|voter| inspected.contains(voter)).count();
        present > set.len() / 2
    };
    let exists =
        has_majority(&own.voters) && (own.outgoing.is_empty() || has_majority(&own.outgoing));
    exists.then(|| {
        let voters = voters(own);
        let present = voters.intersection(&inspected).copied().collect();
        Objection::QuorumExists { present, voter_count: voters.len() }
    })
}

/// Whether the cluster of this very recovery has started without this node. Its members refuse to be
/// recovered again, so this node has to join their epoch.
fn others_have_started(own: &Report, others: &[Report], members: &BTreeSet<u64>) -> bool {
    let epoch = own.epoch_in_operation().saturating_add(1);
    let has_epoch = |report: &&Report| report.epoch == epoch && members.contains(&report.node);
    let is_majority = others.iter().chain([own]).filter(has_epoch).count() > members.len() / 2;
    others.iter().filter(has_epoch).any(|other| {
        other.pending.is_none()
            && voters(other) == *members
            && (other.is_in_operation || is_majority)
    })
}

/// The log that is to lead lacks an entry that another node has committed.
fn contradiction(leader: &Report, other: &Report, members: &BTreeSet<u64>) -> Option<Objection> {
    if let Some(index) = leader.has_given_up(other).filter(|_| members.contains(&other.node)) {
        return Some(Objection::LeftBehind { node: other.node, by: leader.node, index });
    }
    let index = leader.contradicts(other)?;
    Some(Objection::Contradicted { node: leader.node, by: other.node, index })
}

/// A node that is not to survive has a more up-to-date log than the best survivor, and may have committed its end.
fn behind(own: &Report, others: &[Report], best: &Report) -> Option<Objection> {
    let is_contradicted =
        |log: &Report| others.iter().chain([own]).any(|it| log.contradicts(it).is_some());
    let ahead =
        others.iter().filter(|report| report.last() > best.last() && !is_contradicted(report));
    let ahead = ahead.max_by_key(|it| it.last())?;
    Some(Objection::Behind {
        node: ahead.node,
        index: ahead.last_index,
        term: ahead.last_term,
        own_index: own.last_index,
        own_term: own.last_term,
    })
}

fn list(nodes: &[u64]) -> String {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    nodes.join(", ")
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, LogIndex, Term, TermRuns};

    use super::super::report::PendingRecovery;
    use super::super::tail::LogTail;
    use super::*;

    /// The report of a voter of three whose log ends in this entry.
    fn report(node: u64, last_term: u64, last_index: u64) -> Report {
        Report {
            format: Report::FORMAT,
            cluster: "07".to_owned(),
            node,
            incarnation: node,
            epoch: 0,
            term: last_term + 2,
            voted_for: None,
            first_index: 1,
            last_index,
            last_term,
            commit_index: last_index - 1,
            applied_index: last_index - 1,
            snapshots: Vec::new(),
            membership_version: 0,
            voters: vec![1, 2, 3, 4, 5],
            outgoing: Vec::new(),
            learners: Vec::new(),
            broken: None,
            left_behind_by: None,
            pending: None,
            is_in_operation: false,
            histories: Vec::new(),
            tail: LogTail::default(),
        }
    }

    /// `ends` are the last entries of terms. The first one is committed.
    fn with_tail(node: u64, ends: &[(u64, u64)]) -> Report {
        let mut terms = TermRuns::starting_after(LogId::ORIGIN);
        for &(term, index) in ends {
            terms.push_up_to(LogId::new(Term(term), LogIndex(index))).unwrap();
        }
        let (term, index) = ends[ends.len() - 1];
        Report { tail: LogTail::of(&terms, LogIndex(ends[0].1)), ..report(node, term, index) }
    }

    fn make(own: &Report, others: &[Report], survivors: &[u64]) -> Result<Plan, Objection> {
        Plan::make(own, others, survivors, Force::No)
    }

    #[test]
    fn the_only_survivor_gets_the_membership_after_its_last_entry_in_a_later_term() {
        let plan = make(&report(3, 4, 10), &[], &[]).unwrap();
        assert_eq!(plan.part, Part::Leads { index: 11, term: 6 + TERMS_SKIPPED });
        assert_eq!((plan.epoch, plan.members), (1, vec![3]));
        assert_eq!(plan.uncertain, Some((10, 10)));
        assert_eq!(plan.not_inspected, [1, 2, 4, 5]);
    }

    #[test]
    fn logs_are_combined_only_if_they_share_a_history() {
        let of = |node, ids: &[u64]| Report {
            histories: ids.iter().copied().map(HistoryId).collect(),
            ..report(node, 1, 10)
        };
        let plan = |other| Plan::make(&of(3, &[7]), &[other], &[2, 3], Force::Yes).map(drop);
        let (history, own) = (HistoryId(8), HistoryId(7));
        assert_eq!(plan(of(2, &[8])), Err(Objection::OtherHistory { node: 2, history, own }));
        assert_eq!(plan(of(2, &[8, 7])), Ok(()), "it was recovered from this history");
        assert_eq!(plan(of(2, &[])), Ok(()), "it lags, or runs an earlier release");
    }

    /// The term is later than every term that is known, and so is the epoch.
    #[test]
    fn terms_and_epochs_of_all_reports_count() {
        let other = Report { term: 40, epoch: 6, ..report(2, 3, 12) };
        let plan = make(&report(3, 4, 10), &[other], &[]).unwrap();
        assert_eq!(plan.part, Part::Leads { index: 11, term: 40 + TERMS_SKIPPED });
        assert_eq!(plan.epoch, 7);
    }

    /// A longer log of an earlier term is less up to date (Raft §5.4.1).
    #[test]
    fn a_less_up_to_date_node_is_refused() {
        let refused = make(&report(3, 4, 10), &[report(2, 4, 11)], &[]).unwrap_err();
        let expected =
            Objection::Behind { node: 2, index: 11, term: 4, own_index: 10, own_term: 4 };
        assert_eq!(refused, expected);
        assert!(make(&report(3, 4, 10), &[report(2, 3, 99)], &[]).is_ok());
        let forced = Plan::make(&report(3, 4, 10), &[report(2, 4, 11)], &[], Force::Yes);
        assert_eq!(forced.unwrap().part, Part::Leads { index: 11, term: 6 + TERMS_SKIPPED });
    }

    /// The leader of term 4 has committed entry 10 of term 2, and node 4 has nothing after it. Node 5 led term 3.
    #[test]
    fn log_that_lacks_a_committed_entry_does_not_lead() {
        let (four, five) = (with_tail(4, &[(2, 10)]), |ends| with_tail(5, ends));
        let plan = |own: &Report, other: &Report, survivors: &[u64], force| {
            Plan::make(own, std::slice::from_ref(other), survivors, force).map(drop)
        };
        let refused = Err(Objection::Contradicted { node: 5, by: 4, index: 10 });
        for tail in [&[(1, 8), (3, 9)][..], &[(1, 8), (3, 10)], &[(1, 8), (1, 10), (3, 12)]] {
            let five = five(tail);
            assert_eq!(plan(&four, &five, &[4, 5], Force::Yes), refused);
            assert_eq!(plan(&five, &four, &[4, 5], Force::Yes), refused);
            assert_eq!(plan(&five, &four, &[5], Force::No), refused);
            assert_eq!(plan(&five, &four, &[5], Force::Yes), Ok(()));
            assert_eq!(plan(&four, &five, &[4], Force::No), Ok(()), "as the objection advises");
            let recovered = Report { epoch: 1, ..five };
            assert_eq!(plan(&recovered, &four, &[5], Force::No), Ok(()));
        }
        for tail in [&[(1, 8), (2, 10), (3, 12)][..], &[(3, 11)]] {
            assert_eq!(plan(&four, &five(tail), &[4, 5], Force::No), Ok(()), "it has the entry");
        }
    }

    /// Node 5 was recovered alone at entry 500, and its cluster has acknowledged writes since. Then node 4 returns.
    #[test]
    fn writes_of_a_recovered_cluster_are_not_given_up_for_a_node_that_it_has_left_behind() {
        let (late, later) = (2 + TERMS_SKIPPED, 2 + 2 * TERMS_SKIPPED);
        let pending = |has_membership| Some(PendingRecovery { epoch_before: 1, has_membership });
        let left = with_tail(4, &[(3, 1000)]);
        let marked = Report { epoch: 2, pending: pending(false), ..left.clone() };
        let recovered = |ends: &[(u64, u64)]| Report { epoch: 1, ..with_tail(5, ends) };
        let again = with_tail(5, &[(late, 600), (later, 601)]);
        let again = Report { epoch: 2, pending: pending(true), ..again };
        for five in [recovered(&[(late, 600)]), recovered(&[(2, 500), (late, 600)]), again] {
            for four in [&left, &marked] {
                let (of_four, of_five) = ([four.clone()], [five.clone()]);
                let refused = Err(Objection::LeftBehind { node: 4, by: 5, index: 1000 });
                assert_eq!(Plan::make(four, &of_five, &[4, 5], Force::Yes), refused);
                assert_eq!(Plan::make(&five, &of_four, &[4, 5], Force::Yes), refused);
                let alone = make(four, &of_five, &[4]);
                assert!(matches!(alone, Err(Objection::Behind { node: 5, .. })), "{alone:?}");
                assert!(make(&five, &of_four, &[5]).is_ok(), "as the objection advises");
            }
        }
        let lagging = with_tail(4, &[(2, 400)]);
        assert!(make(&lagging, &[recovered(&[(late, 600)])], &[4, 5]).is_ok());
    }

    /// Every survivor makes the same plan: one of them gets the membership.
    #[test]
    fn survivors_agree_on_the_one_that_leads() {
        let (two, three) = (report(2, 4, 11), report(3, 4, 10));
        let at_two = make(&two, std::slice::from_ref(&three), &[2, 3]).unwrap();
        let at_three = make(&three, std::slice::from_ref(&two), &[2, 3]).unwrap();
        assert_eq!(at_two.part, Part::Leads { index: 12, term: 6 + TERMS_SKIPPED });
        assert_eq!(at_three.part, Part::Follows { node: 2 });
        assert_eq!((at_two.epoch, &at_two.members), (at_three.epoch, &at_three.members));
        let equal = [report(2, 4, 10), report(3, 4, 10)];
        let at_two = make(&equal[0], &equal[1..], &[2, 3]).unwrap();
        assert_eq!(at_two.part, Part::Follows { node: 3 }, "of equal logs that of the last node");
    }

    /// Survivors of different epochs refuse each other. It must not matter how often the command ran on
    /// each of them, nor whether a report was written before or after that.
    #[test]
    fn repeated_recovery_has_the_epoch_of_the_first_attempt() {
        let pending = |has_membership| Some(PendingRecovery { epoch_before: 0, has_membership });
        let (two, three) = (report(2, 4, 11), report(3, 4, 10));
        let begun = |of: &Report| Report { epoch: 1, pending: pending(false), ..of.clone() };
        let recovered = Report {
            epoch: 1,
            term: 6 + TERMS_SKIPPED,
            last_term: 6 + TERMS_SKIPPED,
            last_index: 12,
            voters: vec![2, 3],
            pending: pending(true),
            ..two.clone()
        };
        for at_two in [&two, &begun(&two), &recovered] {
            for at_three in [&three, &begun(&three)] {
                let plan = make(at_two, std::slice::from_ref(at_three), &[2, 3]).unwrap();
                assert_eq!(plan.epoch, 1, "{at_two:?} {at_three:?}");
                assert!(matches!(plan.part, Part::Leads { .. }));
                let plan = make(at_three, std::slice::from_ref(at_two), &[2, 3]).unwrap();
                assert_eq!(plan.epoch, 1, "{at_two:?} {at_three:?}");
                assert_eq!(plan.part, Part::Follows { node: 2 });
            }
        }
    }

    /// Two of three survivors may run before the operator turns to the third.
    #[test]
    fn late_survivor_gets_the_epoch_of_those_that_have_started() {
        let old = |node| Report { voters: (1..=7).collect(), ..report(node, 4, 10) };
        let started = |node, is_in_operation| Report {
            epoch: 1,
            voters: vec![1, 2, 3],
            is_in_operation,
            ..report(node, 7 + TERMS_SKIPPED, 12)
        };
        // Reports of release 0.1.0 do not state that a node is in operation.
        for others in [[old(1), started(2, true)], [started(1, false), started(2, false)]] {
            let plan = make(&old(3), &others, &[1, 2, 3]).unwrap();
            assert_eq!((plan.epoch, plan.part), (1, Part::Follows { node: 2 }));
            assert_eq!(Plan::make(&old(3), &others, &[1, 2, 3], Force::Yes), Ok(plan));
        }
    }

    /// The operator has not named the survivors. The log of a follower stays as it is, so it would elect itself.
    #[test]
    fn survivor_that_was_recovered_alone_follows_no_other() {
        let pending = Some(PendingRecovery { epoch_before: 0, has_membership: true });
        let recovered =
            |node, voters| Report { epoch: 1, voters, pending, ..report(node, TERMS_SKIPPED, 11) };
        let refused = make(&recovered(1, vec![1]), &[recovered(2, vec![1, 2])], &[1, 2]);
        assert_eq!(refused, Err(Objection::OtherVoters(vec![1])));
    }

    /// What the recovered cluster has acknowledged since would be lost.
    #[test]
    fn recovery_with_reports_from_before_the_last_one_is_refused() {
        let own =
            Report { epoch: 1, is_in_operation: true, voters: vec![2, 3], ..report(3, 4, 10) };
        let refused = make(&own, &[report(2, 4, 10)], &[2, 3]).unwrap_err();
        assert_eq!(refused, Objection::QuorumExists { present: vec![2, 3], voter_count: 2 });
    }

    /// Two survivors that were recovered to different epochs elect no leader, although they are all voters.
    #[test]
    fn survivors_of_different_epochs_are_recovered_again() {
        let voters = vec![2, 3];
        let two = Report { epoch: 1, voters: voters.clone(), ..report(2, 4, 11) };
        let three = Report { epoch: 2, voters, ..report(3, 4, 10) };
        let at_two = make(&two, std::slice::from_ref(&three), &[2, 3]).unwrap();
        let at_three = make(&three, std::slice::from_ref(&two), &[2, 3]).unwrap();
        assert_eq!((at_two.epoch, at_three.epoch), (3, 3));
    }

    #[test]
    fn a_majority_with_data_needs_no_recovery() {
        let others = [report(1, 4, 10), report(2, 4, 10)];
        let refused = make(&report(3, 4, 10), &others, &[]).unwrap_err();
        assert_eq!(refused, Objection::QuorumExists { present: vec![1, 2, 3], voter_count: 5 });
        assert!(Plan::make(&report(3, 4, 10), &others, &[], Force::Yes).is_ok());
    }

    #[test]
    fn reports_that_do_not_fit_are_refused_whatever_is_forced() {
        let own = report(3, 4, 10);
        let forced = |others: &[Report], survivors: &[u64]| {
            Plan::make(&own, others, survivors, Force::Yes).unwrap_err()
        };
        let other = Report { cluster: "08".to_owned(), ..report(2, 4, 10) };
        assert!(matches!(forced(&[other], &[]), Objection::OtherCluster { node: 2, .. }));
        assert_eq!(forced(&[report(3, 4, 10)], &[]), Objection::Repeated(3));
        assert_eq!(forced(&[], &[1]), Objection::NotASurvivor(3));
        assert_eq!(forced(&[], &[1, 3]), Objection::NotInspected(1));
        let broken = Report { broken: Some("x".to_owned()), ..own.clone() };
        assert!(matches!(make(&broken, &[], &[]), Err(Objection::Broken { .. })));
        let empty = Report { voters: Vec::new(), ..own.clone() };
        assert_eq!(make(&empty, &[], &[]), Err(Objection::NoMembership));
    }
}
