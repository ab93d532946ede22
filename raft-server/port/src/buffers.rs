//! How much a connection buffers in addition to the budgets for large requests and responses.
//!
//! Clients may open very many connections, send requests on each, and read no responses. The first
//! connections of a node have large buffers, with which one client far away has a high throughput. Further
//! ones have small buffers until they are closed.
//!
//! A handshake needs no certificate to begin. So a connection gets its place among the first ones when its
//! handshake is complete. Only then does the node know whether there is still one.

use std::sync::Arc;

use quinn::{Connection, MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::config::PortConfig;

/// The most connections with large buffers.
const LARGE_MAX: usize = 64;

/// The buffers of the connections of a port.
#[derive(Debug)]
pub(super) struct Buffers {
    large: BufferSizes,
    large_config: Arc<ServerConfig>,
    large_places: Arc<Semaphore>,
    small: BufferSizes,
    small_config: Arc<ServerConfig>,
}

/// The buffers of a connection, until this is dropped.
#[derive(Debug)]
pub(super) struct ConnectionBuffers {
    pub(super) sizes: BufferSizes,
    _large_place: Option<OwnedSemaphorePermit>,
}

/// How much a connection buffers.
#[derive(Clone, Copy, Debug)]
pub(super) struct BufferSizes {
    /// The most requests in flight.
    pub(super) requests_max: u32,
    /// The most bytes of requests in flight that have no space of their own.
    pub(super) request_bytes_max: usize,
    /// The most bytes that QUIC buffers in each direction: requests that the node has not read, and
    /// responses that the client has not received.
    quic_bytes: u32,
}

impl Buffers {
    /// `server` is the configuration of the port, and `transport` that of its connections without their
    /// buffers.
    pub(super) fn new(
        config: &PortConfig,
        server: &ServerConfig,
        transport: impl Fn() -> TransportConfig,
    ) -> Self {
        let large = BufferSizes {
            requests_max: config.in_flight_max,
            request_bytes_max: config.in_flight_bytes_max,
            quic_bytes: 512 << 10,
        };
        let small = BufferSizes {
            requests_max: config.in_flight_max.min(32),
            request_bytes_max: config.in_flight_bytes_max.min(32 << 10),
            quic_bytes: 32 << 10,
        };
        let with = |sizes: BufferSizes, mut transport: TransportConfig| {
            transport
                .stream_receive_window(VarInt::from_u32(sizes.quic_bytes))
                .receive_window(sizes.receive_window())
                .send_window(sizes.quic_bytes.into());
            let mut server = server.clone();
            server.transport_config(Arc::new(transport));
            Arc::new(server)
        };
        // The search for large datagrams costs as much as a handshake, and small buffers would hardly use them.
        let mut usual_datagrams = transport();
        usual_datagrams.mtu_discovery_config(Some(MtuDiscoveryConfig::default()));
        Self {
            large,
            large_config: with(large, transport()),
            large_places: Arc::new(Semaphore::new(LARGE_MAX)),
            small,
            small_config: with(small, usual_datagrams),
        }
    }

    /// The configuration to accept the next connection with.
    pub(super) fn next_config(&self) -> Arc<ServerConfig> {
        let has_place = self.large_places.available_permits() > 0;
        Arc::clone(if has_place { &self.large_config } else { &self.small_config })
    }

    /// The buffers of a connection whose handshake is complete.
    pub(super) fn of(&self, connection: &Connection) -> ConnectionBuffers {
        let large_place = Arc::clone(&self.large_places).try_acquire_owned().ok();
        let sizes = if large_place.is_some() { self.large } else { self.small };
        // Many connections may have been accepted for the last place.
        connection.set_receive_window(sizes.receive_window());
        connection.set_send_window(sizes.quic_bytes.into());
        ConnectionBuffers { sizes, _large_place: large_place }
    }
}

impl BufferSizes {
    /// For all streams of a connection together. Pings and renewals need the quarter while a request waits for space:
    /// quinn announces freed bytes only once they are an eighth of the window.
    fn receive_window(self) -> VarInt {
        VarInt::from_u32(self.quic_bytes + self.quic_bytes / 4)
    }
}
