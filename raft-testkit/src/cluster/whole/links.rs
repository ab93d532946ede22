//! The network of a cluster as the transport of whole nodes.

use std::mem;
use std::sync::Arc;

use raft_core::ports::{Inbox, LogStore, MembershipVersions, PeerAddress, StateMachine};
use raft_core::{Body, Message, NodeId, SendOutcome, Term};

use crate::cluster::sim_cluster::Cluster;
use crate::network::{InFlight, Link, slot_of};
use crate::simulation::{Endpoint, TransportCall};

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    pub(super) fn on_transport_call(&mut self, at: usize, call: TransportCall) {
        let (from, cause) = (self.nodes[at].id, self.last_step(at));
        match call {
            TransportCall::Send(message) | TransportCall::SendUrgent(message) => {
                self.send_whole(message, cause)
            }
            TransportCall::SendToHost(to, payload) => {
                self.whole_mut().host_messages.push_back((from, to, payload));
            }
            TransportCall::SetPeers(peers, versions) => self.set_peers(at, &peers, versions),
            TransportCall::SendSnapshot(transfer) => self.open_transfer(at, transfer),
            TransportCall::CancelSnapshot(to) => self.cancel_transfers(|open| open == (from, to)),
            TransportCall::FreeResources => self.disconnect(at),
        }
    }

    /// Nodes with a history that refuse each other introduce themselves at each message, as they do at a dial.
    fn send_whole(&mut self, message: Message, cause: u64) {
        let Message { from, to, .. } = message;
        if self.whole().options.has_history {
            let is_open =
                [(from, to), (to, from)].map(|it| self.network.link(it.0, it.1)) == [Link::Open; 2];
            let refused = self.whole().endpoints.refused_dial(from, to).filter(|_| is_open);
            refused.iter().for_each(|refused| refused.introduce());
            // No leader has term 0.
            let is_of_leader = matches!(message.body(), Body::Propose(_) | Body::AppendEntries(_));
            if is_of_leader && message.term() == Term(0) {
                return self.whole_mut().introductions.push_back(message);
            }
        }
        self.network.emit(message, Some(cause));
    }

    /// A message arrives at a node that is up. That of a snapshot is with the node already, after its data.
    pub(in crate::cluster) fn pass_to_inbox(&mut self, to: usize, in_flight: &InFlight) {
        if in_flight.transfer.is_none()
            && let Some(inbox) = self.inbox(self.nodes[to].id)
        {
            inbox.deliver(in_flight.message.clone());
        }
        self.process_mut(to).arriving = Some(in_flight.clone());
        self.settle_whole();
        self.process_mut(to).arriving = None;
        self.close_transfer(in_flight.id, SendOutcome::Delivered);
    }

    /// Host messages and introductions have no selectors. They arrive at once, unless their link loses or holds them.
    pub(super) fn deliver_host_messages(&mut self) {
        for (from, to, payload) in mem::take(&mut self.whole_mut().host_messages) {
            if self.network.link(from, to) == Link::Holding {
                self.whole_mut().host_messages.push_back((from, to, payload));
            } else if let Some(inbox) = self.reached(from, to) {
                inbox.deliver_from_host(from, payload);
            }
        }
        for message in mem::take(&mut self.whole_mut().introductions) {
            if self.network.link(message.from, message.to) == Link::Holding {
                self.whole_mut().introductions.push_back(message);
            } else if let Some(inbox) = self.reached(message.from, message.to) {
                inbox.deliver(message);
            }
        }
    }

    /// The inbox of a node, if what another one sends now arrives there.
    fn reached(&self, from: NodeId, to: NodeId) -> Option<Arc<dyn Inbox>> {
        let is_open = self.network.link(from, to) == Link::Open;
        self.inbox(to).filter(|_| is_open && !self.whole().endpoints.refuse_each_other(from, to))
    }

    /// The transport of a process has ended.
    pub(super) fn disconnect(&mut self, at: usize) {
        let node = self.nodes[at].id;
        self.whole_mut().endpoints.leave(node);
        self.break_receptions(|(_, to)| to == node);
        self.cancel_transfers(|(from, _)| from == node);
    }

    /// The inbox of a node whose transport runs.
    pub(super) fn inbox(&self, node: NodeId) -> Option<Arc<dyn Inbox>> {
        self.whole().endpoints.inbox(node)
    }

    /// The first call connects the process. The nodes learn at once of the connections that a call closes.
    fn set_peers(&mut self, at: usize, peers: &[PeerAddress], versions: MembershipVersions) {
        let identity = self.nodes[at].config.identity();
        let whole = self.whole_mut();
        if whole.endpoints.get(identity.node).is_none()
            && let Some(inbox) = whole.nodes[slot_of(identity.node)].process.inbox.get()
        {
            let endpoint = Endpoint::new(0, Arc::clone(inbox), identity.incarnation);
            whole.endpoints.join(identity.node, endpoint);
        }
        for notice in whole.endpoints.set_peers(identity.node, 0, peers, versions) {
            whole.endpoints.inbox(notice.at).into_iter().for_each(|inbox| notice.deliver(&*inbox));
        }
    }
}
