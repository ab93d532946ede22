//! The peer set and the connections that it permits.

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::ports::{Inbox, MembershipVersions, NotSent, PeerAddress, PeerRefusal};
use raft_core::{ClusterId, NodeId};

use crate::frame::{Hello, Purpose};
use crate::queue::{Queue, Writer};

/// What the threads of a transport share.
pub(crate) struct Shared {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) inbox: Arc<dyn Inbox>,
    pub(crate) peers: Mutex<Peers>,
    /// Held while a snapshot is received: one at a time.
    pub(crate) reception: Mutex<()>,
}

#[derive(Default)]
pub(crate) struct Peers {
    pub(crate) set: BTreeMap<NodeId, Peer>,
    pub(crate) versions: MembershipVersions,
    pub(crate) is_stopped: bool,
    /// The oldest first.
    connections: Vec<Open>,
}

#[derive(Default)]
pub(crate) struct Peer {
    pub(crate) address: String,
    /// Shared with the thread that dials it, which ends when this is dropped.
    pub(crate) dialled: Arc<()>,
    /// What the inbox was told since the last connection.
    is_unreachable: bool,
    refusal: Option<PeerRefusal>,
}

/// A connection as the peer set holds it. Dropping it ends the threads that use it.
struct Open {
    hello: Hello,
    stream: Arc<TcpStream>,
    queue: Queue,
}

/// A connection as its thread holds it. Dropping it closes the connection.
pub(crate) struct Connection {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hello: Hello,
    pub(crate) stream: Arc<TcpStream>,
}

impl Shared {
    pub(crate) fn peers(&self) -> MutexGuard<'_, Peers> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn hello(&self, purpose: Purpose) -> Hello {
        let fingerprint = self.inbox.bootstrap_fingerprint().map(|fingerprint| fingerprint.0);
        let membership_version = self.peers().versions.stated();
        Hello { cluster: self.cluster, node: self.node, fingerprint, membership_version, purpose }
    }

    /// Takes the connection of the node that has sent this hello into use.
    pub(crate) fn admit(
        self: &Arc<Self>,
        hello: Hello,
        stream: &Arc<TcpStream>,
    ) -> Result<(Connection, Writer), PeerRefusal> {
        let fingerprints = self.inbox.bootstrap_fingerprint().zip(hello.fingerprint);
        if fingerprints.is_some_and(|(ours, theirs)| ours.0 != theirs) {
            return Err(PeerRefusal::OtherBootstrap);
        }
        let mut peers = self.peers();
        if hello.cluster != self.cluster || !peers.accepts(&hello) {
            return Err(PeerRefusal::NotAPeer);
        }
        if let Some(peer) = peers.set.get_mut(&hello.node) {
            (peer.is_unreachable, peer.refusal) = (false, None);
        }
        let (queue, writer) = Queue::new();
        peers.connections.push(Open { hello, stream: Arc::clone(stream), queue });
        Ok((Connection { shared: Arc::clone(self), hello, stream: Arc::clone(stream) }, writer))
    }

    /// A dial has failed. Tells the inbox what it does not know yet, unless the peer has connected meanwhile.
    pub(crate) fn report(&self, node: NodeId, refusal: Option<PeerRefusal>) {
        let mut peers = self.peers();
        let is_connected = peers.is_connected(node);
        let Some(peer) = peers.set.get_mut(&node).filter(|_| !is_connected) else { return };
        if !std::mem::replace(&mut peer.is_unreachable, true) {
            self.inbox.peer_unreachable(node);
        }
        if let Some(refusal) = refusal
            && peer.refusal.replace(refusal) != Some(refusal)
        {
            self.inbox.refused_by_peer(node, refusal, &format!("{refusal:?}"));
        }
    }
}

impl Peers {
    /// Replaces the set. Returns the nodes that need a thread that dials them.
    pub(crate) fn replace(
        &mut self,
        peers: &[PeerAddress],
        versions: MembershipVersions,
    ) -> Vec<NodeId> {
        self.versions = versions;
        self.set.retain(|node, _| peers.iter().any(|peer| peer.node == *node));
        let mut added = Vec::new();
        for PeerAddress { node, address, .. } in peers {
            let peer = self.set.entry(*node).or_insert_with(|| {
                added.push(*node);
                Peer { address: address.clone(), ..Peer::default() }
            });
            if peer.address != *address {
                peer.address.clone_from(address);
                self.connections.retain(|open| open.hello.node != *node);
            }
        }
        let connections = std::mem::take(&mut self.connections);
        self.connections = connections.into_iter().filter(|it| self.accepts(&it.hello)).collect();
        added
    }

    pub(crate) fn stop(&mut self) {
        *self = Self { is_stopped: true, ..Self::default() };
    }

    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        self.queue_of(node).is_some()
    }

    pub(crate) fn push(&self, to: NodeId, frame: Vec<u8>) -> Result<(), NotSent> {
        self.queue_of(to).ok_or(NotSent::Unreachable)?.push(frame)
    }

    /// Whichever side has dialled. If both have, the oldest connection keeps the messages in order.
    fn queue_of(&self, node: NodeId) -> Option<&Queue> {
        let leads_there =
            |open: &&Open| (open.hello.node, open.hello.purpose) == (node, Purpose::Messages);
        self.connections.iter().find(leads_there).map(|open| &open.queue)
    }

    /// A node outside of the set may be a leader that this node does not know yet.
    fn accepts(&self, hello: &Hello) -> bool {
        let is_permitted = self.set.contains_key(&hello.node)
            || self.versions.accepts_outsider(hello.membership_version);
        is_permitted && !self.is_stopped
    }
}

impl Connection {
    /// A closed socket still returns what it has received.
    pub(crate) fn is_open(&self) -> bool {
        self.shared.peers().connections.iter().any(|open| Arc::ptr_eq(&open.stream, &self.stream))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.peers().connections.retain(|open| !Arc::ptr_eq(&open.stream, &self.stream));
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        // The other side may have closed it already.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}
