//! Changes of the membership, carried out by the leader (thesis §4).
//!
//! A configuration is in force as soon as it is appended. One change is made at a time: the next one
//! begins when the final configuration of the last one is committed, and none begins before the
//! leader has committed an entry of its own term. Otherwise the configurations of two leaders could
//! both be in force without a common majority ("bug in single-server membership changes", raft-dev
//! 2015).

use alloc::vec::Vec;

use super::commit;
use super::replication::Replication;
use crate::effect::{Outcome, Refusal};
use crate::entry::Entry;
use crate::event::RoleCause;
use crate::membership::{
    Membership, MembershipChange, MembershipError, MembershipRefusal, MembershipRequest,
    PromoteWhen,
};
use crate::recorded::recorded;
use crate::role::transition::Transition;
use crate::state::NodeState;
use crate::types::{Incarnation, LogId, LogIndex, NodeId, RequestId, Timestamp};

/// How many rounds of catching up a promotion waits (thesis §4.2.1).
pub(super) const PROMOTION_ROUNDS_MAX: u64 = 10;

/// For how many election timeouts other changes are refused while a promotion waits. A snapshot may take
/// any time to send and to restore.
const PROMOTION_PRIORITY_TIMEOUTS: u32 = 10;

/// The changes for which callers wait. A change whose caller does not wait here, left by an earlier leader, is
/// visible in the log alone.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipChanges {
    pending: Option<Appended>,
    /// At most one for each learner.
    promotions: Vec<Promotion>,
}

/// A change of which a configuration is appended, and the final one is not committed.
#[derive(Clone, Debug)]
struct Appended {
    id: RequestId,
    /// What is requested, if the change does not end with the configuration that is appended or,
    /// if that is joint, with the one that follows from it.
    target: Option<Membership>,
}

/// A promotion that waits until its learner has caught up. Nothing is appended.
#[derive(Clone, Copy, Debug)]
struct Promotion {
    id: RequestId,
    node: NodeId,
    if_version: Option<LogIndex>,
    /// When the request arrived.
    began: Timestamp,
    /// The number of rounds that the learner had completed when the request arrived.
    rounds_before: u64,
}

recorded!(MembershipChanges { pending, promotions });
recorded!(Appended { id, target });
recorded!(Promotion { id, node, if_version, began, rounds_before });

impl MembershipChanges {
    /// The learners whose promotions wait, each with the rounds that it had completed when that was requested.
    pub(super) fn waiting_promotions(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.promotions.iter().map(|promotion| (promotion.node, promotion.rounds_before))
    }

    /// Begins the change that a caller requests, or refuses it.
    pub(super) fn on_request(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
        request: &MembershipRequest,
    ) {
        if let Err(refusal) = self.begin(state, replication, request) {
            state.effects.refuse(request.id, refusal);
        }
    }

    fn begin(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
        request: &MembershipRequest,
    ) -> Result<(), Refusal> {
        self.check_idle(state)?;
        if self.promotions.iter().any(|waiting| waiting.holds_up(state, &request.change)) {
            return Err(change_in_progress(state));
        }
        check_version(state, request.if_version)?;
        let target = requested_configuration(state, &request.change, request.if_version)
            .map_err(Refusal::Membership)?;
        check_full_copy(state, replication, &target).map_err(Refusal::Membership)?;
        if let MembershipChange::Promote { node, when } = request.change
            && !replication.is_caught_up(state, node)
        {
            return match when {
                PromoteWhen::Now => Err(lagging(state, replication, node)),
                PromoteWhen::CaughtUp => {
                    self.promotions.push(Promotion {
                        id: request.id,
                        node,
                        if_version: request.if_version,
                        began: state.now(),
                        rounds_before: replication.rounds_completed(node),
                    });
                    Ok(())
                }
            };
        }
        let before = state.memberships.version();
        self.append_step(state, replication, request.id, target);
        if request.change.record().is_some() {
            self.pass_over(before, state);
        }
        Ok(())
    }

