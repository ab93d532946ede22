//! The parts of a node that outlast its roles, and the changes that concern several of them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::agreement::Agreement;
use super::apply_queue::ApplyQueue;
use super::candidacy::Candidacy;
use super::compaction::{Compaction, CompactionCause, Retention};
use super::effects::Effects;
use super::failed_leaderships::FailedLeaderships;
use super::fetches::Fetches;
use super::first_state::base_for;
use super::freshness::Freshness;
use super::incarnations::Incarnations;
use super::memberships::Memberships;
use super::observations::Observations;
use super::outbox::Outbox;
use super::persists::Persists;
use super::random::{ElectionTiming, RandomChoices};
use super::restore::Restore;
use super::settings::SettingsInForce;
use super::snapshots::Snapshots;
use super::term::TermState;
use super::transfer::EndingTransfer;
use super::unanswered::UnansweredProposals;
use super::undecided::{Decision, UndecidedProposals};
use super::vote_withholding::VoteWithholding;
use super::voting::Voting;
use crate::config::{ApplyFailurePolicy, Config};
use crate::effect::{Effect, HaltReason};
use crate::entries::Entries;
use crate::entry::{Entry, Payload};
use crate::event::Event;
use crate::input::{ApplyFailure, EntriesFetched};
use crate::log::Log;
use crate::membership::Membership;
use crate::ports::{BrokenMark, LogReset, Recovered};
use crate::recorded::recorded;
use crate::recovery::{self, RecoveryError};
use crate::types::{LogId, LogIndex, NodeId, PersistId, RequestId, Term, Timestamp};

/// The state of a node that does not depend on its role.
#[derive(Clone, Debug)]
pub(crate) struct NodeState {
    now: Timestamp,
    /// Private, because the configurations change with it.
    log: Log,
    pub(crate) settings: SettingsInForce,
    pub(crate) term: TermState,
    pub(crate) memberships: Memberships,
    pub(crate) incarnations: Incarnations,
    pub(crate) agreement: Agreement,
    pub(crate) candidacy: Candidacy,
    pub(crate) vote_withholding: VoteWithholding,
    pub(crate) failed_leaderships: FailedLeaderships,
    pub(crate) transfer: EndingTransfer,
    pub(crate) random: RandomChoices,
    pub(crate) persists: Persists,
    pub(crate) fetches: Fetches,
    pub(crate) apply: ApplyQueue,
    pub(crate) undecided: UndecidedProposals,
    pub(crate) unanswered: UnansweredProposals,
    pub(crate) freshness: Freshness,
    pub(crate) snapshots: Snapshots,
    pub(crate) restore: Restore,
    pub(crate) observations: Observations,
    pub(crate) outbox: Outbox,
    pub(crate) effects: Effects,
    /// False only in the replay of release 0.1.2 or 0.1.3, which send other messages when a response is late, pin a new
    /// voter later, promote a learner sooner, count more full copies, and repeat a failed transfer. A replay that differed there would skip the very calls that explain an election.
    pub(crate) has_rules_of_format_3: bool,
}

recorded! {
    NodeState {
        now, log, settings, term, memberships, incarnations, agreement, candidacy, vote_withholding,
        failed_leaderships, transfer, random, persists, fetches, apply, undecided, unanswered,
        freshness, snapshots, restore, observations, outbox, effects,
        has_rules_of_format_3 since 3 = false,
    }
}

/// Start and step.
impl NodeState {
    /// The state that a store recovered, checked.
    ///
    /// # Errors
    /// When the log is marked broken, or the recovered state contradicts itself.
    pub(crate) fn recovered(
        config: Config,
        recovered: Recovered,
        now: Timestamp,
    ) -> Result<Self, RecoveryError> {
        recovery::check(&recovered)?;
        let Recovered { hard_state, base, terms, memberships, broken: _ } = recovered;
        let mut term = TermState::recovered(hard_state);
        term.commit_to(base.index);
        let memberships = Memberships::recovered(memberships)?;
        let mut incarnations = Incarnations::default();
        incarnations.on_membership(memberships.current());
        let settings = SettingsInForce::new(config, &memberships, term.hard_state().commit);
        Ok(Self {
            now,
            log: Log::recovered(terms),
            vote_withholding: VoteWithholding::after_start(settings.config(), hard_state, now),
            random: RandomChoices::new(settings.config().seed),
            apply: ApplyQueue::starting_after(base.index),
            settings,
            term,
            memberships,
            incarnations,
            agreement: Agreement::default(),
            candidacy: Candidacy::default(),
            failed_leaderships: FailedLeaderships::default(),
            transfer: EndingTransfer::default(),
            persists: Persists::default(),
            fetches: Fetches::default(),
            undecided: UndecidedProposals::default(),
            unanswered: UnansweredProposals::default(),
            freshness: Freshness::default(),
            snapshots: Snapshots::default(),
            restore: Restore::default(),
            observations: Observations::default(),
            outbox: Outbox::default(),
            effects: Effects::default(),
            has_rules_of_format_3: true,
        })
    }

