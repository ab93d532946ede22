//! Changes of the membership, carried out by the leader (thesis §4).
//!
//! A configuration is in force as soon as it is appended. One change is made at a time: the next one
//! begins when the final configuration of the last one is committed, and none begins before the
//! leader has committed an entry of its own term. Otherwise the configurations of two leaders could
//! both be in force without a common majority ("bug in single-server membership changes", raft-dev
//! 2015).

use super::commit;
use super::replication::Replication;
use crate::effect::{Outcome, Refusal};
use crate::entry::Entry;
use crate::event::RoleCause;
use crate::membership::{
    Membership, MembershipChange, MembershipError, MembershipRefusal, MembershipRequest,
    PromoteWhen,
};
use crate::role::transition::Transition;
use crate::state::NodeState;
use crate::types::{Incarnation, LogId, NodeId, RequestId, Timestamp};

/// How many rounds of catching up a promotion waits (thesis §4.2.1).
pub(super) const PROMOTION_ROUNDS_MAX: u64 = 10;

/// The change in progress, if a caller waits for it. A change whose caller does not wait here, left
/// by an earlier leader, is visible in the log alone.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipChanges {
    pending: Option<PendingRequest>,
}

#[derive(Clone, Debug)]
enum PendingRequest {
    /// A promotion waits until its learner has caught up. Nothing is appended.
    Promotion {
        id: RequestId,
        node: NodeId,
        change: MembershipChange,
        /// When the request arrived.
        began: Timestamp,
        /// The number of rounds that the learner had completed when the request arrived.
        rounds_before: u64,
    },
    /// A configuration of the change is appended, and the final one is not committed.
    Appended {
        id: RequestId,
        /// What is requested, if the change does not end with the configuration that is appended or,
        /// if that is joint, with the one that follows from it.
        target: Option<Membership>,
    },
}

impl MembershipChanges {
    /// The learner whose promotion waits, and the rounds that it had completed when it was requested.
    pub(super) const fn waiting_promotion(&self) -> Option<(NodeId, u64)> {
        match &self.pending {
            Some(PendingRequest::Promotion { node, rounds_before, .. }) => {
                Some((*node, *rounds_before))
            }
            Some(PendingRequest::Appended { .. }) | None => None,
        }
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
        let version = state.memberships.version();
        if let Some(expected) = request.if_version.filter(|&expected| expected != version) {
            let differs = MembershipRefusal::VersionDiffers { expected, version };
            return Err(Refusal::Membership(differs));
        }
        let target =
            requested_configuration(state, &request.change).map_err(Refusal::Membership)?;
        if let MembershipChange::Promote { node, when } = request.change
            && !replication.is_caught_up(state, node)
        {
            return match when {
                PromoteWhen::Now => Err(lagging(state, replication, node)),
                PromoteWhen::CaughtUp => {
                    self.pending = Some(PendingRequest::Promotion {
                        id: request.id,
                        node,
                        change: request.change.clone(),
                        began: state.now(),
                        rounds_before: replication.rounds_completed(node),
                    });
                    Ok(())
                }
            };
        }
        self.append_step(state, replication, request.id, target);
        Ok(())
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
        self.pending = Some(PendingRequest::Appended { id, target });
    }

    /// Checks that a change may begin now. The caller has checked that no transfer is in progress.
    fn check_idle(&self, state: &NodeState) -> Result<(), Refusal> {
        if !commit::has_committed_in_term(state) {
            return Err(Refusal::NotReady);
        }
        // A committed joint configuration has been left by now: the last condition is a safeguard.
        let is_final =
            state.memberships.is_committed(state.commit_index()) && !state.membership().is_joint();
        if self.pending.is_some() || !is_final {
            let version = state.memberships.version();
            return Err(Refusal::Membership(MembershipRefusal::ChangeInProgress { version }));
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
            Some(PendingRequest::Appended { id, target: Some(target) }) => {
                self.append_step(state, replication, id, target);
                return None;
            }
            Some(PendingRequest::Appended { id, target: None }) => {
                let version = state.memberships.version();
                state.effects.respond(id, Outcome::MembershipChanged { version });
            }
            waiting => self.pending = waiting,
        }
        if state.membership().is_voter(state.id()) {
            return None;
        }
        // The followers learn that the configuration is committed, and elect one of them.
        replication.begin_round(state);
        Some(Transition::Follower { leader: None, cause: RoleCause::Removed })
    }

    /// A learner responded, or time has passed: a promotion that waits for it is made, or refused
    /// when the learner does not catch up.
    pub(super) fn continue_promotion(
        &mut self,
        state: &mut NodeState,
        replication: &mut Replication,
    ) {
        let Some(PendingRequest::Promotion { id, node, change, began, rounds_before }) =
            &self.pending
        else {
            return;
        };
        let (id, node) = (*id, *node);
        // The learner may have been unreachable before the request.
        let is_silent = state.now().since(*began) > state.config().election_timeout_min
            && !replication.has_recent_contact_with(state, node);
        let rounds = replication.rounds_completed(node).saturating_sub(*rounds_before);
        // Its log keeps up, and its state machine will.
        let is_restoring = replication.has_declined(state, node);
        if replication.is_caught_up(state, node) {
            match requested_configuration(state, change) {
                Ok(target) => self.append_step(state, replication, id, target),
                Err(refusal) => {
                    self.pending = None;
                    state.effects.refuse(id, Refusal::Membership(refusal));
                }
            }
        } else if (rounds >= PROMOTION_ROUNDS_MAX && !is_restoring) || is_silent {
            self.pending = None;
            let refusal = lagging(state, replication, node);
            state.effects.refuse(id, refusal);
        }
    }

    /// Pins the incarnations of members that this node has met, itself included, unless a change is
    /// in progress. From then on only they vote and acknowledge.
    pub(super) fn pin_incarnations(&self, state: &mut NodeState, replication: &mut Replication) {
        if self.check_idle(state).is_err() {
            return;
        }
        let known = state.incarnations.to_pin(state.config().identity, state.membership());
        if known.is_empty() {
            return;
        }
        let mut next = state.membership().clone();
        for (node, incarnation) in known {
            next.nodes.entry(node).or_default().incarnation = Some(incarnation);
        }
        append(state, replication, next);
    }

    /// Leadership is lost. A configuration that is in the log may or may not remain there; a
    /// promotion that waits is refused.
    pub(super) fn end(self, state: &mut NodeState) {
        match self.pending {
            Some(PendingRequest::Appended { id, .. }) => {
                state.effects.respond(id, state.unknown());
            }
            Some(PendingRequest::Promotion { id, .. }) => {
                let refusal = state.not_leader();
                state.effects.refuse(id, refusal);
            }
            None => {}
        }
    }
}

/// The configuration with which a change ends. Those on the way to it are valid, too.
fn requested_configuration(
    state: &NodeState,
    change: &MembershipChange,
) -> Result<Membership, MembershipRefusal> {
    let current = state.membership();
    let target = change.target(current)?;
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
    if let Some((node, _)) = met.into_iter().find(contradicts) {
        return Err(MembershipRefusal::IncarnationOfVoter(node));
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
