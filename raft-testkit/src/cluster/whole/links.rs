//! The network of a cluster as the transport of whole nodes.

use std::mem;
use std::sync::Arc;

use raft_core::ports::{Inbox, LogStore, MembershipVersions, PeerAddress, StateMachine};
use raft_core::{NodeId, SendOutcome};

use crate::cluster::sim_cluster::Cluster;
use crate::network::{InFlight, Link, slot_of};
use crate::simulation::{Endpoint, TransportCall};

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    pub(super) fn on_transport_call(&mut self, at: usize, call: TransportCall) {
        let (from, cause) = (self.nodes[at].id, self.last_step(at));
        match call {
            TransportCall::Send(message) => self.network.emit(message, Some(cause)),
            TransportCall::SendToHost(to, payload) => {
                self.whole_mut().host_messages.push_back((from, to, payload));
            }
            TransportCall::SetPeers(peers, versions) => self.set_peers(at, &peers, versions),
            TransportCall::SendSnapshot(transfer) => self.open_transfer(at, transfer),
            TransportCall::CancelSnapshot(to) => self.cancel_transfers(|open| open == (from, to)),
            TransportCall::FreeResources => self.disconnect(at),
        }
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

    /// Host messages have no selectors. They arrive at once, unless their link loses or holds them.
    pub(super) fn deliver_host_messages(&mut self) {
        for (from, to, payload) in mem::take(&mut self.whole_mut().host_messages) {
            match (self.network.link(from, to), self.inbox(to)) {
                (Link::Holding, _) => self.whole_mut().host_messages.push_back((from, to, payload)),
                (Link::Open, Some(inbox))
                    if !self.whole().endpoints.refuse_each_other(from, to) =>
                {
                    inbox.deliver_from_host(from, payload);
                }
                (Link::Open | Link::Losing, _) => {}
            }
        }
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