    /// The configuration after the version `before` has changed no member: promotions that wait for that version still apply.
    fn pass_over(&mut self, before: LogIndex, state: &NodeState) {
        for waiting in self.promotions.iter_mut().filter(|it| it.if_version == Some(before)) {
            waiting.if_version = Some(state.memberships.version());
        }
    }

    /// Appends the next configuration on the way to `target`.
    fn append_step(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
        id: RequestId,
        target: Membership,
    ) {
        let current = state.membership();
        let (next, target) = match current.with_next_replacement(&target) {
            Some(replaced) => (replaced, Some(target)),
            None => (current.towards(target), None),
        };
        append(state, replication, next);
        self.pending = Some(Appended { id, target });
        // Otherwise such a promotion could apply to a later learner with the same id.
        self.promotions.retain(|&Promotion { id, node, .. }| {
            let is_learner = state.membership().learners.contains(&node);
            if !is_learner {
                state.effects.refuse(id, Refusal::Membership(MembershipRefusal::NotALearner(node)));
            }
            is_learner
        });
    }

    /// Checks that a change may begin now. The caller has checked that no transfer is in progress.
    fn check_idle(&self, state: &NodeState) -> Result<(), Refusal> {
        if !commit::has_committed_in_term(state) {
            return Err(Refusal::NotReady);
        }
        if state.is_witness() {
            return Err(Refusal::NotReady);
        }
        // A committed joint configuration has been left by now: the last condition is a safeguard.
        let is_final =
            state.memberships.is_committed(state.commit_index()) && !state.membership().is_joint();
        if self.pending.is_some() || !is_final {
            return Err(change_in_progress(state));
        }
        Ok(())
    }

    /// Continues the change in progress after the commit index advanced: leaves a committed joint
    /// configuration (thesis §4.3), takes the next step, or ends the change. A leader without a vote
    /// in the final configuration steps down (thesis §4.2.2).
    ///
    /// The joint configuration may be that of an earlier leader: it is committed along with the
    /// first entry of this leader's term.
    pub(super) fn on_commit_advanced(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
    ) -> Option<Transition> {
        if !state.memberships.is_committed(state.commit_index()) {
            return None;
        }
        if state.membership().is_joint() {
            let next = state.membership().without_outgoing();
            append(state, replication, next);
            return None;
        }
        match self.pending.take() {
            Some(Appended { id, target: Some(target) }) => {
                self.append_step(state, replication, id, target);
                return None;
            }
            Some(Appended { id, target: None }) => {
                let version = state.memberships.version();
                state.effects.respond(id, Outcome::MembershipChanged { version });
            }
            None => {}
        }
        if state.membership().is_voter(state.id()) {
            return None;
        }
        // The followers learn that the configuration is committed, and elect one of them.
        replication.begin_round(state);
        Some(Transition::Follower { leader: None, cause: RoleCause::Removed })
    }

    /// A learner responded, or time has passed: a promotion that waits for it is made, or refused
    /// when the learner does not catch up. Not while another change is in progress.
    pub(super) fn continue_promotion(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
    ) {
        if self.promotions.is_empty() {
            return;
        }
        for promotion in core::mem::take(&mut self.promotions) {
            let is_idle = self.check_idle(state).is_ok();
            match is_idle.then(|| promotion.target(state, replication)) {
                None | Some(Ok(None)) => self.promotions.push(promotion),
                Some(Ok(Some(target))) => {
                    self.append_step(state, replication, promotion.id, target);
                }
                Some(Err(refusal)) => state.effects.refuse(promotion.id, refusal),
            }
        }
    }

    /// Pins the incarnations of members that this node has met, itself included, unless a change is
    /// in progress. From then on only they vote and acknowledge.
    pub(super) fn pin_incarnations(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
    ) {
        let is_held_up = self.promotions.iter().any(|waiting| waiting.has_priority(state));
        if is_held_up || self.check_idle(state).is_err() {
            return;
        }
        let Some(next) = with_known_incarnations(state) else { return };
        let before = state.memberships.version();
        append(state, replication, next);
        self.pass_over(before, state);
    }

