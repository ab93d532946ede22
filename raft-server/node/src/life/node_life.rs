//! The life cycle of one node, as its driver runs it.

use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{PeerRefusal, SnapshotMetadata, Transport};
use raft_core::{MembershipChange, Node, NodeId, RoleKind, Timestamp};

use super::evidence::{Evidence, Verdict};
use super::first_state::{Adoption, first_state_in};
use super::gate::{Gate, Knowledge};
use super::introduction::{Introduction, Occasion};
use super::leading::{Duty, Leading, View, may_be_managed};
use super::options::LifeOptions;
use super::own::{Known, Own, has_term};
use super::porter::{Briefing, Porter};
use super::repair_request::Request;
use super::repair_state;
use super::repairs::Repairs;
use super::roles::RoleComparison;
use super::search::Search;
use super::standing::{Judge, Standing};
use super::status_log::log_changes;
use crate::history::record::{Agreement, HistoryId};
use crate::history::{Conflict, HistoryStatus, Removal, ReplacedState, Retirement};
use crate::mailbox::QueuedMembershipChange;
use crate::prefetch::prefetch;
use crate::shared::Shared;

/// A conflict is reported for so long after the last contact.
const CONFLICT_TIME: Duration = Duration::from_secs(60);

/// Decides about the history of one node.
#[derive(Debug)]
pub(crate) struct Life {
    /// Otherwise it introduces itself to nobody, and passes all messages.
    pub(super) has_history: bool,
    pub(super) known: Known,
    pub(super) own: Arc<Own>,
    pub(super) gate: Gate,
    evidence: Evidence,
    leading: Option<Leading>,
    /// `None` without self-repair.
    pub(super) repairs: Option<Box<Repairs>>,
    /// `None` unless the node states its roles.
    pub(super) roles: Option<Box<RoleComparison>>,
    search: Search,
    porter: Arc<Porter>,
    /// Messages that have waited for an introduction, and now go to the core.
    pub(crate) released: Vec<raft_core::Message>,
    pub(super) adoption: Option<Adoption>,
    pub(super) replaced_state: Option<ReplacedState>,
    /// Until then a node of a young history does not campaign.
    listens_until: Option<Timestamp>,
    /// When this process has served a young history for long enough.
    established_at: Option<Timestamp>,
    /// When the oldest conflict is reported no longer.
    conflict_ends_at: Option<Timestamp>,
    /// Set when the node has to stop for good.
    pub(crate) retirement: Option<Retirement>,
}

/// The parts of a driver that the life cycle uses.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) core: &'a Node,
    pub(crate) transport: &'a dyn Transport,
    pub(crate) shared: &'a Shared,
    pub(crate) now: Timestamp,
}

impl Life {
    /// For a core that has not made a step, and has these snapshots. `begins_history` is false in some simulations.
    pub(crate) fn new(
        options: LifeOptions,
        core: &Node,
        snapshots: &[SnapshotMetadata],
        begins_history: bool,
    ) -> Self {
        let known = Known { options, is_confirmed: false, first_state: first_state_in(snapshots) };
        let own = Arc::new(Own::of(core, &known));
        let life = Self {
            has_history: begins_history && !known.options.allows_rollback || own.is_strict,
            repairs: known.options.self_repair.map(|probation| Box::new(Repairs::new(probation))),
            roles: known.options.roles.map(|roles| Box::new(RoleComparison::new(roles))),
            known,
            own,
            gate: Gate::default(),
            evidence: Evidence::default(),
            leading: None,
            search: Search::default(),
            porter: Arc::default(),
            released: Vec::new(),
            adoption: None,
            replaced_state: None,
            listens_until: None,
            established_at: None,
            conflict_ends_at: None,
            retirement: None,
        };
        life.brief_porter();
        life
    }

    /// Refuses the start if the mark of the log still holds. A recovery of this node ends it, and a confirmation ends a yield.
    pub(crate) fn check_start(&self, marked: Option<Retirement>) -> Result<(), Retirement> {
        let is_own = |history: HistoryId| self.own.id() == Some(history.0);
        let holds = |retirement: &Retirement| match retirement {
            Retirement::Yielded(it) => is_own(it.history) && !self.own.description.is_established,
            Retirement::LeftBehind(it) => is_own(it.history),
        };
        marked.filter(holds).map_or(Ok(()), Err)
    }

    pub(crate) fn porter(&self) -> Arc<Porter> {
        Arc::clone(&self.porter)
    }

