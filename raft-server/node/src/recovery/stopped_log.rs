//! Inspects the log of a stopped node, and carries out a plan on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use raft_core::ports::{BootstrapFingerprint, LogStore, StoreError};
use raft_core::{
    Entry, HardState, Identity, Incarnation, LogId, LogIndex, MemberInfo, Membership, NodeId,
    Persist, PersistId, Recovered, Term,
};

use super::plan::{Force, Objection, Part, Plan, check_reports};
use super::report::TERMS_SKIPPED;
use super::report::{PendingRecovery, Report};
use super::tail::LogTail;
use crate::history::record::Agreement;
use crate::history::{HistoryId, Origin, Retirement};
use crate::witness::MARKER;

/// What a program stores beside the log about recoveries. The default is that of a node which has had none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryMark {
    /// How often the cluster was recovered, as far as this node was part of that.
    pub epoch: u64,
    /// The last entry of the log when the last recovery began.
    pub recovered_at: Option<LogId>,
    /// The origin of the history that the last recovery began: the same at all its survivors.
    pub origin: Option<Origin>,
}

/// What an operator asks for, the same at each survivor.
#[derive(Clone, Debug)]
pub struct RecoveryRequest {
    /// The survivors and their addresses. They are the voters of the recovered cluster.
    pub survivors: BTreeMap<NodeId, MemberInfo>,
    /// The reports of all other nodes whose data is left.
    pub others: Vec<Report>,
    /// Whether to accept a plan that loses more than another one would.
    pub force: Force,
    /// A command that the recovered cluster applies before those of its clients.
    pub first_command: Option<Bytes>,
    /// The recovered cluster has no lower term: see [`clock_floor`](super::clock_floor).
    pub term_floor: Term,
}

/// The log of a node that does not run. Its methods block.
pub struct StoppedLog {
    store: Box<dyn LogStore>,
    identity: Identity,
    mark: RecoveryMark,
    recovered: Recovered,
    report: Report,
}

