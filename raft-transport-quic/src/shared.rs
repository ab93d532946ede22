//! State that the tasks of a transport share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use quinn::Endpoint;
use raft_core::ports::{Dialler, Inbox, MembershipVersions, PeerRefusal};
use raft_core::{LogIndex, NodeId};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::admission::{Admission, Source};
use crate::bound_socket::BoundSocket;
use crate::close::{CloseCode, introduction_in};
use crate::cluster_members::{ClusterMember, ClusterMembers};
use crate::config::QuicConfig;
use crate::metrics::{AcceptMetrics, increment};
use crate::names::Names;
use crate::outgoing::LastEntries;
use crate::peer::Peer;
use crate::refusal_log::{RefusalLog, RemoteAddress};
use crate::tcp_fallback::Routes;
use crate::transfers::Transfers;

/// From this many entries on, those of nodes that are neither peers nor connected are dropped.
const PEERS_KEPT_MAX: usize = 1024;

/// Returns the index of the configuration in force, and its members.
type ListMembers = Arc<dyn Fn() -> (LogIndex, Vec<ClusterMember>) + Send + Sync>;

/// State that the tasks of a transport share.
pub(crate) struct Shared {
    /// Those of the configuration and those of the host.
    pub(crate) further_addresses: Mutex<BTreeMap<NodeId, String>>,
    /// The peers that are no members any more, and are expected to stop.
    pub(crate) removed_peers: Mutex<Vec<NodeId>>,
    pub(crate) config: QuicConfig,
    /// The bootstrap fingerprint of a peer, if this node has none of its own: then both belong to the
    /// same cluster.
    pub(crate) adopted_fingerprint: OnceLock<u64>,
    pub(crate) inbox: Arc<dyn Inbox>,
    pub(crate) endpoint: Endpoint,
    pub(crate) socket: BoundSocket,
    pub(crate) routes: Routes,
    pub(crate) local_addr: SocketAddr,
    /// The host names of the peers.
    pub(crate) names: Names,
    pub(crate) client_config: quinn::ClientConfig,
    /// A random number that distinguishes this process from earlier ones of the same node.
    pub(crate) instance: u64,
    /// Runs the tasks of established connections.
    pub(crate) runtime: Handle,
    pub(crate) admission: Arc<Admission>,
    pub(crate) accepts: AcceptMetrics,
    pub(crate) refusal_log: RefusalLog,
    /// The transfers of snapshots in progress.
    pub(crate) transfers: Transfers,
    /// Limits the incoming transfers.
    pub(crate) incoming_snapshots: Arc<Semaphore>,
    /// The nodes that are in the peer set, were in it, or have connected to this node as nodes
    /// of the cluster.
    pub(crate) peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    pub(crate) last_entries: LastEntries,
    /// The configurations that the peer set follows from. Set before the peers are changed: a
    /// connection that is checked against earlier ones is checked again then.
    pub(crate) membership_versions: Mutex<MembershipVersions>,
    pub(crate) list_members: Mutex<Option<ListMembers>>,
}

impl Shared {
    /// Identifies the cluster of this node, if that is known.
    pub(crate) fn bootstrap_fingerprint(&self) -> Option<u64> {
        self.config.bootstrap_fingerprint.or_else(|| self.adopted_fingerprint.get().copied())
    }

    /// A peer with this fingerprint is accepted. The first one decides, for a node without its own.
    pub(crate) fn adopt_fingerprint(&self, of_peer: Option<u64>) {
        if let Some(fingerprint) = of_peer {
            self.adopted_fingerprint.get_or_init(|| fingerprint);
        }
    }

    pub(crate) fn further_addresses(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.further_addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn removed_peers(&self) -> MutexGuard<'_, Vec<NodeId>> {
        self.removed_peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The peer with this id, if it is in the peer set.
    pub(crate) fn configured_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers().get(&node).filter(|peer| peer.is_in_set()).cloned()
    }

    pub(crate) fn membership_versions(&self) -> MembershipVersions {
        *self.membership_versions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The entry of this node, which is created if it does not exist.
    pub(crate) fn peer_or_new(&self, node: NodeId) -> Arc<Peer> {
        // No change of the map can panic before it is complete.
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        // A node that states its id itself can state any number of them.
        if peers.len() >= PEERS_KEPT_MAX {
            peers.retain(|_, peer| Arc::strong_count(peer) > 1 || peer.is_in_set());
        }
        peers.entry(node).or_insert_with(|| Arc::new(Peer::new(node))).clone()
    }

    /// The members of the cluster, if the host lists any.
    pub(crate) fn members(&self) -> Option<ClusterMembers> {
        let list = self.list_members.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let (version, members) = list();
        (!members.is_empty()).then_some(ClusterMembers {
            cluster: self.config.cluster,
            version,
            members,
            introduction: self.inbox.introduction(NodeId(0)).unwrap_or_default(),
        })
    }

    /// Whether a configured peer is known to use this source address.
    pub(crate) fn is_peer_address(&self, source: Source) -> bool {
        self.peers().values().any(|peer| peer.is_at(source))
    }

    pub(crate) fn peers(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, Arc<Peer>>> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts and logs a connection that was refused after its handshake had begun.
    pub(crate) fn refused(&self, remote: RemoteAddress, reason: &str) {
        increment(&self.accepts.failed);
        self.refusal_log.log(self.config.node, remote, reason);
    }

    /// Notifies the inbox that a peer refuses this node, unless it was notified before.
    pub(crate) fn refused_by_peer(&self, peer: &Peer, refusal: PeerRefusal, reason: &str) {
        if peer.mark_refused(refusal) {
            self.inbox.refused_by_peer(peer.node, refusal, reason);
        }
    }

    /// Passes on the introduction of a node that is refused, and returns that of this node for it.
    pub(crate) fn exchange_introductions(
        &self,
        node: NodeId,
        connection: &quinn::Connection,
        theirs: Bytes,
    ) -> Option<Bytes> {
        if theirs.is_empty() {
            return None;
        }
        self.inbox.deliver_introduction(node, theirs, dialler_of(connection));
        self.inbox.introduction(node)
    }

    /// Passes on the introduction with which a peer has closed a connection, if it has one.
    pub(crate) fn on_closed_by(&self, peer: NodeId, connection: &quinn::Connection) {
        if let Some(introduction) = connection.close_reason().as_ref().and_then(introduction_in) {
            self.inbox.deliver_introduction(peer, introduction, dialler_of(connection));
        }
    }

    /// Closes all connections and the endpoint.
    pub(crate) fn close(&self) {
        const REASON: &str = "the node shuts down";
        for peer in self.peers().values() {
            peer.shut_down(REASON);
        }
        self.endpoint.close(CloseCode::Shutdown.into(), REASON.as_bytes());
    }
}

fn dialler_of(connection: &quinn::Connection) -> Dialler {
    if connection.side().is_client() { Dialler::ThisNode } else { Dialler::Peer }
}