    /// Sets the time. It never runs backwards.
    pub(crate) fn advance_time(&mut self, now: Timestamp) {
        self.now = self.now.max(now);
    }

    /// Starts a step, whose effects are appended to `effects`.
    pub(crate) const fn begin_step(&mut self, effects: &mut Vec<Effect>) {
        core::mem::swap(self.effects.list(), effects);
    }

    /// Ends a step: emits what is to be made durable, releases messages that depended on it,
    /// dispatches a snapshot and committed entries to the state machine, and drops entries from
    /// memory that can be read back from the store.
    ///
    /// Most steps need few of these parts, so each part begins with a cheap condition that is inlined here.
    #[inline]
    pub(crate) fn finish_step(&mut self, effects: &mut Vec<Effect>) {
        self.settings.report_contradictions(&self.memberships, &mut self.effects);
        let emitted = self.persists.is_due(&self.term, &self.log).then(|| self.emit_persist());
        self.outbox.assign(emitted, &self.persists);
        self.outbox.release(self.term(), self.persists.durable(), self.effects.list());
        if self.undecided.deadline().is_some() || !self.unanswered.is_empty() {
            self.end_decided_requests();
        }
        if self.is_witness() {
            self.skip_committed();
        } else {
            self.restore_after_reset();
            self.dispatch_committed();
        }
        self.observations.on_step(self.apply.applied(), self.apply.dispatched(), self.now);
        self.log.shrink(self.config().limits.tail_bytes_max);
        core::mem::swap(self.effects.list(), effects);
    }

    fn emit_persist(&mut self) -> PersistId {
        let id = self.persists.next();
        self.snapshots.on_persist_emitted(id);
        let Self { persists, term, log, now, .. } = self;
        self.effects.push_with(|| Effect::Persist(persists.emit(term, log, *now)));
        id
    }

    /// Frees the memory of all durable entries.
    pub(crate) fn release_entries(&mut self) {
        self.log.release();
    }

    pub(crate) fn release_entries_to(&mut self, last: LogIndex, kept_bytes: u64) {
        self.log.release_to(last, kept_bytes);
    }

    /// Restores the state machine once the reset of the log is durable: before that a crash could
    /// leave a state machine that is ahead of its log.
    #[inline]
    fn restore_after_reset(&mut self) {
        let Some(last) = self.snapshots.take_durable_reset(self.persists.durable()) else { return };
        self.effects.respond_all(self.apply.on_restore(last.index), self.unknown());
        self.effects.push(Effect::RestoreSnapshot(last));
    }

    #[inline]
    fn dispatch_committed(&mut self) {
        if self.snapshots.is_resetting() {
            return;
        }
        let ready = self.ready_to_apply();
        if self.apply.dispatched() < ready {
            let bytes_max = self.config().limits.apply_bytes_max;
            self.apply.dispatch_to(
                &self.log,
                ready,
                bytes_max,
                &mut self.fetches,
                &mut self.effects,
            );
        }
    }

    /// See [`UndecidedProposals::take_decided`]. Entries that are not durable here do not count: with a stalled disk
    /// their requests would wait without a deadline.
    pub(super) fn take_decided_requests(&mut self) -> Vec<(RequestId, Decision)> {
        let ready = self.ready_to_apply();
        let mut decided = self.undecided.take_decided(self.log.terms(), ready, self.now);
        decided.append(&mut self.unanswered.take_decided(&self.log, ready, self.now));
        decided
    }

    /// The last entry that is committed and durable here.
    pub(super) fn ready_to_apply(&self) -> LogIndex {
        self.commit_index().min(self.log.persisted())
    }
}

/// What all roles read.
impl NodeState {
    #[inline]
    pub(crate) const fn config(&self) -> &Config {
        self.settings.config()
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.config().identity.node
    }

    /// The time of the current step.
    pub(crate) const fn now(&self) -> Timestamp {
        self.now
    }

    #[inline]
    pub(crate) const fn term(&self) -> Term {
        self.term.hard_state().term
    }

    /// The leader of this term, if known.
    pub(crate) const fn leader(&self) -> Option<NodeId> {
        self.term.leader()
    }

    #[inline]
    pub(crate) const fn commit_index(&self) -> LogIndex {
        self.term.hard_state().commit
    }

    #[inline]
    pub(crate) const fn log(&self) -> &Log {
        &self.log
    }

