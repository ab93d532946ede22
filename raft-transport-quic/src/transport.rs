//! The transport: one UDP socket, the peers, and the [`Transport`] port.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    Inbox, MembershipVersions, NotSent, PeerAddress, SnapshotOutcome, SnapshotTransfer, Transport,
};
use raft_core::{LogIndex, Message, NodeId};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::admission::{Admission, AdmissionLimits};
use crate::bound_socket::BoundSocket;
use crate::cluster_members::ClusterMember;
use crate::config::QuicConfig;
use crate::error::TransportError;
use crate::host_messages;
use crate::metrics::{AcceptCounts, AcceptMetrics, PeerStatus};
use crate::names::Names;
use crate::outgoing::LastEntries;
use crate::refusal_log::RefusalLog;
use crate::shared::Shared;
use crate::stream_kind::StreamKind;
use crate::tls::{self, PeerIdentity, Protocol};
use crate::transfers::Transfers;
use crate::{accept, datagram_size, dial, snapshot_sender, tuning};

/// A [`Transport`] over QUIC with mutual TLS. It uses one connection for each pair of nodes.
///
/// Both nodes of a pair dial, so that a node that has just started is connected at once. If both
/// dials succeed, the node with the lower id chooses one connection before either carries a
/// message.
///
/// Dropping the transport closes all connections; [`QuicTransport::shutdown`] also waits until the
/// closes have been sent and the port is free.
pub struct QuicTransport {
    shared: Arc<Shared>,
}

impl QuicTransport {
    /// Binds the socket and accepts connections from now on. Until [`Transport::set_peers`] is
    /// called, the transport dials no node and accepts only nodes that state a configuration.
    ///
    /// Must be called inside a tokio runtime. That runtime runs the tasks of established
    /// connections; handshakes run on a thread of their own.
    ///
    /// # Errors
    /// When the socket cannot be bound, the system refuses a thread, a setting is invalid, or the
    /// certificate is not the one of this node.
    pub fn start(
        mut config: QuicConfig,
        inbox: Arc<dyn Inbox>,
    ) -> Result<Arc<Self>, TransportError> {
        let runtime = Handle::try_current().map_err(|_| TransportError::NoRuntime)?;
        config.check()?;
        check_certificate(&config)?;
        config.bootstrap_fingerprint =
            config.bootstrap_fingerprint.or_else(|| Some(inbox.bootstrap_fingerprint()?.0));
        let transport_config = tuning::transport_config(&config)?;
        let mut client_config =
            tls::client_config_under(&config.tls, Protocol::Peer, &config.peer_rules)?;
        client_config.transport_config(transport_config.clone());
        let server_config = tuning::server_config(&config, transport_config)?;
        let thread_name = format!("raft-{}-peer-tls", config.node);
        let handshakes =
            config.network.start_handshakes(&thread_name).map_err(TransportError::Thread)?;

        let bind_error = |source| TransportError::Bind { address: config.listen, source };
        let endpoint_config = datagram_size::endpoint_config();
        let (socket, routes) =
            config.network.bind_to_accept(config.listen, &handshakes).map_err(bind_error)?;
        routes.log_strangers();
        let endpoint = config
            .network
            .endpoint_on(socket.clone(), endpoint_config, Some(server_config), handshakes.clone())
            .map_err(bind_error)?;
        let local_addr = endpoint.local_addr().map_err(bind_error)?;
        let admission = Admission::new(AdmissionLimits {
            total: config.handshakes_max,
            per_source: config.handshakes_per_source_max,
            per_peer_address: config.handshakes_per_peer_max,
        });
        let incoming_snapshots = Arc::new(Semaphore::new(config.snapshots_incoming_max));
        let names = Names::new(&config.network);
        let shared = Arc::new(Shared {
            further_addresses: Mutex::new(config.further_addresses.clone()),
            removed_peers: Mutex::default(),
            config,
            adopted_fingerprint: OnceLock::new(),
            inbox,
            endpoint,
            socket: BoundSocket::new(socket),
            routes,
            local_addr,
            names,
            client_config,
            instance: fastrand::u64(..),
            runtime,
            admission,
            accepts: AcceptMetrics::default(),
            refusal_log: RefusalLog::default(),
            transfers: Transfers::new(),
            incoming_snapshots,
            peers: RwLock::default(),
            last_entries: LastEntries::default(),
            membership_versions: Mutex::default(),
            list_members: Mutex::default(),
        });
        handshakes.spawn_handshake(accept::run(shared.clone()));
        Ok(Arc::new(Self { shared }))
    }

