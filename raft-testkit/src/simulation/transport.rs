//! The transport of a process: it passes every call to the network of the run.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    HOST_MESSAGE_BYTES_MAX, MembershipVersions, NotSent, PeerAddress, SnapshotTransfer, Transport,
};
use raft_core::{LogIndex, Message, NodeId};

/// A call of [`Transport`].
#[derive(Debug)]
pub(crate) enum TransportCall {
    Send(Message),
    SendUrgent(Message),
    SendToHost(NodeId, Bytes),
    SetPeers(Vec<PeerAddress>, MembershipVersions),
    SendSnapshot(SnapshotTransfer),
    CancelSnapshot(NodeId),
    FreeResources,
}

/// Passes each call to a function. That returns false for a host message whose receiver is known to be unreachable.
/// The duration is its [`redial_time`](Transport::redial_time).
pub(crate) struct SimulatedTransport<F>(pub(crate) F, pub(crate) Duration);

impl<F: Fn(TransportCall) -> bool + Send + Sync + 'static> Transport for SimulatedTransport<F> {
    raft_core::without! { certificate_expiry message_bytes_max }

    fn send(&self, message: Message) {
        self.0(TransportCall::Send(message));
    }

    fn send_urgent(&self, message: Message) {
        self.0(TransportCall::SendUrgent(message));
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        if payload.len() > HOST_MESSAGE_BYTES_MAX {
            return Err(NotSent::Unsupported);
        }
        self.0(TransportCall::SendToHost(to, payload)).then_some(()).ok_or(NotSent::Unreachable)
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.0(TransportCall::SetPeers(peers.to_vec(), versions));
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        self.0(TransportCall::SendSnapshot(transfer));
    }

    fn cancel_snapshot(&self, to: NodeId) {
        self.0(TransportCall::CancelSnapshot(to));
    }

    fn redial_time(&self) -> Duration {
        self.1
    }

    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.0(TransportCall::FreeResources);
        Box::pin(async {})
    }
}
