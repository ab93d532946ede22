//! Which connections of an endpoint use TCP.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use quinn::{Connection, Side};

use super::accepted::Accepted;
use super::local::Local;
use super::route::Route;
use super::stream::canonical;
use crate::log_limit::LogLimit;

/// Tells whether the connections of an endpoint use UDP or [TCP](crate::TcpFallback).
#[derive(Clone, Debug)]
pub struct Routes(pub(super) Option<Arc<Tables>>);

impl Routes {
    /// Those of an endpoint without the fallback.
    pub(crate) const ONLY_UDP: Self = Self(None);

    /// Whether this endpoint sends the datagrams of one of its connections over TCP now.
    #[must_use]
    pub fn is_over_tcp(&self, connection: &Connection) -> bool {
        let remote = connection.remote_address();
        self.0.as_ref().is_some_and(|tables| match connection.side() {
            Side::Client => tables.dials_over_tcp(remote),
            Side::Server => tables.accepted.stream(remote).is_some(),
        })
    }

    /// Runs `attempt`, which connects to `remote`, and begins it again whenever the protocol for that address changes.
    /// The caller limits the time.
    ///
    /// A handshake cannot change its path. Where only the responses are lost, the other side has begun it over UDP,
    /// and would ignore the rest.
    pub async fn connect<F: Future>(
        &self,
        remote: SocketAddr,
        mut attempt: impl FnMut() -> F,
    ) -> F::Output {
        let Some(tables) = &self.0 else { return attempt().await };
        let mut changes = tables.local.route_changes.subscribe();
        loop {
            let was_over_tcp = tables.dials_over_tcp(remote);
            tokio::select! {
                biased;
                output = attempt() => return output,
                _ = changes.wait_for(|()| tables.dials_over_tcp(remote) != was_over_tcp) => {}
            }
        }
    }

    /// Whether the TCP port at a dialled address is closed; `None` unless that address is reached over TCP.
    pub(crate) fn is_tcp_port_closed(&self, remote: SocketAddr) -> Option<bool> {
        self.0.as_ref()?.route(remote)?.is_tcp_port_closed()
    }

    /// Logs TCP connections of other protocols from now on, as those at a port for peers.
    pub(crate) fn log_strangers(&self) {
        if let Some(tables) = &self.0 {
            tables.accepted.stranger_log.get_or_init(LogLimit::default);
        }
    }

    pub(crate) const fn has_fallback(&self) -> bool {
        self.0.is_some()
    }
}

/// The routes and the accepted streams of a socket.
#[derive(Debug)]
pub(super) struct Tables {
    pub(super) local: Arc<Local>,
    pub(super) accepted: Arc<Accepted>,
    /// By canonical addresses. Only dials of this endpoint add some.
    dialled: RwLock<HashMap<SocketAddr, Arc<Route>>>,
}

impl Tables {
    pub(super) fn new(local: Local, accepted: Accepted) -> Self {
        Self { local: Arc::new(local), accepted: Arc::new(accepted), dialled: RwLock::default() }
    }

    pub(super) fn route(&self, remote: SocketAddr) -> Option<Arc<Route>> {
        let dialled = self.dialled.read().unwrap_or_else(PoisonError::into_inner);
        dialled.get(&canonical(remote)).cloned()
    }

    /// The route to an address, which is begun if there is none.
    pub(super) fn route_or_new(self: &Arc<Self>, remote: SocketAddr) -> Arc<Route> {
        self.route(remote).unwrap_or_else(|| {
            let begin = || {
                let route = Arc::new(Route::new(remote));
                let (tables, kept) = (Arc::clone(self), Arc::clone(&route));
                self.local.spawn(async move {
                    kept.keep(&tables.local).await;
                    tables.dialled().remove(&canonical(remote));
                });
                route
            };
            Arc::clone(self.dialled().entry(canonical(remote)).or_insert_with(begin))
        })
    }

    /// Frees both ports. The streams are closed when their tasks have ended.
    pub(super) fn close(&self) {
        self.local.close();
        self.accepted.close();
        self.dialled().clear();
    }

    fn dials_over_tcp(&self, remote: SocketAddr) -> bool {
        self.route(remote).is_some_and(|route| route.stream().is_some())
    }

    fn dialled(&self) -> RwLockWriteGuard<'_, HashMap<SocketAddr, Arc<Route>>> {
        // No change of the map can panic before it is complete.
        self.dialled.write().unwrap_or_else(PoisonError::into_inner)
    }
}