    /// Leadership is lost. A configuration that is in the log may or may not remain there; a
    /// promotion that waits is refused.
    pub(super) fn end(self, state: &mut NodeState) {
        if let Some(Appended { id, .. }) = self.pending {
            state.effects.respond(id, state.unknown());
        }
        for Promotion { id, .. } in self.promotions {
            let refusal = state.not_leader();
            state.effects.refuse(id, refusal);
        }
    }
}

impl Promotion {
    fn has_priority(&self, state: &NodeState) -> bool {
        let timeout = state.config().election_timeout_min;
        state.now().since(self.began) <= timeout.saturating_mul(PROMOTION_PRIORITY_TIMEOUTS)
    }

    /// Whether another change is refused because of this one. The removal of its learner never is.
    fn holds_up(&self, state: &NodeState, change: &MembershipChange) -> bool {
        let is_repeated =
            matches!(*change, MembershipChange::Promote { node, .. } if node == self.node);
        let is_removal = *change == MembershipChange::Remove { node: self.node };
        is_repeated || (!is_removal && self.has_priority(state))
    }

    /// The configuration to append now; `None` while the promotion still waits. Other changes may have been made
    /// since it was requested.
    fn target(
        &self,
        state: &NodeState,
        replication: &Replication,
    ) -> Result<Option<Membership>, Refusal> {
        let node = self.node;
        check_version(state, self.if_version)?;
        if replication.is_caught_up(state, node) {
            let change = MembershipChange::Promote { node, when: PromoteWhen::CaughtUp };
            let target = requested_configuration(state, &change, self.if_version);
            return target.map(Some).map_err(Refusal::Membership);
        }
        // The learner may have been unreachable before the request.
        let is_silent = state.now().since(self.began) > state.config().election_timeout_min
            && !replication.has_recent_contact_with(state, node);
        let rounds = replication.rounds_completed(node).saturating_sub(self.rounds_before);
        // Its log keeps up, and its state machine will.
        let is_restoring = replication.has_declined(state, node);
        if (rounds >= PROMOTION_ROUNDS_MAX && !is_restoring) || is_silent {
            return Err(lagging(state, replication, node));
        }
        Ok(None)
    }
}

/// A leader that needed every vote has met every founder, and pins them before any command. It need not
/// wait for a commit in its term, because the voters stay the same.
pub(super) fn pin_founders(state: &mut NodeState, replication: &mut Replication) {
    if state.voting().awaits_pins()
        && let Some(next) = with_known_incarnations(state)
    {
        let index = state.log().last().index.next();
        state.append(Entry::membership(LogId::new(state.term(), index), next));
        replication.on_membership(state, &[]);
    }
}

/// The configuration in force with the members pinned that this node has met. `None` if all of them are.
fn with_known_incarnations(state: &NodeState) -> Option<Membership> {
    let known = state.incarnations.to_pin(state.config().identity, state.membership());
    if known.is_empty() {
        return None;
    }
    let mut next = state.membership().clone();
    for (node, incarnation) in known {
        next.nodes.entry(node).or_default().incarnation = Some(incarnation);
    }
    Some(next)
}

fn change_in_progress(state: &NodeState) -> Refusal {
    let version = state.memberships.version();
    Refusal::Membership(MembershipRefusal::ChangeInProgress { version })
}

fn check_version(state: &NodeState, expected: Option<LogIndex>) -> Result<(), Refusal> {
    let version = state.memberships.version();
    match expected.filter(|&expected| expected != version) {
        Some(expected) => {
            Err(Refusal::Membership(MembershipRefusal::VersionDiffers { expected, version }))
        }
        None => Ok(()),
    }
}

