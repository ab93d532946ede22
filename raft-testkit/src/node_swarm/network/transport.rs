//! The network as the transport of a process.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    Inbox, MembershipVersions, NotSent, PeerAddress, SnapshotTransfer, Transport,
};
use raft_core::{Incarnation, LogIndex, Message, NodeId};

use super::{Network, NetworkEvent, SnapshotLink};
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::endpoints::Endpoint;
use crate::node_swarm::machine::Machine;

/// The transport of one process.
pub(in crate::node_swarm) struct ProcessTransport {
    network: Arc<Network>,
    machine: Arc<Machine>,
    node: NodeId,
    start: u64,
}

impl Network {
    /// Joins as a process of this node.
    pub(in crate::node_swarm) fn join(
        self: &Arc<Self>,
        (node, incarnation): (NodeId, Incarnation),
        machine: Arc<Machine>,
        inbox: Arc<dyn Inbox>,
    ) -> ProcessTransport {
        let mut state = self.state();
        state.added += 1;
        let start = state.added;
        state.endpoints.join(node, Endpoint::new(start, inbox, incarnation));
        ProcessTransport { network: Arc::clone(self), machine, node, start }
    }
}

impl Transport for ProcessTransport {
    fn send(&self, message: Message) {
        if !self.machine.is_down() {
            self.network.send(&message);
        }
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        let (network, from) = (&self.network, self.node);
        let start = network.start_of(to).ok_or(NotSent::Unreachable)?;
        let Conditions { lost, delay_millis, .. } = network.state().conditions;
        let is_connected = !self.machine.is_down() && network.connected(from, to, start);
        if is_connected && network.shared.below(1_000) >= lost {
            let due = network.shared.elapsed() + network.delay(delay_millis);
            network.add(due, NetworkEvent::HostMessage { from, to, payload });
        }
        Ok(())
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
    }

    /// Ignores addresses.
    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        let notices = {
            let mut state = self.network.state();
            state.endpoints.set_peers(self.node, self.start, peers, versions)
        };
        self.network.notify(notices);
    }

    fn send_snapshot(&self, mut transfer: SnapshotTransfer) {
        let to = transfer.offer.message.to;
        let number = {
            let mut state = self.network.state();
            state.added += 1;
            let number = state.added;
            state.transfers.insert((self.node, to), SnapshotLink { number, into: None });
            number
        };
        let network = Arc::clone(&self.network);
        self.machine.spawn(Box::pin(async move {
            let outcome = network.transfer(number, &mut transfer).await;
            transfer.data.ended(outcome);
        }));
    }

    fn cancel_snapshot(&self, to: NodeId) {
        self.network.state().transfers.remove(&(self.node, to));
    }
}

impl Drop for ProcessTransport {
    fn drop(&mut self) {
        if self.network.start_of(self.node) == Some(self.start) {
            self.network.leave(self.node);
        }
    }
}
