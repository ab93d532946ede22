//! The messages that a node sends.

use super::node_state::NodeState;
use super::outbox::DependsOn;
use crate::effect::Effect;
use crate::message::{Body, Message, Rpc};
use crate::types::NodeId;

impl NodeState {
    /// Sends a message that depends on no persisted state.
    #[inline]
    pub(crate) fn send(&mut self, to: NodeId, body: Body) {
        let message = self.message(to, body);
        self.effects.push(Effect::Send(message));
    }

    /// As [`send`](Self::send), for a message that may overtake entries. It does if the host supports that.
    pub(crate) fn send_urgent(&mut self, to: NodeId, body: Body) {
        let effect =
            if self.config().urgent_heartbeats { Effect::SendUrgent } else { Effect::Send };
        self.effects.push(effect(self.message(to, body)));
    }

    /// Sends a message once the state that it depends on is durable.
    #[inline]
    pub(crate) fn send_when_durable(&mut self, to: NodeId, body: Body, depends_on: DependsOn) {
        let message = self.message(to, body);
        self.outbox.hold(message, depends_on);
    }

    /// A message of this node in its current term.
    #[inline]
    pub(crate) fn message(&self, to: NodeId, body: Body) -> Message {
        let identity = &self.config().identity;
        Message {
            cluster: identity.cluster,
            group: identity.group,
            from: identity.node,
            from_incarnation: identity.incarnation,
            to,
            to_incarnation: self.incarnations.current(to),
            rpc: Rpc::of_this_node(self.term(), body),
        }
    }
}
