//! The local UDP ports of a client.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quinn::{Connection, Endpoint};
use raft_transport_quic::{CloseCode, Routes, UdpNetwork};

/// Why a connection ends with its client.
pub(crate) const CLOSED: &str = "the client is closed";

/// The local UDP ports of a client: one for each address family, opened when it is first needed.
#[derive(Debug)]
pub(crate) struct LocalPorts {
    network: UdpNetwork,
    state: Mutex<State>,
}

#[derive(Default, Debug)]
struct State {
    v4: Option<(Endpoint, Routes)>,
    v6: Option<(Endpoint, Routes)>,
    is_closed: bool,
}

impl LocalPorts {
    pub(crate) fn new(network: &UdpNetwork) -> Self {
        Self { network: network.clone(), state: Mutex::default() }
    }

    /// The port for an address family; `None` once the ports are closed.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub(crate) fn to(&self, remote: SocketAddr) -> io::Result<Option<(Endpoint, Routes)>> {
        let mut state = self.state();
        if state.is_closed {
            return Ok(None);
        }
        let (port, local) = match remote {
            SocketAddr::V4(_) => (&mut state.v4, SocketAddr::from(([0; 4], 0))),
            SocketAddr::V6(_) => (&mut state.v6, SocketAddr::from(([0_u16; 8], 0))),
        };
        let opened = match port.take() {
            Some(opened) => opened,
            None => self.network.client_endpoint_with_routes(local)?,
        };
        Ok(Some(port.insert(opened).clone()))
    }

    /// Whether a connection of one of the ports goes over TCP now.
    pub(crate) fn is_over_tcp(&self, connection: &Connection) -> bool {
        let state = self.state();
        let port = if connection.remote_address().is_ipv4() { &state.v4 } else { &state.v6 };
        port.as_ref().is_some_and(|(_, routes)| routes.is_over_tcp(connection))
    }

    /// Closes all connections, those that are being established included.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        for (port, _) in [&state.v4, &state.v6].into_iter().flatten() {
            port.close(CloseCode::Shutdown.into(), CLOSED.as_bytes());
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state().is_closed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Every intermediate state is consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
