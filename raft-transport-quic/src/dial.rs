//! Dials one peer whenever no connection to it is in use.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn::{Connection, ConnectionError};
use raft_core::ports::{ConnectionFailure, PeerRefusal};
use tokio::time::{Instant, sleep, timeout_at};

use crate::backoff::Backoff;
use crate::close::{describe_close, failure_in, refusal_in};
use crate::establish::{self, NewConnection};
use crate::handshake::HandshakeRuntime;
use crate::hello_exchange::{HelloError, receive_hello, send_hello};
use crate::introduction::{self, Unidentified};
use crate::log_limit::LogLimit;
use crate::metrics::increment;
use crate::peer::{Peer, Selection};
use crate::shared::Shared;

/// Runs until aborted, which happens when the peer is removed from the set or the transport shuts
/// down.
pub(crate) async fn run(shared: Arc<Shared>, peer: Arc<Peer>) {
    let config = &shared.config;
    let mut connected = peer.connected();
    let mut backoff = Backoff::default();
    let mut failures = FailureLog::default();
    loop {
        let waiting_since = Instant::now();
        if connected.wait_for(|connected| !connected).await.is_err() {
            return;
        }
        if waiting_since.elapsed() >= config.stable_after {
            backoff.reset();
            failures.reset();
        }
        if let Some(pause) = backoff.pause(config.redial_min, config.redial_max) {
            tokio::select! {
                () = sleep(pause) => {}
                _ = connected.wait_for(|connected| *connected) => continue,
            }
        }
        backoff.record_dial();
        if let Err(error) = dial(&shared, &peer, backoff.dials()).await {
            increment(&peer.metrics.failed_dials);
            let DialError { text, refusal, failure } = error;
            shared.inbox.connection_failed(peer.node, failure, &text);
            failures.log(&shared, &peer, backoff.dials(), &text);
            peer.metrics.set_last_error(Some(text.clone()));
            if peer.mark_unreachable() {
                shared.inbox.peer_unreachable(peer.node);
            }
            if let Some(refusal) = refusal {
                shared.refused_by_peer(&peer, refusal, &text);
            }
        }
    }
}

/// Why a dial failed.
struct DialError {
    text: String,
    /// Set if the peer refuses this node.
    refusal: Option<PeerRefusal>,
    failure: ConnectionFailure,
}

impl DialError {
    /// This node refuses the peer.
    const fn refused(text: String) -> Self {
        Self { text, refusal: None, failure: ConnectionFailure::Refused }
    }
}

impl From<String> for DialError {
    fn from(text: String) -> Self {
        Self { text, refusal: None, failure: ConnectionFailure::Other }
    }
}

impl From<&ConnectionError> for DialError {
    fn from(close: &ConnectionError) -> Self {
        Self { text: describe_close(close), refusal: refusal_in(close), failure: failure_in(close) }
    }
}

/// The address for a dial, and how often it was dialled before: that of the peer set or, at every second
/// attempt, the further one if there is another.
fn address_of(shared: &Shared, peer: &Peer, attempt: u32) -> Option<(String, u32)> {
    let address = peer.address()?;
    let further = shared.further_addresses().get(&peer.node).cloned();
    Some(match further.filter(|further| *further != address) {
        Some(further) if attempt.is_multiple_of(2) => (further, attempt / 2),
        Some(_) => (address, attempt / 2),
        None => (address, attempt),
    })
}

/// Dials once. Success means that a connection is in use, this one or another, or that the peer
/// prefers another one whose hello has not arrived yet.
async fn dial(shared: &Arc<Shared>, peer: &Arc<Peer>, attempt: u32) -> Result<(), DialError> {
    let Some((address, turn)) = address_of(shared, peer, attempt) else { return Ok(()) };
    let deadline = Instant::now() + shared.config.handshake_timeout;
    let usable = resolve(shared, &address, deadline).await?;
    peer.record_resolved(&address, &usable);
    // Successive attempts try the resolved addresses in turn.
    let socket_address = usable[turn as usize % usable.len()];
    let attempt = || dial_at(shared, peer, (&address, socket_address), deadline);
    shared.routes.connect(socket_address, attempt).await
}