    /// The configuration in force.
    #[inline]
    pub(crate) fn membership(&self) -> &Membership {
        self.memberships.current()
    }

    /// Whether the disk has made no progress for so long that this node must neither lead nor
    /// campaign: no entry that it appends and no vote that it casts becomes durable here.
    pub(crate) fn storage_is_stalled(&self) -> bool {
        self.persists.is_stalled(self.now, self.config().stall_timeout())
    }

    /// Whether a contact was within the last election timeout.
    pub(crate) fn is_recent(&self, contact: Timestamp) -> bool {
        self.now.since(contact) <= self.config().election_timeout_min
    }

    /// Who may vote, campaign and be elected.
    pub(crate) fn voting(&self) -> Voting<'_> {
        Voting {
            config: self.config(),
            log: &self.log,
            memberships: &self.memberships,
            membership: self.membership(),
            commit: self.commit_index(),
            has_rules_of_format_3: self.has_rules_of_format_3,
        }
    }

    /// What the time of the next campaign depends on.
    pub(crate) fn timing(&self) -> ElectionTiming {
        let withheld_until = self.vote_withholding.until();
        ElectionTiming::new(self.config(), self.membership(), withheld_until, self.now)
    }

    /// How far the log may be compacted.
    pub(crate) fn compaction(&self) -> Compaction<'_> {
        let Self { log, memberships, apply, .. } = self;
        let readers = &self.snapshots.readers;
        Compaction {
            policy: &self.config().compaction,
            log,
            memberships,
            apply,
            readers,
            is_witness: self.is_witness(),
        }
    }
}

/// Changes of the term and of the log.
impl NodeState {
    /// Enters a later term, in which the node has not voted and knows no leader.
    pub(crate) fn enter_term(&mut self, term: Term) {
        self.term.enter(term);
        self.effects.event(Event::TermEntered { term });
    }

    /// Sets the leader of this term; `None` if it is not known.
    pub(crate) fn set_leader(&mut self, leader: Option<NodeId>) {
        self.term.set_leader(leader);
        let Some(leader) = leader else { return };
        let (membership, config) = (self.memberships.current(), self.settings.config());
        self.failed_leaderships.on_leader(leader, membership, self.now, config);
        self.random.on_leader();
        self.candidacy.on_leader();
        self.transfer.end(&self.term, &mut self.effects);
    }

    /// The log is committed up to `index`.
    pub(crate) fn commit_to(&mut self, index: LogIndex) {
        assert!(index <= self.log.last().index, "only entries of this log are committed here");
        self.term.commit_to(index);
        self.settings.on_commit(&self.memberships, self.commit_index());
    }

    /// Appends the next entry.
    #[inline]
    pub(crate) fn append(&mut self, entry: Entry) {
        self.on_appended(&entry);
        self.log.append(entry);
    }

    /// Appends the next entries without a copy.
    #[inline]
    pub(crate) fn append_all(&mut self, entries: Entries) {
        for entry in &entries {
            self.on_appended(entry);
        }
        self.log.append_all(entries);
    }

    /// All that was appended one by one is complete: messages and changes share it.
    pub(crate) fn share_appended(&mut self) {
        self.log.share_appended();
    }

    /// Drops a conflicting suffix and the configurations in it.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        assert!(from > self.commit_index(), "a committed entry is never truncated");
        let last = self.log.last();
        self.log.truncate_from(from);
        self.effects.event(Event::Truncated { from, last });
        if self.memberships.truncate_from(from) {
            self.on_membership_in_force();
        }
    }

    /// Removes entries that are durably applied and that neither the policy nor a follower needs.
    pub(crate) fn compact(
        &mut self,
        cause: CompactionCause,
        retained: impl Iterator<Item = Retention>,
    ) {
        let Some(base) = self.compaction().next_base(cause, retained) else { return };
        self.log.compact(base.index);
        self.memberships.compact(base.index);
        self.effects.push(Effect::Compact(base));
        self.effects.event(Event::Compacted { base });
    }

    /// Replaces the log up to `last`, which is after the commit index, by a snapshot. Entries after
    /// it stay if the log has `last`: then they continue the snapshot (Raft §7).
    pub(crate) fn install_snapshot(&mut self, last: LogId, membership: (LogIndex, Membership)) {
        let agrees_to = self.commit_index();
        assert!(last.index > agrees_to, "a snapshot is installed to advance the commit index");
        let replaced = self.log.last();
        let keeps_later_entries = self.log.terms().contains(last);
        let before = (self.memberships.version(), Arc::clone(self.memberships.current()));
        self.memberships.reset(last.index, membership.clone(), keeps_later_entries);
        // An uncommitted configuration may have had the same index.
        if before != (self.memberships.version(), Arc::clone(self.memberships.current())) {
            self.on_membership_in_force();
        }
        self.log.reset(LogReset { base: last, membership, keeps_later_entries }, agrees_to);
        self.commit_to(last.index);
        self.apply.on_reset(last.index);
        self.snapshots.on_reset(last);
        if !self.is_witness() {
            self.restore.begin(last.index, self.now);
        }
        // Requests that wait for later entries would wait for the restore.
        self.end_requests_after(self.apply.dispatched(), self.refusal_while_restoring());
        self.effects.event(Event::SnapshotInstalled { last, replaced, keeps_later_entries });
    }

    /// A configuration is in force as soon as it is in the log (thesis §4.1).
    #[inline]
    fn on_appended(&mut self, entry: &Entry) {
        if let Payload::Membership(membership) = &entry.payload {
            self.memberships.push(entry.index(), Membership::clone(membership));
            self.on_membership_in_force();
        }
    }

    /// A configuration is appended, or in force again after a truncation.
    #[cold]
    fn on_membership_in_force(&mut self) {
        let membership = self.memberships.current();
        self.incarnations.on_membership(membership);
        self.observations.on_membership(membership);
        let (version, membership) = (self.memberships.version(), Membership::clone(membership));
        self.effects.event(Event::MembershipInForce { version, membership });
        self.settings.on_membership(&self.memberships, self.commit_index());
    }
}

