//! Keeps the connection of a peer that has renewed its certificate in time.
//!
//! A connection shows only the certificate of its handshake. When that one expires, a second handshake shows which
//! certificate the peer has now. The second connection carries no hello, and so replaces nothing.

use std::net::SocketAddr;

use quinn::Connection;
use tokio::time::{Instant, timeout_at};

use crate::handshake::HandshakeRuntime;
use crate::introduction;
use crate::peer::Peer;
use crate::shared::Shared;

/// Waits until the peer has no valid certificate for the connection in use, and returns the reason. `validated` is the
/// address of its handshake.
pub(crate) async fn until_refused(
    shared: &Shared,
    peer: &Peer,
    in_use: &Connection,
    validated: SocketAddr,
) -> String {
    let dial = || dial_again(shared, peer, validated);
    shared.config.tls.until_refused_unless_renewed((in_use, validated), dial).await
}

/// A connection to the configured address, on which the peer has proved its identity. `remote` is preferred among the
/// socket addresses of a host name.
async fn dial_again(shared: &Shared, peer: &Peer, remote: SocketAddr) -> Option<Connection> {
    let address = peer.address()?;
    let deadline = Instant::now() + shared.config.handshake_timeout;
    let resolved = shared.names.resolve(&address, deadline).await.ok()?;
    let same = resolved.iter().find(|it| it.ip().to_canonical() == remote.ip().to_canonical());
    let socket_address = *same.or_else(|| resolved.first())?;
    let server_name = shared.config.peer_rules.server_name(&address);
    let attempt = || dial_at(shared, peer, (server_name, socket_address));
    timeout_at(deadline, shared.routes.connect(socket_address, attempt)).await.ok()?
}

async fn dial_at(
    shared: &Shared,
    peer: &Peer,
    (server_name, socket_address): (&str, SocketAddr),
) -> Option<Connection> {
    // The connection is short, and stays on the thread of the handshakes.
    let (_, connecting) = HandshakeRuntime::begin(|| {
        shared.endpoint.connect_with(shared.client_config.clone(), socket_address, server_name)
    });
    let connection = connecting.ok()?.await.ok()?;
    introduction::dialled(shared, &connection, peer.node).await.ok()?;
    Some(connection)
}