/// Dials one of the socket addresses that an address resolves to.
async fn dial_at(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    (address, socket_address): (&str, SocketAddr),
    deadline: Instant,
) -> Result<(), DialError> {
    let (handshake, connecting) = HandshakeRuntime::begin(|| {
        let client_config = shared.client_config.clone();
        let server_name = shared.config.peer_rules.server_name(address);
        shared.endpoint.connect_with(client_config, socket_address, server_name)
    });
    let connecting =
        connecting.map_err(|error| format!("cannot dial {address} ({socket_address}): {error}"))?;
    let protocols = if shared.routes.has_fallback() { "UDP or TCP" } else { "UDP" };
    let at = format!("at {address} ({protocols} {socket_address})");
    let established = timeout_at(deadline, async {
        // A connection that the peer dialled may come into use first. This dial is not needed then.
        let mut connected = peer.connected();
        let connection = tokio::select! {
            connection = connecting => connection.map_err(|close| DialError::from(&close))?,
            _ = connected.wait_for(|connected| *connected) => return Ok(()),
        };
        handshake.complete();
        establish_dialled(shared, peer, &connection)
            .await
            .inspect_err(|_| shared.on_closed_by(peer.node, &connection))
    });
    match established.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(DialError { text: format!("{at}: {}", error.text), ..error }),
        Err(_) => Err(DialError::from(format!(
            "{at}: no response within {} ms; check that the node runs and receives {protocols} packets",
            shared.config.handshake_timeout.as_millis()
        ))),
    }
}

/// Checks the identity of the dialled node, exchanges hellos, and brings the connection into use
/// unless another one is.
async fn establish_dialled(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    connection: &Connection,
) -> Result<(), DialError> {
    match introduction::dialled(shared, connection, peer.node).await {
        Ok(()) => {}
        Err(Unidentified::Refused(refusal)) => {
            refusal.close(connection);
            return Err(DialError::refused(refusal.to_string()));
        }
        Err(Unidentified::Closed(close)) => return Err(DialError::from(&close)),
    }
    let mut connected = peer.connected();
    // Must be held until the connection is in use or given up.
    let overdue_after = shared.config.handshake_timeout / OVERDUE_DIVISOR;
    let Some(offer) = peer.offer(Instant::now() + overdue_after) else {
        establish::close_superfluous(connection);
        return Ok(());
    };
    let exchange = async {
        let outgoing = send_hello(shared, connection, peer, offer.hello_sequence).await?;
        Ok::<_, HelloError>((outgoing, receive_hello(shared, connection, peer).await?))
    };
    let exchanged = tokio::select! {
        exchanged = exchange => exchanged,
        // At the higher node: the lower node has chosen another connection. Without this close, a
        // lower node that reads the hello late could bring this connection into use after the loss
        // of the other one. At the lower node: the peer's hello on this connection is overdue.
        _ = connected.wait_for(|connected| *connected) => {
            establish::close_superfluous(connection);
            return Ok(());
        }
    };
    let (outgoing, received) = match exchanged {
        Ok(parts) => parts,
        // The peer prefers the connection that it uses or offers.
        Err(_) if establish::was_replaced_by_peer(connection) => return Ok(()),
        Err(error) => {
            // The peer's reason for the close contains more than the error of the stream.
            if let Some(close) = connection.close_reason() {
                return Err(DialError::from(&close));
            }
            error.close(connection);
            return Err(DialError {
                text: error.to_string(),
                refusal: error.refusal_by_peer(),
                failure: error.failure(),
            });
        }
    };
    // Only the side that has dialled can migrate.
    let validated = connection.remote_address();
    let NewConnection { selection, peer_connection } =
        establish::select(shared, peer, (connection, validated), &received, shared.config.node);
    match selection {
        Selection::InUse { .. } => {
            establish::start(shared, peer, &peer_connection, outgoing, received);
            Ok(())
        }
        Selection::Superfluous => {
            establish::close_superfluous(connection);
            Ok(())
        }
        Selection::Closed => Ok(establish::closed_before_use(connection)?),
        Selection::PeerRemoved => {
            establish::close_removed(connection);
            Err("the peer was removed from the peer set".to_owned().into())
        }
        Selection::RunsTwice(other) => {
            Err(DialError::refused(establish::close_second_process(connection, peer.node, other)))
        }
    }
}