    /// The transport has started.
    pub(crate) fn begin(&mut self, around: Surroundings<'_>) {
        let own = &self.own.description;
        if self.has_history && !own.is_established && (own.is_unused || own.history.is_some()) {
            // One that needs other founders dials them itself.
            let is_alone = self.own.in_force.1.is_quorum(|voter| voter == own.node);
            let time = around.transport.redial_time() / if is_alone { 1 } else { 2 };
            self.listens_until = Some(around.now.after(time));
        }
        self.conclude(around);
    }

    /// The core has made a step. Called before its messages are sent.
    pub(crate) fn on_step(&mut self, around: Surroundings<'_>) {
        if self.own.is_outdated(around.core) {
            self.renew(around);
        }
        let core = around.core;
        if self.adoption.is_some() && core.log_base() != raft_core::LogId::FIRST_STATE {
            // Before the core responds to the snapshot. It restores that by itself.
            self.end_adoption(around);
        }
        if !self.has_history || core.role() != RoleKind::Leader {
            self.leading = None;
        } else if self.leading.as_ref().is_none_or(|it| it.term != core.term()) {
            self.leading = Some(Leading::begin(core, &self.own, around.now));
        }
    }

    /// Returns the change of the record that a leader makes now.
    pub(crate) fn on_cycle(&mut self, around: Surroundings<'_>) -> Option<MembershipChange> {
        let Surroundings { core, shared, now, .. } = around;
        self.porter.on_commit(core.commit_index());
        self.listens_until.take_if(|until| now >= *until);
        if self.established_at.take_if(|at| now >= *at).is_some() {
            self.confirm(around);
        }
        if self.conflict_ends_at.take_if(|at| now >= *at).is_some() {
            self.gate.forget_refused(|heard_at| now.since(heard_at) >= CONFLICT_TIME);
            self.conclude(around);
        }
        if self.has_history && self.own.description.is_unused {
            self.weigh_refusals(around);
        }
        // Followers exchange no messages, so nothing else would show that such a member is upgraded.
        self.ask_each(Vec::from_iter(self.members_without_upgrade()), CONFLICT_TIME, around);
        self.ask_for_roles(around);
        let (is_simulated, managed) = (shared.is_simulated, shared.managed.as_deref());
        let view = View { core, own: &self.own, gate: &self.gate, now, is_simulated, managed };
        match self.leading.as_mut()?.next_duty(view)? {
            Duty::Propose(change) => return Some(change),
            Duty::Ask(members) => self.ask_each(members, core.election_timeout_min() / 2, around),
        }
        None
    }

    /// Returns the change that a leader makes now to repair a member.
    pub(crate) fn next_repair(
        &mut self,
        around: Surroundings<'_>,
    ) -> Option<QueuedMembershipChange> {
        let repairs = self.repairs.as_mut()?;
        let change = repairs.on_cycle(&self.own, around.core, around.transport, around.now);
        if around.shared.history.read(|it| it.blocked_repairs != repairs.blocked) {
            self.publish(around);
        }
        change
    }

    /// Asks the members and the `listed` hosts, if that is due: one of them may know that this node was removed, or has lost
    /// its data. A follower also tells its leader so that the history is established.
    pub(crate) fn search(
        &mut self,
        has_leader: bool,
        listed: impl FnOnce() -> Vec<NodeId>,
        around: Surroundings<'_>,
    ) {
        let own = &self.own.description;
        let is_unrecorded =
            own.is_established && self.own.recorded.as_ref().is_some_and(|it| !it.is_established);
        let is_wanted = self.has_history
            && (is_unrecorded
                || !has_leader && self.own.repair_request.is_some()
                || !has_leader
                    && self.evidence.removal.is_none()
                    && self.own.in_force.1.size() > 0);
        let is_listening = own.is_unused && !own.is_established;
        if self.search.is_due(
            is_wanted,
            is_listening,
            around.now,
            around.core.election_timeout_min(),
        ) {
            let mut hosts = self.own.in_force.1.members();
            hosts.extend(listed());
            for host in hosts.into_iter().filter(|&host| host != own.node) {
                self.introduce((host, None), Occasion::Other, true, around);
            }
        }
    }

    /// Establishes the history.
    pub(crate) fn confirm(&mut self, around: Surroundings<'_>) {
        if !self.own.description.is_established {
            self.known.is_confirmed = true;
            self.renew(around);
        }
    }

    /// When [`on_cycle`](Self::on_cycle) or [`search`](Self::search) has something to do.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let all = [
            self.listens_until,
            self.established_at,
            self.conflict_ends_at,
            self.search.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Whether the election timeout of the core may expire.
    pub(crate) fn may_campaign(&self) -> bool {
        // The core itself begins no campaign of another node.
        self.listens_until.is_none() && !self.is_excluded()
            || !self.own.in_force.1.is_voter(self.own.description.node)
    }

