//! The transport of one group.

use std::mem;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    Inbox, MembershipVersions, NotSent, PeerAddress, SnapshotOutcome, SnapshotTransfer, Transport,
};
use raft_core::{Body, LogId, LogIndex, Message, NodeId, wire};

use super::notes::Note;
use super::watcher::Watcher;
use crate::slots::Slot;

/// Passes what a node sends to the transport of its host.
pub(crate) struct Link {
    slot: Arc<Slot>,
    transport: Arc<dyn Transport>,
    watcher: Arc<Watcher>,
    redial_time: Duration,
}

impl Link {
    /// From now on the group gets its messages.
    pub(crate) fn open(
        slot: Arc<Slot>,
        inbox: Arc<dyn Inbox>,
        transport: Arc<dyn Transport>,
        watcher: Arc<Watcher>,
        redial_time: Duration,
    ) -> Self {
        slot.inbox.get_or_init(|| inbox);
        watcher.slots.insert(Arc::clone(&slot));
        watcher.end_absence(slot.identity.group);
        Self { slot, transport, watcher, redial_time }
    }

    fn close(&self) {
        let peers = self.watcher.slots.remove(&self.slot);
        // A second call finds none: by then another node of the group may have transfers.
        if !peers.is_empty() {
            self.watcher.wires.cancel_transfers(self.slot.identity.group, None);
            self.watcher.wires.replace_peers(&peers, &[]);
        }
    }

    /// A connection serves many groups, so it cannot compare their bootstraps. The voters of a first leader do.
    fn first_vote(&self, message: &Message) -> Option<Note> {
        let last_log = if let Body::PreVote(request) = message.body() {
            request.last_log
        } else if let Body::RequestVote(request) = message.body() {
            request.last_log
        } else {
            return None;
        };
        let fingerprint = self.slot.inbox.get()?.bootstrap_fingerprint()?;
        (last_log.index <= LogId::FIRST_STATE.index).then(|| {
            let mut encoded = Vec::new();
            wire::encode(message, &mut encoded);
            Note::FirstVote(fingerprint.0, encoded)
        })
    }
}

impl Transport for Link {
    raft_core::without! { certificate_expiry }

    fn send(&self, message: Message) {
        match self.first_vote(&message) {
            Some(note) => drop(self.watcher.wires.send_note(message.to, &note)),
            None => self.watcher.wires.windows.send(message, &*self.transport),
        }
    }

    fn send_urgent(&self, message: Message) {
        self.transport.send_urgent(message);
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        if !self.watcher.with(|watch| watch.is_connected(to)) {
            return Err(NotSent::Unreachable);
        }
        self.watcher.wires.send_note(to, &Note::ForGroup(self.slot.identity.group, payload.into()))
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        let before = {
            let mut state = self.slot.state();
            state.accepts_outsiders = versions.accepts_outsider(Some(LogIndex(u64::MAX)));
            mem::replace(&mut state.peers, peers.to_vec())
        };
        self.watcher.wires.replace_peers(&before, peers);
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        let (group, to) = (self.slot.identity.group, transfer.offer.message.to);
        if !self.watcher.with(|watch| watch.is_connected(to)) {
            let reason = "the host is not connected".to_owned();
            return transfer.data.ended(SnapshotOutcome::Broken { offset: 0, reason });
        }
        self.watcher.wires.queue_transfer(self.watcher.need_of(group, to), transfer);
    }

    fn cancel_snapshot(&self, to: NodeId) {
        self.watcher.wires.cancel_transfers(self.slot.identity.group, Some(to));
    }

    fn redial_time(&self) -> Duration {
        self.redial_time
    }

    fn local_address(&self) -> Option<SocketAddr> {
        self.transport.local_address()
    }

    fn unconnected_peers(&self) -> Vec<(NodeId, Option<String>)> {
        let mut unconnected = self.transport.unconnected_peers();
        let peers = Vec::from_iter(self.slot.state().peers.iter().map(|peer| peer.node));
        unconnected.retain(|(node, _)| peers.contains(node));
        // A sleeping member notices no silence, and a host may be silent on an open connection.
        for peer in peers {
            if unconnected.iter().all(|(node, _)| *node != peer)
                && !self.watcher.with(|watch| watch.is_connected(peer))
            {
                unconnected.push((peer, None));
            }
        }
        unconnected
    }

    fn message_bytes_max(&self) -> Option<u64> {
        self.transport.message_bytes_max()
    }

    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.close();
        Box::pin(async {})
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.close();
    }
}