/// Work of the store and of the state machine.
impl NodeState {
    /// Every persist up to this number is durable. Returns whether the node's term and vote were
    /// not durable before and are now.
    #[inline]
    pub(crate) fn on_persisted(&mut self, id: PersistId) -> bool {
        let durable_before = self.persists.hard_state_is_durable(&self.term);
        self.persists.on_durable(id, self.now);
        self.log.on_persisted(id);
        !durable_before && self.persists.hard_state_is_durable(&self.term)
    }

    /// Requests the next entries for a follower, unless its earlier request is pending.
    pub(crate) fn fetch_for_follower(&mut self, follower: NodeId, from: LogIndex) {
        let limits = &self.settings.config().limits;
        let request = self.fetches.request_for_follower(follower, from, &self.log, limits);
        self.effects.list().extend(request.map(Effect::FetchEntries));
    }

    /// See [`Snapshots::begin_transfer`].
    pub(crate) fn begin_snapshot_transfer(&mut self, to: NodeId) -> Option<LogId> {
        let (base, applied) = (base_for(to, &self.log, &self.memberships), self.apply.applied());
        self.snapshots.begin_transfer(to, self.log.terms(), base..=applied, &mut self.effects)
    }

    /// The store reported the result of a fetch. Returns the followers that waited for it.
    pub(crate) fn on_entries_fetched(&mut self, fetched: &EntriesFetched) -> Vec<NodeId> {
        let ready = self.ready_to_apply();
        let batch = self.apply.on_entries_fetched(&self.log, ready, fetched);
        self.effects.list().extend(batch.map(Effect::Apply));
        self.fetches.complete(fetched.id)
    }

    /// The state machine has applied every entry up to `index`.
    #[inline]
    pub(crate) fn on_applied(&mut self, index: LogIndex) {
        assert!(
            index <= self.log.last().index,
            "the state machine applies only entries that are in the log"
        );
        if index <= self.apply.applied() {
            return;
        }
        self.commit_to(index);
        self.apply.on_applied(index);
        self.freshness.on_applied(index);
        let timeout = self.config().election_timeout_min;
        self.restore.on_applied(index, self.commit_index(), self.now, timeout);
        self.apply.complete_ready_reads(&mut self.effects);
    }

    /// The state machine failed at an entry. Returns the reason if the node must stop.
    pub(crate) fn on_apply_failed(&mut self, failure: ApplyFailure) -> Option<HaltReason> {
        let ApplyFailure { index, reason } = failure;
        if !self.apply.is_outstanding(index) {
            return None;
        }
        self.on_applied(index.previous());
        if let Some(restoring) = self.apply.restoring() {
            let skipped = self.apply.on_apply_failed_before_restore(index, restoring);
            self.effects.respond_all(skipped, self.unknown());
        } else {
            self.apply.on_apply_failed(index, self.now);
        }
        self.effects.event(Event::ApplyFailed { index, reason: reason.clone() });
        match self.config().apply_failure {
            ApplyFailurePolicy::Retry => None,
            ApplyFailurePolicy::Halt => {
                self.persists.mark_broken(BrokenMark { index, reason: reason.clone() });
                Some(HaltReason::ApplyFailed { index, reason })
            }
        }
    }
}