    /// Whether a sole member campaigns now, without an election timeout. True at most once.
    pub(crate) fn takes_first_campaign(&mut self, core: &Node) -> bool {
        // It still listens for the members of an earlier history first.
        if !self.known.options.campaigns_at_start || self.listens_until.is_some() {
            return false;
        }
        self.known.options.campaigns_at_start = false;
        let (node, membership) = (self.own.description.node, &self.own.in_force.1);
        let is_alone = membership.is_voter(node) && membership.members().len() == 1;
        is_alone && !self.is_excluded() && core.role() == RoleKind::Follower
    }

    /// Whether appends and their responses leave it nothing to do at once.
    pub(crate) fn is_calm(&self) -> bool {
        self.listens_until.is_none()
            && !self.is_excluded()
            && !self.is_opening()
            && self.leading.as_ref().is_none_or(|it| it.is_settled)
            && self.members_without_upgrade().next().is_none()
    }

    fn members_without_upgrade(&self) -> impl Iterator<Item = NodeId> {
        let Own { is_strict, in_force: (_, members), .. } = &*self.own;
        let old = self.gate.iter().filter(|it| it.lacks_upgrade(*is_strict));
        old.map(|it| it.node).filter(|&it| members.contains(it))
    }

    /// Prefetches what each step reads.
    pub(crate) fn prefetch(&self) {
        prefetch(&*self.own);
        self.gate.iter().for_each(prefetch);
    }

    /// Prefetches what each message is checked against.
    pub(crate) fn prefetch_peers(&self) {
        prefetch(&*self.own.in_force.1);
        for (introduction, _) in self.gate.introduced() {
            prefetch(&introduction.sender.incarnation);
            prefetch(&introduction.refuses);
        }
    }

    /// Whether the node must not campaign even on request.
    pub(crate) fn is_excluded(&self) -> bool {
        self.has_history
            && (self.has_lost_data() || self.evidence.removal.is_some() || self.adoption.is_some())
    }

    pub(crate) fn has_lost_data(&self) -> bool {
        self.evidence.has_lost_data()
    }

    pub(crate) const fn removal(&self) -> Option<Removal> {
        self.evidence.removal
    }

    /// Whether it is a founder that has not had a leader, and asks the hosts that it knows.
    pub(crate) fn is_listening(&self) -> bool {
        self.has_history && self.own.description.is_unused && !self.own.description.is_established
    }

    pub(crate) fn is_searching(&self) -> bool {
        self.search.deadline().is_some()
    }

    pub(crate) fn may_be_managed(&self, core: &Node) -> bool {
        self.has_history && may_be_managed(core, &self.own, &self.gate)
    }

    /// Whether it leads, and accepts no command because the identity is not committed.
    pub(crate) fn is_opening(&self) -> bool {
        !self.own.description.is_bound && self.leading.as_ref().is_some_and(|it| it.is_opening)
    }

    /// Whether a change of the membership would be refused only because of one of the record.
    pub(crate) fn is_changing(&self, core: &Node, now: Timestamp) -> bool {
        self.is_opening()
            || self.leading.as_ref().is_some_and(|it| it.is_changing(&self.own, now, core))
    }

    /// Reads the log again, and judges the peers by that.
    pub(super) fn renew(&mut self, around: Surroundings<'_>) {
        let before = std::mem::replace(&mut self.own, Arc::new(Own::of(around.core, &self.known)));
        let own = Arc::clone(&self.own);
        self.has_history |= own.is_strict;
        let state =
            |own: &Own| (own.id(), own.description.is_bound, own.description.is_established);
        let has_changed = state(&before) != state(&own);
        for peer in self.gate.iter_mut() {
            // One that is added learns of that before it replays its earlier removal.
            let is_added =
                own.in_force.1.contains(peer.node) && !before.in_force.1.contains(peer.node);
            let is_added = is_added && self.leading.is_some();
            if let Knowledge::Introduced { introduction, is_current, .. } = &mut peer.knowledge {
                let theirs = introduction.sender.history.as_ref().map(|history| history.id);
                let is_same = theirs.is_some() && theirs == own.id();
                if is_added || !is_same && (has_changed || before.last_term != own.last_term) {
                    (*is_current, peer.asked_at) = (false, None);
                }
            }
        }
        self.judge_peers(around.core);
        if self.leading.is_none()
            && (before.is_strict, &before.agreements) != (own.is_strict, &own.agreements)
        {
            // The leader has seen each member upgraded. A follower may not have heard from it since.
            for peer in self.gate.iter_mut().filter(|it| it.lacks_upgrade(own.is_strict)) {
                (peer.knowledge, peer.asked_at) = (Knowledge::None, None);
            }
        }
        self.conclude(around);
        if has_changed && self.has_history {
            for member in
                own.in_force.1.members().into_iter().filter(|&it| it != own.description.node)
            {
                self.introduce((member, None), Occasion::Other, false, around);
            }
        }
    }

