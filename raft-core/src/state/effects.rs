//! The effects of the current step.

use alloc::vec::Vec;

use crate::effect::{Effect, Outcome, Refusal, Response};
use crate::event::Event;
use crate::recorded::{Decoder, Encoder, Malformed, Recorded};
use crate::types::RequestId;

/// The host's list of effects during a step; empty between steps.
#[derive(Clone, Debug, Default)]
pub(crate) struct Effects {
    list: Vec<Effect>,
}

/// There are none between two steps.
impl Recorded for Effects {
    fn put(&self, _: &mut Encoder) {}

    fn take(_: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Ok(Self::default())
    }
}

impl Effects {
    /// The list, with the effects that it had before this step.
    pub(super) const fn list(&mut self) -> &mut Vec<Effect> {
        &mut self.list
    }

    #[inline]
    pub(crate) fn push(&mut self, effect: Effect) {
        self.list.push(effect);
    }

    /// Makes the effect once the list has room for it, which spares a copy: effects are large.
    #[inline]
    pub(super) fn push_with(&mut self, make: impl FnOnce() -> Effect) {
        self.list.extend(core::iter::once_with(make));
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.push(Effect::Event(event));
    }

    pub(crate) fn respond(&mut self, id: RequestId, outcome: Outcome) {
        self.push(Effect::Respond(Response { id, outcome }));
    }

    /// Responds to each of these requests, in their order.
    pub(crate) fn respond_all(
        &mut self,
        requests: impl IntoIterator<Item = RequestId>,
        outcome: Outcome,
    ) {
        for id in requests {
            self.respond(id, outcome);
        }
    }

    /// Responds if a caller waits.
    pub(crate) fn respond_if(&mut self, id: Option<RequestId>, outcome: Outcome) {
        if let Some(id) = id {
            self.respond(id, outcome);
        }
    }

    pub(crate) fn refuse(&mut self, id: RequestId, refusal: Refusal) {
        self.respond(id, Outcome::Refused(refusal));
    }

    /// Refuses each of these requests, in their order.
    pub(crate) fn refuse_all(
        &mut self,
        requests: impl IntoIterator<Item = RequestId>,
        refusal: Refusal,
    ) {
        self.respond_all(requests, Outcome::Refused(refusal));
    }
}
