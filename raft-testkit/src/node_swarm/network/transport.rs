//! What the network does with the calls of a process's transport.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{ConnectionFailure, Inbox, SnapshotOutcome, SnapshotTransfer, Transport};
use raft_core::{Identity, NodeId};
use tokio::sync::watch;

use super::dials::REDIAL_TIME;
use super::{Dial, Network, NetworkEvent, SnapshotLink};
use crate::node_swarm::conditions::Conditions;
use crate::simulation::{Endpoint, Machine, SimulatedTransport, TransportCall};

/// One process on the network. It leaves when it is dropped.
struct Joined {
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
        Identity { node, incarnation, .. }: Identity,
        machine: Arc<Machine>,
        inbox: Arc<dyn Inbox>,
    ) -> impl Transport + use<> {
        let mut state = self.state();
        state.added += 1;
        let start = state.added;
        state.endpoints.join(node, Endpoint::new(start, inbox, incarnation).with_fingerprint());
        drop(state);
        let redial_time = if machine.has_history() {
            self.dial_soon(node, start, Dial::Again);
            REDIAL_TIME
        } else {
            Duration::ZERO
        };
        let stopped = watch::Sender::new(());
        let joined = Joined { network: Arc::clone(self), machine, node, start, stopped };
        SimulatedTransport(move |call| joined.on_call(call), redial_time)
    }
}

impl Joined {
    fn on_call(&self, call: TransportCall) -> bool {
        let (network, node) = (&self.network, self.node);
        self.machine.on_work(|| format!("calls {call:?}"));
        match call {
            TransportCall::Send(_) | TransportCall::SendUrgent(_) if self.machine.is_down() => {}
            TransportCall::Send(message) => network.send(&message, false),
            TransportCall::SendUrgent(message) => network.send(&message, true),
            TransportCall::SendToHost(to, payload) => return self.send_to_host(to, payload),
            TransportCall::SetPeers(peers, versions) => {
                let notices =
                    network.state().endpoints.set_peers(node, self.start, &peers, versions);
                // Nodes with a history act on refusals, so they learn of them only over links that work.
                let dials = self.machine.has_history();
                let notices = notices.into_iter().filter(|it| !dials || it.refusal.is_none());
                notices.for_each(|notice| network.notify(notice));
                if dials {
                    network.dial_soon(node, self.start, Dial::Once);
                }
            }
            TransportCall::SendSnapshot(transfer) => self.send_snapshot(transfer),
            TransportCall::CancelSnapshot(to) => {
                drop(network.state().transfers.remove(&(node, to)))
            }
            TransportCall::FreeResources => {
                self.leave();
                self.stopped.send_replace(());
            }
        }
        true
    }

    /// Leaves the network, unless this process has left it. The transfers that it receives end.
    fn leave(&self) {
        if self.network.start_of(self.node) == Some(self.start) {
            self.network.leave(
                self.node,
                if self.machine.is_down() {
                    ConnectionFailure::PortClosed
                } else {
                    ConnectionFailure::Stopped
                },
            );
        }
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> bool {
        let (network, from) = (&self.network, self.node);
        let Some(start) = network.start_of(to) else { return false };
        let Conditions { lost, delay_millis, .. } = network.conditions((from, to));
        let is_connected = !self.machine.is_down() && network.connected(from, to, start);
        if is_connected && network.shared.below(1_000) >= lost {
            let due = network.shared.elapsed() + network.delay(delay_millis);
            network.add(due, NetworkEvent::HostMessage { from, to, payload });
        }
        true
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
}

impl Drop for Joined {
    fn drop(&mut self) {
        self.leave();
    }
}