impl StoppedLog {
    /// Reads a log. What the state machine has `applied` counts as committed. The last indexes of the `snapshots` are only
    /// reported.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn read(
        mut store: Box<dyn LogStore>,
        identity: Identity,
        mark: RecoveryMark,
        applied: LogIndex,
        snapshots: &[LogIndex],
    ) -> Result<Self, StoreError> {
        let recovered = store.recover()?;
        let snapshots = snapshots.iter().map(|it| it.get()).collect();
        let report = Report { snapshots, ..report(identity, &mark, &recovered, applied) };
        Ok(Self { store, identity, mark, recovered, report })
    }

    /// What the node holds.
    #[must_use]
    pub const fn report(&self) -> &Report {
        &self.report
    }

    /// The membership in force; without members if there is none.
    #[must_use]
    pub fn membership(&self) -> Membership {
        let last = self.recovered.memberships.last();
        last.map(|(_, membership)| membership.clone()).unwrap_or_default()
    }

    /// The agreement of this name in the membership in force. It holds in a cluster that is recovered from this log.
    #[must_use]
    pub fn agreement(&self, name: &str) -> Option<Agreement> {
        Agreement::all_in(&self.membership().record()?).remove(name)
    }

    /// Whether an earlier attempt had a first command, which stays in the log. `None` unless one has appended to it.
    #[must_use]
    pub fn pending_first_command(&self) -> Option<bool> {
        let before = self.mark.recovered_at.filter(|_| self.report.has_appended());
        before.map(|before| has_first_command(before, &self.recovered))
    }

    /// What a recovery would do at this node.
    ///
    /// # Errors
    /// When the reports do not fit, or another way loses less.
    pub fn plan(&self, request: &RecoveryRequest) -> Result<Plan, Objection> {
        let plan = self.plan_without_witnesses(request)?;
        let plan = plan.with_term_floor(request.term_floor.get());
        let has_membership = self.membership() == self.membership_after(request);
        Ok(if has_membership && self.report.has_appended() {
            plan.with_membership_in(&self.report)
        } else if request.first_command.is_some() {
            plan.with_first_command(&self.report)
        } else {
            plan
        })
    }

    /// A witness does not survive. It counts toward a quorum only if it can bring a full member up to date.
    fn plan_without_witnesses(&self, request: &RecoveryRequest) -> Result<Plan, Objection> {
        let membership = self.membership();
        let is_witness = |report: &&Report| {
            let node = NodeId(report.node);
            let is_named =
                membership.incarnation(node).is_none_or(|it| it.get() == report.incarnation);
            report.snapshots.contains(&MARKER.index.get())
                || is_named && membership.is_witness(node)
        };
        let (witnesses, full): (Vec<_>, Vec<_>) =
            request.others.iter().chain([&self.report]).partition(is_witness);
        let survivors: Vec<_> = request.survivors.keys().map(|node| node.get()).collect();
        let survives = |node: &u64| *node == self.report.node || survivors.contains(node);
        let marked = request.survivors.iter().filter(|it| it.1.is_witness()).map(|it| it.0.get());
        if let Some(node) = witnesses.iter().map(|it| it.node).chain(marked).find(survives) {
            return Err(Objection::Witness(node));
        }
        check_reports(&self.report, &request.others)?;
        let mut others = request.others.clone();
        others.retain(|other| {
            // Uncommitted entries of another term may differ from those of the witness.
            let common = |it: &Report| {
                if it.last_term >= other.last_term { it.last_index } else { it.commit_index }
            };
            full.iter().any(|it| common(it) >= other.first_index.saturating_sub(1))
                || !is_witness(&other)
        });
        let ahead =
            witnesses.iter().find(|witness| full.iter().all(|it| it.last() < witness.last()));
        match (Plan::make(&self.report, &others, &survivors, request.force), ahead) {
            (Ok(_) | Err(Objection::Behind { .. }), Some(it)) if request.force == Force::No => {
                Err(Objection::WitnessAhead { node: it.node, index: it.last_index })
            }
            (plan, _) => plan,
        }
    }

    /// The mark of this node once the plan is carried out. A repetition has that of the first attempt.
    ///
    /// Make it durable before [`append`](Self::append). After a crash between the two, the node refuses the old members
    /// and still needs their votes, so that it does nothing until the recovery is repeated. In the other order the old
    /// members could replace the entries after a recovered log.
    #[must_use]
    pub fn mark_after(&self, plan: &Plan, request: &RecoveryRequest) -> RecoveryMark {
        let begun_at = self.mark.recovered_at.filter(|_| self.report.pending.is_some());
        // Only these are the same at all survivors, whenever their reports were written.
        let membership = self.membership_after(request);
        let incarnations = plan.members.iter().filter_map(|&it| membership.incarnation(NodeId(it)));
        let numbers = [BootstrapFingerprint::of(&membership).0, plan.epoch];
        let numbers = numbers.into_iter().chain(incarnations.map(Incarnation::get));
        let shared =
            numbers.flat_map(u64::to_be_bytes).chain(self.identity.cluster.0.to_be_bytes());
        RecoveryMark {
            epoch: plan.epoch,
            recovered_at: Some(begun_at.unwrap_or_else(|| self.recovered.terms.last())),
            origin: Some(Origin::of(&Vec::from_iter(shared))),
        }
    }

    /// If this node is the one that leads, appends the first command and the membership in one atomic write. A repetition
    /// only raises the term to the floor.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn append(&mut self, plan: &Plan, request: &RecoveryRequest) -> Result<(), StoreError> {
        let Part::Leads { index, term } = plan.part else { return Ok(()) };
        let (index, next) = (LogIndex(index), self.recovered.terms.last().index.next());
        let id = |index| LogId::new(Term(term), index);
        let command = request.first_command.clone().filter(|_| index > next);
        let mut entries = Vec::from_iter(command.map(|command| Entry::command(id(next), command)));
        if index >= next {
            entries.push(Entry::membership(id(index), self.membership_after(request)));
        }
        let (before, term) = (self.recovered.hard_state, Term(term).max(request.term_floor));
        if entries.is_empty() && term <= before.term {
            return Ok(());
        }
        self.store.persist(&[Persist {
            id: PersistId(1),
            hard_state: Some(HardState { term, voted_for: None, commit: before.commit }),
            reset: None,
            truncate_from: None,
            entries: entries.into(),
            broken: None,
        }])
    }

    /// The membership of the recovered cluster: every survivor votes. The incarnations that were inspected are pinned; the
    /// settings and the record stay.
    fn membership_after(&self, request: &RecoveryRequest) -> Membership {
        let before = self.membership();
        let mut nodes = request.survivors.clone();
        for report in request.others.iter().chain([&self.report]) {
            if let Some(info) = nodes.get_mut(&NodeId(report.node)) {
                info.incarnation = Some(Incarnation(report.incarnation));
            }
        }
        let (voters, settings) = (nodes.keys().copied().collect(), before.settings.clone());
        let after = Membership { voters, nodes, settings, ..Membership::default() };
        before.record().iter().fold(after, Membership::with_record)
    }
}

