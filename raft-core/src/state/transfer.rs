//! A transfer of leadership after its leadership ended.

use super::effects::Effects;
use super::term::TermState;
use crate::effect::Outcome;
use crate::event::{Event, TransferFailure};
use crate::recorded::recorded;
use crate::types::{NodeId, RequestId, Timestamp};

/// A transfer that was requested, or that a priority caused, and the node that is to lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TransferRequest {
    /// The request; `None` if the leader began the transfer by itself.
    pub(crate) id: Option<RequestId>,
    pub(crate) target: NodeId,
}

/// A transfer whose leadership ended. Its outcome depends on the node that leads next.
#[derive(Clone, Debug, Default)]
pub(crate) struct EndingTransfer {
    /// The request, and when it ends although no leader is known.
    pending: Option<(TransferRequest, Timestamp)>,
}

recorded!(TransferRequest { id, target });
recorded!(EndingTransfer { pending });

impl EndingTransfer {
    /// Waits for the next leader.
    pub(crate) fn begin(&mut self, request: TransferRequest, deadline: Timestamp) {
        assert!(self.pending.is_none(), "one leadership ends before another one begins");
        self.pending = Some((request, deadline));
    }

    /// When the request ends although no leader is known.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.pending.map(|(_, deadline)| deadline)
    }

    /// Ends the transfer if its deadline has passed.
    pub(crate) fn on_tick(&mut self, now: Timestamp, term: &TermState, effects: &mut Effects) {
        if self.deadline().is_some_and(|deadline| now >= deadline) {
            self.end(term, effects);
        }
    }

    /// Ends the transfer, if there is one. It has succeeded if its target leads now.
    pub(crate) fn end(&mut self, term: &TermState, effects: &mut Effects) {
        let Some((TransferRequest { id, target }, _)) = self.pending.take() else { return };
        let leader = term.leader();
        if leader == Some(target) {
            effects
                .event(Event::TransferCompleted { leader: target, term: term.hard_state().term });
            effects.respond_if(id, Outcome::Transferred { leader: target });
        } else {
            let failure = TransferFailure::LeadershipLost { leader };
            effects.event(Event::TransferFailed { to: target, failure });
            effects.respond_if(id, Outcome::TransferFailed(failure));
        }
    }
}
