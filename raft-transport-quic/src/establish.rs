//! Brings a connection into use after the hello of the peer has arrived on it.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn::{Connection, SendStream};
use raft_core::NodeId;
use raft_core::ports::ConnectionFailure;

use crate::close::{CloseCode, describe_close, failure_in, is_replaced, refusal_in};
use crate::connection_context::ConnectionContext;
use crate::hello::SUPPORTED;
use crate::hello_exchange::ReceivedHello;
use crate::peer::{Peer, Selection};
use crate::peer_connection::PeerConnection;
use crate::peer_end;
use crate::renewed_peer;
use crate::send_queue::QueueLimits;
use crate::shared::Shared;
use crate::stream_tasks::{self, ControlStreams};
use crate::tls::PeerRules;

/// Why a connection is closed whose peer has ended.
const PORT_CLOSED: &str = "no process receives at its address any more";

/// A connection on which the peer's hello has arrived, and the decision whether it is used.
pub(crate) struct NewConnection {
    pub(crate) selection: Selection,
    pub(crate) peer_connection: Arc<PeerConnection>,
}

/// Decides whether a connection is used. If so, messages are queued for it from now on, and its
/// close is detected. `validated` is the address of its handshake.
pub(crate) fn select(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    (connection, validated): (&Connection, SocketAddr),
    received: &ReceivedHello,
    dialled_by: NodeId,
) -> NewConnection {
    let config = &shared.config;
    let limits =
        QueueLimits { bytes_max: config.queue_bytes_max, messages_max: config.queue_messages_max };
    let peer_connection = Arc::new(PeerConnection::new(
        connection.clone(),
        dialled_by,
        (received.hello, received.version),
        limits,
    ));
    let selection =
        peer.select_connection(config.node, &peer_connection, || shared.membership_versions());
    if matches!(selection, Selection::InUse { .. }) {
        tracing::info!(
            node = %config.node, peer = %peer.node, address = %connection.remote_address(),
            %dialled_by, version = received.version, "connected to peer {}", peer.node
        );
        tokio::spawn(watch_close(shared.clone(), peer.clone(), peer_connection.clone(), validated));
    }
    NewConnection { selection, peer_connection }
}

/// Starts the tasks that send and receive messages on a connection in use.
pub(crate) fn start(
    shared: &Shared,
    peer: &Peer,
    peer_connection: &Arc<PeerConnection>,
    outgoing: SendStream,
    received: ReceivedHello,
) {
    let config = &shared.config;
    let context = ConnectionContext {
        cluster: config.cluster,
        own: config.node,
        peer: peer.node,
        frame_bytes_max: config.frame_bytes_max,
        peer_is_newer: received.hello.versions.highest() > SUPPORTED.highest(),
        inbox: shared.inbox.clone(),
        network: config.network.clone(),
        metrics: peer.metrics.clone(),
        transfers: shared.transfers.clone(),
        peer_transfers: peer.snapshots.clone(),
        incoming_snapshots: shared.incoming_snapshots.clone(),
        snapshot_stall_timeout: config.snapshot_stall_timeout,
    };
    let ReceivedHello { incoming, mut frames, .. } = received;
    frames.set_bytes_max(config.frame_bytes_max as usize);
    let control = ControlStreams { outgoing, incoming, frames };
    peer_connection.permit_host_messages();
    stream_tasks::start(peer_connection, &Arc::new(context), control);
}

/// Closes a connection because another one of the same pair of nodes is preferred.
pub(crate) fn close_superfluous(connection: &Connection) {
    connection.close(CloseCode::Replaced.into(), b"another connection of this pair is in use");
}

/// Closes a connection because the other node was removed from the peer set.
pub(crate) fn close_removed(connection: &Connection) {
    connection.close(CloseCode::Removed.into(), b"this node is no longer a peer");
}

/// Closes a connection because another process of the same node is connected. Returns the reason.
pub(crate) fn close_second_process(
    connection: &Connection,
    node: NodeId,
    other: SocketAddr,
) -> String {
    let reason = format!(
        "another process runs as node {node} at {other}, with the same data or a copy of it: stop one of them and \
         move its data away; this one is refused until it is started again"
    );
    connection.close(CloseCode::RunsTwice.into(), reason.as_bytes());
    reason
}

/// Whether the peer closed this connection because it prefers another one of the pair.
pub(crate) fn was_replaced_by_peer(connection: &Connection) -> bool {
    connection.close_reason().is_some_and(|close| is_replaced(&close))
}

/// The result of establishing a connection that was closed before it came into use: no error if the
/// peer prefers another one of the pair.
pub(crate) fn closed_before_use(connection: &Connection) -> Result<(), String> {
    match connection.close_reason() {
        Some(close) if !is_replaced(&close) => Err(describe_close(&close)),
        Some(_) | None => Ok(()),
    }
}

async fn watch_close(
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    peer_connection: Arc<PeerConnection>,
    validated: SocketAddr,
) {
    let quic = &peer_connection.quic;
    let is_verified = shared.config.peer_rules != PeerRules::Unauthenticated;
    let (reason, refusal, failure) = tokio::select! {
        close = quic.closed() => (describe_close(&close), refusal_in(&close), failure_in(&close)),
        end = peer_end::ended(&shared.config.network, &shared.routes, quic, &peer_connection.reads) => {
            // Without a text: a peer that receives it after all must not take it for a shutdown.
            quic.close(CloseCode::Shutdown.into(), b"");
            match end {
                peer_end::End::PortClosed => (PORT_CLOSED.to_owned(), None, ConnectionFailure::PortClosed),
                peer_end::End::Silence => ("it responds to no ping".to_owned(), None, ConnectionFailure::Other),
            }
        }
        reason = renewed_peer::until_refused(&shared, &peer, quic, validated), if is_verified => {
            quic.close(CloseCode::Certificate.into(), reason.as_bytes());
            (reason, None, ConnectionFailure::Refused)
        }
    };
    peer_connection.close_queues();
    shared.on_closed_by(peer.node, quic);
    if peer.connection_lost(&peer_connection, reason.clone()) {
        let (node, is_removed) = (shared.config.node, shared.removed_peers().contains(&peer.node));
        if is_removed {
            tracing::info!(%node, peer = %peer.node, "the removed peer {} has left: {reason}", peer.node);
        } else {
            tracing::warn!(%node, peer = %peer.node, "lost the connection to peer {}: {reason}", peer.node);
        }
        shared.inbox.connection_failed(peer.node, failure, &reason);
        if peer.mark_unreachable() {
            shared.inbox.peer_unreachable(peer.node);
        }
        if let Some(refusal) = refusal {
            shared.refused_by_peer(&peer, refusal, &reason);
        }
    }
}
