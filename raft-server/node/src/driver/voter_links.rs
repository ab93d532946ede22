//! Which links between other voters work, as a leader finds out before it gives up its vote.
//!
//! Followers exchange nothing, so only a request that one passes on to another shows their link, in that direction.

use std::collections::BTreeSet;

use raft_core::ports::{NotSent, Transport};
use raft_core::{Membership, Node, NodeId};

use crate::linked_voters::linked_sets;
use crate::mailbox::{ForwardId, HostMessage, LeaderRequest};

pub(super) struct VoterLinks {
    /// That of the check. The id of a request follows from it, and from the position of the voter that passes it on.
    id: ForwardId,
    relays: Vec<NodeId>,
    passed: BTreeSet<(NodeId, NodeId)>,
    /// The voters of an earlier release, or without host messages. Their links are taken to work.
    untested: BTreeSet<NodeId>,
}

impl VoterLinks {
    pub(super) const fn new(id: ForwardId) -> Self {
        Self { id, relays: Vec::new(), passed: BTreeSet::new(), untested: BTreeSet::new() }
    }

    /// Sends a request over each link between these voters that has not shown that it works.
    pub(super) fn probe(
        &mut self,
        voters: &BTreeSet<NodeId>,
        core: &Node,
        transport: &dyn Transport,
    ) {
        let (term, own) = (core.term(), core.config().identity());
        for &relay in voters {
            if !self.relays.contains(&relay) {
                self.relays.push(relay);
            }
            for &of in voters {
                let Some(id) = self.id_of(relay).filter(|_| !self.passes(relay, of)) else {
                    continue;
                };
                let request = LeaderRequest::Evidence { of, for_node: own.node, write_after: None };
                let message =
                    HostMessage::Request { id, term, incarnation: own.incarnation, request };
                if transport.send_to_host(relay, message.encode()) == Err(NotSent::Unsupported) {
                    self.untested.insert(relay);
                }
            }
        }
    }

    pub(super) fn on_evidence(&mut self, from: NodeId, id: ForwardId) {
        let relay = self.relays.iter().copied().find(|&it| self.id_of(it) == Some(id));
        self.passed.extend(relay.map(|relay| (relay, from)));
    }

    pub(super) fn on_unsupported(&mut self, from: NodeId, id: ForwardId) {
        self.untested.extend((self.id_of(from) == Some(id)).then_some(from));
    }

    /// A candidate, and as many of these voters as reach it and each other. A node that is no member has no links yet.
    pub(super) fn circle(
        &self,
        candidate: NodeId,
        voters: &[NodeId],
        members: &Membership,
    ) -> Vec<NodeId> {
        let are_linked = |one, other| {
            self.passes(one, other) && self.passes(other, one)
                || !members.contains(one)
                || !members.contains(other)
        };
        linked_sets(candidate, voters, are_linked).max_by_key(Vec::len).unwrap_or_default()
    }

    fn passes(&self, from: NodeId, to: NodeId) -> bool {
        from == to
            || self.passed.contains(&(from, to))
            || self.untested.contains(&from)
            || self.untested.contains(&to)
    }

    /// The ids of other requests are counted up, and never get that far.
    fn id_of(&self, relay: NodeId) -> Option<ForwardId> {
        let position = self.relays.iter().position(|&it| it == relay)? as u64;
        Some(u64::from_be_bytes(self.id).wrapping_add((position + 1) << 48).to_be_bytes())
    }
}