    pub(super) fn judge_peers(&mut self, core: &Node) {
        let judge = Judge {
            own: &self.own.description,
            commit: core.commit_index(),
            is_strict: self.own.is_strict,
            agreements: &self.own.agreements,
            has_term: &|term, from| has_term(core, term, from),
        };
        for peer in self.gate.iter_mut() {
            if let Knowledge::Introduced { introduction, standing, .. } = &mut peer.knowledge {
                *standing = judge.standing(introduction);
                if is_other_kind(core, introduction) && !matches!(standing, Standing::Refused(_)) {
                    *standing = Standing::Refused(Conflict::OtherKind);
                }
            }
        }
    }

    /// Draws the conclusions from what is known now, and publishes them.
    pub(super) fn conclude(&mut self, around: Surroundings<'_>) {
        let own = Arc::clone(&self.own);
        let is_established_by_member = self.gate.introduced().any(|(peer, _)| {
            peer.sender.is_established
                && own.id().is_some()
                && peer.sender.history.as_ref().map(|it| it.id) == own.id()
        });
        let verdict = self.evidence.weigh(&own, &self.gate, around.core);
        if !own.description.is_established
            && (is_established_by_member || verdict == Some(Verdict::Established))
        {
            return self.confirm(around);
        }
        if let Some(Verdict::Yields(yielded)) = verdict {
            self.retirement.get_or_insert(Retirement::Yielded(yielded));
        }
        let is_young = own.description.is_bound && !own.description.is_established;
        let after = around.now.after(self.known.options.established_after);
        self.established_at = is_young.then(|| self.established_at.unwrap_or(after));
        if own.description.is_established {
            self.listens_until = None;
        }
        if let Some(roles) = &mut self.roles {
            roles.weigh(&own, &self.gate, self.evidence.has_lost_data());
        }
        self.brief_porter();
        self.publish(around);
    }

    /// Release 0.1.2 introduces nobody, but its transport says which incarnation it admits.
    fn weigh_refusals(&mut self, around: Surroundings<'_>) {
        for (peer, refused) in around.shared.refusals.current() {
            if refused.refusal == PeerRefusal::WrongIncarnation
                && !self.has_lost_data()
                && !self.gate.knows(peer)
            {
                self.evidence.on_refused(peer, &self.own);
                self.conclude(around);
            }
        }
    }

    fn brief_porter(&self) {
        if self.has_history {
            let peers = self.gate.leaders(self.own.is_strict);
            self.porter.brief(Briefing { own: Arc::clone(&self.own), peers });
        }
    }

    fn publish(&mut self, around: Surroundings<'_>) {
        let (own, now) = (&self.own, around.now);
        let recent = self.gate.iter().filter(|peer| now.since(peer.heard_at) < CONFLICT_TIME);
        let conflicts: Vec<_> =
            recent.filter_map(|peer| Some((peer, peer.conflict(own.is_strict)?))).collect();
        self.conflict_ends_at = conflicts.iter().map(|it| it.0.heard_at.after(CONFLICT_TIME)).min();
        let committed = own.committed.as_ref().and_then(|it| it.1.record());
        let status = HistoryStatus {
            id: own.id().filter(|_| own.description.is_bound).map(HistoryId),
            replaces: own.replaced_identities(),
            is_established: own.description.is_established,
            others: conflicts.into_iter().map(|(peer, conflict)| (peer.node, conflict)).collect(),
            removal: self.evidence.removal,
            has_lost_data: self.has_lost_data(),
            replaced_state: self.replaced_state.clone(),
            agreements: committed.as_ref().map(Agreement::all_in).unwrap_or_default(),
            repair: repair_state::state_of(own, &self.gate),
            blocked_repairs: self.repairs.as_ref().map(|it| it.blocked.clone()).unwrap_or_default(),
            roles: self.roles.as_ref().map(|it| it.status.clone()).unwrap_or_default(),
        };
        around.shared.history.send_if_modified(|known| {
            log_changes(known, &status);
            std::mem::replace(known, status.clone()) != status
        });
    }
}

/// Only a leader can tell: the membership of a follower may name an earlier member with the same id.
fn is_other_kind(core: &Node, introduction: &Introduction) -> bool {
    let (membership, peer) = (core.membership(), &introduction.sender);
    core.role() == RoleKind::Leader
        && !matches!(introduction.repair.request, Some(Request::SetAside(_)))
        && membership.contains(peer.node)
        && membership.is_witness(peer.node) != peer.is_witness
}