/// A leader gives up its vote only if a witness could bring a remaining full voter up to date: after a crash, a witness with
/// the new configuration would not elect this node again. Positions of earlier leaders are before this term.
fn check_full_copy(
    state: &NodeState,
    replication: &Replication,
    target: &Membership,
) -> Result<(), MembershipRefusal> {
    let is_copy = |voter| {
        voter == state.id()
            || replication.is_covered(state, voter)
                && state.log().term_at(replication.match_index(voter)) == Some(state.term())
    };
    let has_witnesses = target.has_witnesses() || state.membership().has_witnesses();
    // Nor does the second copy leave in favour of voters that only this node can bring up to date.
    let others = || target.full_voters().filter(|&voter| voter != state.id());
    let is_second = |voter| {
        voter != state.id() && is_copy(voter) && replication.has_recent_contact_with(state, voter)
    };
    let stands_in = |voter| {
        if state.has_rules_of_format_3 {
            replication.is_surely_covered(state, voter)
        } else {
            replication.is_covered(state, voter)
        }
    };
    let loses_second = others().next().is_some()
        && !others().any(stands_in)
        && state.membership().full_voters().any(is_second);
    if has_witnesses && (loses_second || !target.full_voters().any(is_copy)) {
        return Err(MembershipRefusal::LastFullCopy(state.id()));
    }
    Ok(())
}

/// The configuration with which a change ends. Those on the way to it are valid, too.
fn requested_configuration(
    state: &NodeState,
    change: &MembershipChange,
    if_version: Option<LogIndex>,
) -> Result<Membership, MembershipRefusal> {
    let current = state.membership();
    let mut target = match if_version {
        Some(_) => change.target_of_version(current),
        None => change.target(current),
    }?;
    if target == *current {
        let version = state.memberships.version();
        return Err(MembershipRefusal::AlreadyInForce { version });
    }
    let contradictions = state.config().contradictions(&target.settings);
    if target.settings != current.settings
        && let Some(&rule) = contradictions.first()
    {
        return Err(MembershipError::InvalidSettings(rule).into());
    }
    let identity = state.config().identity;
    if target.incarnation(identity.node).is_some_and(|pinned| pinned != identity.incarnation) {
        return Err(MembershipRefusal::ReplacesLeader(identity.node));
    }
    // Not pinned yet, and met: a voter keeps that incarnation, too.
    let contradicts = |&(node, met): &(NodeId, Incarnation)| {
        let named = target.incarnation(node);
        target.voters.contains(&node) && named.is_some_and(|named| named != met)
    };
    let met = state.incarnations.to_pin(identity, state.membership());
    if let Some((node, _)) = met.iter().copied().find(contradicts) {
        return Err(MembershipRefusal::IncarnationOfVoter(node));
    }
    let adds_voter = target.voters.iter().any(|&voter| !current.is_voter(voter));
    for (node, incarnation) in met {
        // Until it is pinned, a voter that has never met it would take the vote of its successor.
        let meets_new_voter = adds_voter && target.voters.contains(&node);
        if change.record().is_some() || meets_new_voter && state.has_rules_of_format_3 {
            target.nodes.entry(node).or_default().incarnation = Some(incarnation);
        }
    }
    let mut replaced = current.clone();
    while let Some(next) = replaced.with_next_replacement(&target) {
        next.check()?;
        replaced = next;
    }
    replaced.towards(target.clone()).check()?;
    Ok(target)
}

/// Appends a configuration, which is in force from now on, and sends it to the members.
fn append(state: &mut NodeState, replication: &mut Replication, membership: Membership) {
    let superseded = state.incarnations.superseded_by(&membership);
    let index = state.log().last().index.next();
    state.append(Entry::membership(LogId::new(state.term(), index), membership));
    replication.on_membership(state, &superseded);
    replication.send_to_all(state);
    replication.send_heartbeats_to_withheld(state);
}

fn lagging(state: &NodeState, replication: &Replication, node: NodeId) -> Refusal {
    Refusal::Membership(MembershipRefusal::Lagging {
        node,
        match_index: replication.match_index(node),
        last_index: state.log().last().index,
    })
}