    /// The address that the socket is bound to. Its port is the one that the system has chosen if
    /// [`QuicConfig::listen`] has port 0.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.local_addr
    }

    /// The status of each peer in the peer set.
    #[must_use]
    pub fn status(&self) -> Vec<PeerStatus> {
        self.shared.peers().values().filter_map(|peer| peer.status(&self.shared.routes)).collect()
    }

    /// The bootstrap fingerprint: that of the [configuration](QuicConfig::bootstrap_fingerprint), else
    /// that of the inbox, else that of the first peer that stated one.
    #[must_use]
    pub fn bootstrap_fingerprint(&self) -> Option<u64> {
        self.shared.bootstrap_fingerprint()
    }

    /// Responds to each [`MembersQuestion`](crate::MembersQuestion) with what `list` returns: the index of the
    /// configuration in force, and its members. It must not block. Without members the question is refused, as it always
    /// is under [`PeerRules::Uri`](tls::PeerRules::Uri).
    pub fn list_members_with(
        &self,
        list: impl Fn() -> (LogIndex, Vec<ClusterMember>) + Send + Sync + 'static,
    ) {
        *self.shared.list_members.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Arc::new(list));
    }

    /// Counters of the connections that other addresses made to this node.
    #[must_use]
    pub fn accept_counts(&self) -> AcceptCounts {
        self.shared.accepts.counts()
    }

    /// Closes every connection and lets the closes be sent, so that peers need not wait for the idle
    /// timeout. No message is sent or delivered afterwards, and no data of a
    /// snapshot: calls of hosts that are in progress are waited for. Then the port is free.
    pub async fn shutdown(&self) {
        let Shared { endpoint, socket, local_addr, transfers, .. } = &*self.shared;
        self.shared.close();
        // An elapsed time is no failure: the closes are sent at once.
        let _ = timeout(CLOSE_TIME_MAX, endpoint.wait_idle()).await;
        // A transfer that waits for the disk must not keep the port.
        let _ = timeout(CLOSE_TIME_MAX, socket.close(endpoint, *local_addr)).await;
        transfers.wait_for_none().await;
    }
}

impl QuicTransport {
    fn send_on(&self, kind: StreamKind, message: Message) {
        let config = &self.shared.config;
        if (message.cluster, message.from) != (config.cluster, config.node) {
            tracing::error!(
                node = %config.node, from = %message.from, cluster = %message.cluster,
                "dropped a message in the name of another node: the receiver would close the \
                 connection"
            );
            return;
        }
        if let Some(peer) = self.shared.peers().get(&message.to) {
            peer.send(kind, self.shared.last_entries.outgoing(message));
        }
    }
}

impl Transport for QuicTransport {
    fn send(&self, message: Message) {
        self.send_on(StreamKind::of(message.body()), message);
    }

    /// The control stream has no entries, and a higher priority than the appends.
    fn send_urgent(&self, message: Message) {
        self.send_on(StreamKind::Control, message);
    }

    /// The longest pause between two dials, after the silent end of a dial that was not answered.
    fn redial_time(&self) -> Duration {
        self.shared.config.redial_max.saturating_add(self.shared.config.handshake_timeout / 3)
    }

