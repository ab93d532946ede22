//! Accepts connections of peers and refuses all others.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use quinn::{Connecting, Connection, Incoming};
use tokio::time::{Instant, timeout, timeout_at};

use crate::admission::{Decision, HandshakePermit, Source};
use crate::claims::ClaimsRefusal;
use crate::close::{CloseCode, describe_close, is_dropped, is_withdrawn};
use crate::establish::{self, NewConnection};
use crate::handshake::{Handshake, HandshakeRuntime};
use crate::hello_exchange::{HelloError, receive_hello, send_hello};
use crate::introduction::{self, Caller, Unidentified};
use crate::metrics::increment;
use crate::peer::{Peer, Selection};
use crate::refusal_log::RemoteAddress;
use crate::shared::Shared;

/// Accepts connections until the endpoint is closed. Runs on the thread of the handshakes.
pub(crate) async fn run(shared: Arc<Shared>) {
    while let Some(incoming) = shared.endpoint.accept().await {
        let address = incoming.remote_address();
        let source = Source::from(address.ip());
        let is_peer_address = shared.is_peer_address(source);
        let validated = incoming.remote_address_validated();
        let remote = RemoteAddress { address, is_peer_address };
        match shared.admission.decide(source, is_peer_address, validated) {
            Decision::Accept(permit) => start_handshake(&shared, incoming, remote, permit),
            Decision::Validate => {
                increment(&shared.accepts.address_checks);
                // Fails only for a validated address, and this one is not.
                let _ = incoming.retry();
            }
            Decision::Refuse => {
                increment(&shared.accepts.refused_limit);
                let reason = "too many handshakes are in progress";
                shared.refusal_log.log(shared.config.node, remote, reason);
                incoming.refuse();
            }
        }
    }
}

fn start_handshake(
    shared: &Arc<Shared>,
    incoming: Incoming,
    remote: RemoteAddress,
    permit: HandshakePermit,
) {
    increment(&shared.accepts.handshakes);
    let (handshake, connecting) = HandshakeRuntime::begin(|| incoming.accept());
    let connecting = match connecting {
        Ok(connecting) => connecting,
        Err(error) => return shared.refused(remote, &describe_close(&error)),
    };
    let shared = Arc::clone(shared);
    tokio::spawn(async move {
        let deadline = Instant::now() + shared.config.handshake_timeout;
        match timeout_at(
            deadline,
            authenticate(&shared, handshake, connecting, remote.address.ip()),
        )
        .await
        {
            Ok(Ok(None)) => {}
            Ok(Ok(Some((connection, peer)))) => {
                // The runtime of established connections runs the rest.
                let runtime = shared.runtime.clone();
                runtime.spawn(async move {
                    let established =
                        establish_accepted(&shared, &peer, &connection, remote.address);
                    match timeout_at(deadline, established).await {
                        Ok(Ok(())) => {}
                        Ok(Err(reason)) => shared.refused(remote, &reason),
                        Err(_) => {
                            let reason = "the hello exchange was not completed in time";
                            // The connection may be in use already, if the peer permits no stream
                            // for the hello of this node.
                            connection.close(CloseCode::Protocol.into(), reason.as_bytes());
                            shared.refused(remote, reason);
                        }
                    }
                    drop(permit);
                });
            }
            Ok(Err(Some(reason))) => shared.refused(remote, &reason),
            Ok(Err(None)) => {
                increment(&shared.accepts.failed);
                tracing::debug!(address = %remote.address, "the other side has given up its connection");
            }
            Err(_) => shared.refused(remote, "the handshake was not completed in time"),
        }
    });
}

/// Completes the handshake and checks that the other side is another node of the cluster. Whether that
/// node is a peer depends on its hello. Returns no node if the other side has only asked for the members.
/// Returns the reason for the log if the connection is refused, and none if the other side has given it up.
async fn authenticate(
    shared: &Shared,
    handshake: Handshake,
    connecting: Connecting,
    source: IpAddr,
) -> Result<Option<(Connection, Arc<Peer>)>, Option<String>> {
    let connection = connecting
        .await
        .map_err(|close| (!is_withdrawn(&close)).then(|| describe_close(&close)))?;
    match introduction::accepted(shared, &connection, source).await {
        Ok(Caller::Node(node)) => {
            let peer = shared.peer_or_new(node);
            peer.authenticated_at(source);
            handshake.complete();
            Ok(Some((connection, peer)))
        }
        Ok(Caller::Joining) => list_members(shared, &connection).await.map(|()| None).map_err(Some),
        Err(Unidentified::Refused(refusal)) => {
            refusal.close(&connection);
            Err(Some(refusal.to_string()))
        }
        Err(Unidentified::Closed(close)) => {
            Err((!is_dropped(&close)).then(|| describe_close(&close)))
        }
    }
}

/// Responds to a node that is to join. Returns the reason for the log if this node knows no members.
async fn list_members(shared: &Shared, connection: &Connection) -> Result<(), String> {
    let Some(members) = shared.members() else {
        let reason =
            format!("node {} was asked for the members, and knows none yet", shared.config.node);
        connection.close(CloseCode::NotAPeer.into(), reason.as_bytes());
        return Err(reason);
    };
    // An error means that the other side needs no response any more.
    if introduction::send_members(connection, &members).await.is_ok() {
        // A close by this side would drop what has not arrived yet.
        let _ = timeout(shared.config.handshake_timeout / 3, connection.closed()).await;
    }
    Ok(())
}

/// Exchanges hellos on a connection that the peer dialled and brings it into use. Returns the
/// reason for the log if the connection is refused.
async fn establish_accepted(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    connection: &Connection,
    source: SocketAddr,
) -> Result<(), String> {
    let node = peer.node;
    let received = match receive_hello(shared, connection, peer).await {
        Ok(received) => received,
        // The peer prefers another connection that came into use while it dialled this one.
        Err(_) if establish::was_replaced_by_peer(connection) => return Ok(()),
        Err(_) if connection.close_reason().is_some_and(|close| is_dropped(&close)) => {
            return Ok(());
        }
        Err(error) => {
            error.close(connection);
            if matches!(error, HelloError::Claims(ClaimsRefusal::NotAPeer { .. }, _)) {
                increment(&shared.accepts.refused_not_a_peer);
            }
            if let Some(refusal) = error.refusal_by_peer() {
                shared.refused_by_peer(peer, refusal, &error.to_string());
            }
            return Err(format!("node {node}: {error}"));
        }
    };
    let NewConnection { selection, peer_connection } =
        establish::select(shared, peer, (connection, source), &received, node);
    match selection {
        Selection::InUse { hello_sequence } => {
            let outgoing = send_hello(shared, connection, peer, hello_sequence).await;
            let outgoing = outgoing.map_err(|error| {
                peer_connection.close(CloseCode::Protocol, "the hello could not be sent");
                format!("node {node}: {error}")
            })?;
            establish::start(shared, peer, &peer_connection, outgoing, received);
            Ok(())
        }
        Selection::Superfluous => {
            establish::close_superfluous(connection);
            Ok(())
        }
        Selection::Closed => establish::closed_before_use(connection)
            .map_err(|close| format!("node {node}: {close}")),
        Selection::PeerRemoved => {
            establish::close_removed(connection);
            Err(format!("node {node} was removed from the peer set"))
        }
        Selection::RunsTwice(other) => {
            Err(establish::close_second_process(connection, node, other))
        }
    }
}
