//! The network as the transport of a process.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    Inbox, MembershipVersions, NotSent, PeerAddress, SnapshotOutcome, SnapshotTransfer, Transport,
};
use raft_core::{Incarnation, LogIndex, Message, NodeId};
use tokio::sync::watch;

use super::{Network, NetworkEvent, SnapshotLink};
use crate::endpoints::Endpoint;
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::machine::Machine;

/// The transport of one process.
pub(in crate::node_swarm) struct ProcessTransport {
    network: Arc<Network>,
    machine: Arc<Machine>,
    node: NodeId,
    start: u64,
    /// Changes when the node has stopped: the transfers that it sends end.
    stopped: watch::Sender<()>,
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
        let stopped = watch::Sender::new(());
        ProcessTransport { network: Arc::clone(self), machine, node, start, stopped }
    }
}

impl ProcessTransport {
    /// Leaves the network, unless this process has left it. The transfers that it receives end.
    fn leave(&self) {
        if self.network.start_of(self.node) == Some(self.start) {
            self.network.leave(self.node);
        }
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
        self.network.keep_offer(&transfer.offer);
        let (network, mut stopped) = (Arc::clone(&self.network), self.stopped.subscribe());
        self.machine.spawn(Box::pin(async move {
            let outcome = tokio::select! {
                // The default order is random, and the seed does not determine it.
                biased;
                // An error means that the transport is dropped. A transfer may outlast that.
                Ok(()) = stopped.changed() => SnapshotOutcome::Cancelled,
                outcome = network.transfer(number, &mut transfer) => outcome,
            };
            transfer.data.ended(outcome);
        }));
    }

    fn cancel_snapshot(&self, to: NodeId) {
        self.network.state().transfers.remove(&(self.node, to));
    }

    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.leave();
        self.stopped.send_replace(());
        Box::pin(async {})
    }
}

impl Drop for ProcessTransport {
    fn drop(&mut self) {
        self.leave();
    }
}