    fn send_to_host(&self, to: NodeId, payload: Bytes) -> Result<(), NotSent> {
        let connection = self.shared.peers().get(&to).and_then(|peer| peer.connection());
        let connection = connection.ok_or(NotSent::Unreachable)?;
        host_messages::send(&connection, &self.shared.runtime, payload)
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        let config = &self.shared.config;
        let message = &transfer.offer.message;
        let broken =
            |reason: &str| SnapshotOutcome::Broken { offset: 0, reason: reason.to_owned() };
        if (message.cluster, message.from) != (config.cluster, config.node) {
            let outcome = broken("the message is in the name of another node");
            return transfer.data.ended(outcome);
        }
        match self.shared.configured_peer(message.to) {
            Some(peer) => snapshot_sender::start(&self.shared, &peer, transfer),
            None => transfer.data.ended(broken("the node is not in the peer set")),
        }
    }

    fn cancel_snapshot(&self, to: NodeId) {
        if let Some(peer) = self.shared.peers().get(&to) {
            peer.snapshots.cancel_sending();
        }
    }

    fn set_peers(&self, peers: &[PeerAddress], membership_version: Option<LogIndex>) {
        self.set_peers_of(peers, MembershipVersions::in_force(membership_version));
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        let shared = &self.shared;
        *shared.membership_versions.lock().unwrap_or_else(PoisonError::into_inner) = versions;
        let configured: BTreeSet<_> = peers.iter().map(|peer| peer.node).collect();
        let known: Vec<_> = shared.peers().values().cloned().collect();
        for peer in known {
            if !configured.contains(&peer.node) {
                peer.remove(versions);
            }
        }
        for address in peers {
            if address.node == shared.config.node {
                continue;
            }
            let peer = shared.peer_or_new(address.node);
            peer.configure(address, versions, || {
                shared.runtime.spawn(dial::run(shared.clone(), peer.clone())).abort_handle()
            });
        }
    }

    /// Those of the [configuration](QuicConfig::further_addresses) come first.
    fn set_further_addresses(&self, peers: &[PeerAddress]) {
        let listed = peers.iter().filter(|peer| !peer.address.is_empty());
        let listed = listed.map(|peer| (peer.node, peer.address.clone()));
        *self.shared.further_addresses() =
            listed.chain(self.shared.config.further_addresses.clone()).collect();
    }

    fn set_removed_peers(&self, peers: &[NodeId]) {
        *self.shared.removed_peers() = peers.to_vec();
    }

    fn local_address(&self) -> Option<SocketAddr> {
        Some(self.local_addr())
    }

    fn unconnected_peers(&self) -> Vec<(NodeId, Option<String>)> {
        let unconnected = self.status().into_iter().filter(|peer| !peer.connected);
        unconnected.map(|peer| (peer.node, peer.last_error)).collect()
    }

    fn certificate_expiry(&self) -> Option<u64> {
        Some(
            self.shared
                .config
                .tls
                .not_after()
                .duration_since(std::time::UNIX_EPOCH)
                .ok()?
                .as_secs(),
        )
    }

    fn message_bytes_max(&self) -> Option<u64> {
        Some(u64::from(self.shared.config.frame_bytes_max))
    }

    fn free_resources(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.shutdown())
    }
}

impl Drop for QuicTransport {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl fmt::Debug for QuicTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuicTransport")
            .field("node", &self.shared.config.node)
            .field("local_addr", &self.shared.local_addr)
            .finish_non_exhaustive()
    }
}

fn check_certificate(config: &QuicConfig) -> Result<(), TransportError> {
    if !config.peer_rules.has_introductions() && !config.tls.names_its_holder() {
        let text = "the certificate does not name this node, which requires other peer_rules";
        return Err(TransportError::Setting(text.to_owned()));
    }
    let expected = PeerIdentity::Node { cluster: config.cluster, node: config.node };
    if *config.tls.identity() == expected {
        return Ok(());
    }
    Err(TransportError::NotOurCertificate {
        cluster: config.cluster,
        node: config.node,
        certificate: config.tls.identity().clone(),
    })
}

/// How long a shutdown waits for the ends of connections. Of a peer that shuts down at the same time, QUIC
/// learns the end only after the idle timeout.
const CLOSE_TIME_MAX: Duration = Duration::from_millis(500);
