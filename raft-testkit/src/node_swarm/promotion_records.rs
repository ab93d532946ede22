//! What the rule about waiting promotions needs to know of a node.

use std::time::Duration;

use raft_core::{
    Effect, Input, MembershipChange, MembershipRefusal, MembershipRequest, NodeId, Outcome,
    Refusal, RequestId, Status,
};

use super::shared::Shared;

/// A promotion holds up other changes for at most so many election timeouts. The core allows ten.
const HOLD_UP_TIMEOUTS_MAX: u32 = 11;

/// The promotions of one process that have no response yet.
#[derive(Clone, Default)]
pub(super) struct PromotionRecords {
    waiting: Vec<Promotion>,
}

#[derive(Clone, Copy)]
struct Promotion {
    id: RequestId,
    learner: NodeId,
    /// By the node's clock.
    began: Duration,
}

impl PromotionRecords {
    /// The core has handled an input, at this reading of its clock.
    pub(super) fn on_step(
        &mut self,
        clock: Duration,
        input: &Input,
        effects: &[Effect],
        status: &Status,
        shared: &Shared,
    ) {
        if let Input::ChangeMembership(request) = input {
            if self.holds_up_without_reason(clock, request, effects, status) {
                let observed = format!("node {} refuses {:?}", status.node, request.change);
                shared.violate("promotions hold up other changes for a bounded time", &observed);
            }
            if let MembershipChange::Promote { node, .. } = request.change {
                self.waiting.push(Promotion { id: request.id, learner: node, began: clock });
            }
        }
        self.waiting.retain(|promotion| outcome_of(promotion.id, effects).is_none());
    }

    /// Whether a request is refused because promotions wait, although none of them may hold it up.
    fn holds_up_without_reason(
        &self,
        clock: Duration,
        request: &MembershipRequest,
        effects: &[Effect],
        status: &Status,
    ) -> bool {
        let is_held_up = matches!(
            outcome_of(request.id, effects),
            Some(Outcome::Refused(Refusal::Membership(MembershipRefusal::ChangeInProgress { .. })))
        );
        let is_final = status.membership_version <= status.commit_index
            && status.membership.outgoing.is_empty();
        let time_max = status.settings.election_timeout_min.saturating_mul(HOLD_UP_TIMEOUTS_MAX);
        let may_hold_up = |promotion: &Promotion| {
            let learner = promotion.learner;
            let is_repeated =
                matches!(request.change, MembershipChange::Promote { node, .. } if node == learner);
            let is_removal = request.change == MembershipChange::Remove { node: learner };
            is_repeated || (!is_removal && clock.saturating_sub(promotion.began) <= time_max)
        };
        is_held_up && is_final && !self.waiting.is_empty() && !self.waiting.iter().any(may_hold_up)
    }
}

/// The outcome of a request, if a step responds to it.
fn outcome_of(id: RequestId, effects: &[Effect]) -> Option<Outcome> {
    effects.iter().find_map(|effect| {
        let Effect::Respond(response) = effect else { return None };
        (response.id == id).then_some(response.outcome)
    })
}