impl fmt::Debug for StoppedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoppedLog").field("report", &self.report).finish_non_exhaustive()
    }
}

fn report(
    identity: Identity,
    mark: &RecoveryMark,
    recovered: &Recovered,
    applied: LogIndex,
) -> Report {
    let (hard_state, last) = (recovered.hard_state, recovered.terms.last());
    let (version, membership) = recovered.memberships.last().cloned().unwrap_or_default();
    let ids = |set: &BTreeSet<NodeId>| set.iter().map(|id| id.get()).collect();
    let pending = pending(mark, recovered);
    let commit = hard_state.commit.max(recovered.base.index);
    let histories = HistoryId::all_in(recovered);
    let retirement = recovered.broken.as_ref().and_then(Retirement::read);
    let failed = recovered.broken.as_ref().filter(|_| retirement.is_none());
    let left_behind_by = match retirement {
        Some(Retirement::LeftBehind(it)) if histories.first() == Some(&it.history) => {
            Some(it.peer.get())
        }
        Some(Retirement::LeftBehind(_) | Retirement::Yielded(_)) | None => None,
    };
    Report {
        format: Report::FORMAT,
        cluster: identity.cluster.to_string(),
        node: identity.node.get(),
        incarnation: identity.incarnation.get(),
        epoch: mark.epoch,
        term: hard_state.term.get(),
        voted_for: hard_state.voted_for.map(NodeId::get),
        first_index: recovered.base.index.next().get(),
        last_index: last.index.get(),
        last_term: last.term.get(),
        commit_index: commit.get(),
        applied_index: applied.get(),
        snapshots: Vec::new(),
        membership_version: version.get(),
        voters: ids(&membership.voters),
        outgoing: ids(&membership.outgoing),
        learners: ids(&membership.learners),
        broken: failed.map(|it| format!("entry {}: {}", it.index, it.reason)),
        left_behind_by,
        is_in_operation: mark.recovered_at.is_some() && pending.is_none(),
        pending,
        histories,
        tail: LogTail::of(&recovered.terms, commit.max(applied)),
    }
}

/// The recovery that was begun at this node, if the log holds nothing of the recovered cluster but its membership, and the
/// first command before it.
///
/// The first entry of a leader is no membership, so that a log is never the same again once that cluster has had one.
fn pending(mark: &RecoveryMark, recovered: &Recovered) -> Option<PendingRecovery> {
    let epoch_before = mark.epoch.checked_sub(1)?;
    let last = recovered.terms.last();
    let Some(before) = mark.recovered_at else {
        // Release 0.1.0 did not record it. Every recovery skips terms, in the log of one survivor.
        let is_pending = recovered.hard_state.term.get() < mark.epoch.saturating_mul(TERMS_SKIPPED);
        return is_pending.then_some(PendingRecovery { epoch_before, has_membership: false });
    };
    let appended = last.index.distance_from(before.index);
    let memberships = recovered.memberships.iter().filter(|(index, _)| *index > before.index);
    let of_recovery = memberships.count() as u64 + u64::from(has_first_command(before, recovered));
    (recovered.terms.contains(before) && of_recovery == appended)
        .then_some(PendingRecovery { epoch_before, has_membership: appended > 0 })
}

/// Whether the entry after `before` is the first command of a recovery: it has the term of the membership that follows it.
fn has_first_command(before: LogId, recovered: &Recovered) -> bool {
    let (command, term_at) = (before.index.next(), |index| recovered.terms.term_at(index));
    let first = recovered.memberships.iter().map(|(index, _)| *index).find(|it| *it > before.index);
    first == Some(command.next())
        && term_at(command) == term_at(command.next())
        && term_at(command)
            .is_some_and(|it| it.get() >= before.term.get().saturating_add(TERMS_SKIPPED))
}