/// The part of the handshake timeout after which the peer's hello is overdue. A peer sends it at
/// once.
const OVERDUE_DIVISOR: u32 = 6;

/// Returns the socket addresses to which `address` resolves and that can be reached: at least one.
async fn resolve(
    shared: &Shared,
    address: &str,
    deadline: Instant,
) -> Result<Vec<SocketAddr>, String> {
    let resolved = shared.names.resolve(address, deadline).await;
    usable(address, resolved.map_err(|error| format!("{address:?}: {error}"))?, shared.local_addr)
}

/// Those that a socket at `local` can reach; an error that names the remedy if there is none.
fn usable(
    address: &str,
    mut resolved: Vec<SocketAddr>,
    local: SocketAddr,
) -> Result<Vec<SocketAddr>, String> {
    resolved.retain(|found| reaches(local, *found));
    if resolved.is_empty() {
        let (own, other) = if local.is_ipv4() { ("IPv4", "IPv6") } else { ("IPv6", "IPv4") };
        return Err(format!(
            "{address:?} has {other} addresses only, and this node listens at the {own} address {local}: listen at \
             [::]:{} to reach both",
            local.port()
        ));
    }
    Ok(resolved)
}

/// Whether a socket that is bound to `local` can send to an address. One that is bound to `[::]` uses both families.
fn reaches(local: SocketAddr, remote: SocketAddr) -> bool {
    local.is_ipv4() == remote.is_ipv4()
        || local.is_ipv6() && (local.ip().is_unspecified() || local.ip().to_canonical().is_ipv4())
}

/// Logs failed dials: each new error, and a repeated one at every hundredth dial. A removed peer is expected to stop.
#[derive(Default)]
struct FailureLog {
    /// The last two errors: two addresses may be dialled in turn.
    last: [Option<String>; 2],
    /// The peer may determine the text of an error, so lines are limited by time as well.
    limit: LogLimit,
}

impl FailureLog {
    fn reset(&mut self) {
        self.last = [None, None];
    }

    fn log(&mut self, shared: &Shared, peer: &Peer, dials: u32, error: &str) {
        const LOGGED_EACH: u32 = 100;
        let is_new = self.last.iter().flatten().all(|last| last != error);
        let is_removed = shared.removed_peers().contains(&peer.node);
        if (is_new || dials.is_multiple_of(LOGGED_EACH))
            && !is_removed
            && let Some(suppressed) = self.limit.allow()
        {
            tracing::warn!(
                node = %shared.config.node, peer = %peer.node, dials, suppressed,
                "cannot connect to peer {}: {error}", peer.node
            );
            self.last.swap(0, 1);
            self.last[0] = Some(error.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_another_family_are_refused_with_the_address_to_listen_at() {
        let socket = |text: &str| text.parse::<SocketAddr>().unwrap();
        for (local, remote) in [("127.0.0.1:7", "[::1]:8"), ("[::1]:7", "127.0.0.1:8")] {
            let error = usable("name:8", vec![socket(remote)], socket(local)).unwrap_err();
            assert!(error.contains("listen at [::]:7"), "{error}");
        }
        let both = vec![socket("127.0.0.1:8"), socket("[::1]:8")];
        assert_eq!(usable("name:8", both.clone(), socket("[::]:7")), Ok(both));
    }
}
