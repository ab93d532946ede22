//! Opens and closes the client port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{Endpoint, IdleTimeout, TransportConfig, VarInt};
use raft_server_node::NodeHandle;
use raft_server_protocol::space::{SpaceLevel, SpaceMonitor};
use raft_transport_quic::tls::{self, Protocol};
use raft_transport_quic::{CloseCode, endpoint_config, mtu_discovery};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tracing::{debug, info};

use super::accept::accept;
use super::advice::Advice;
use super::buffers::Buffers;
use super::context::Context;
use super::error::ClientApiError;
use crate::admin::Administration;
use crate::config::PortConfig;
use crate::connection::Application;
use crate::subject::Subject;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client_api::listener";

/// How long a connection may receive nothing before QUIC closes it. Clients send keep-alive
/// packets more often.
const IDLE_TIMEOUT_MS: u32 = 10_000;
/// The most connections that wait for their handshake to begin, and the most bytes of their
/// packets that are kept: of one, and of all.
const INCOMING_MAX: usize = 16_384;
const INCOMING_BYTES_MAX: u64 = 16 << 10;
const INCOMING_BYTES_TOTAL_MAX: u64 = 4 << 20;

/// The stream of requests and the stream of pings. A client that announces calls gets more.
const BIDI_STREAMS_MAX: u32 = 2;
/// The round-trip time that is assumed before one is measured: a lost packet of a handshake is
/// sent again after three times this.
const INITIAL_RTT: Duration = Duration::from_millis(50);

/// The open client port of a running node. Dropping it closes the port and every connection at
/// once; [`Port::shutdown`] responds to the requests in flight first.
#[derive(Debug)]
pub struct Port {
    /// `None` unless the port is open.
    endpoint: Option<Endpoint>,
    address: SocketAddr,
    context: Arc<Context>,
    stopping: watch::Sender<bool>,
    /// One follows the free space of the disk, and one may serve a further listener.
    tasks: Vec<AbortHandle>,
}

impl Port {
    /// Opens the port and serves clients. `start_application` runs once the port is bound, and its `T` is returned.
    ///
    /// # Errors
    /// When the port cannot be opened or the certificates cannot be used.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start<T>(
        config: &PortConfig,
        start_application: impl FnOnce() -> (Arc<Administration>, Arc<dyn Application>, T),
    ) -> Result<(Self, T), ClientApiError> {
        Self::start_for(config, || {
            let (admin, application, started) = start_application();
            (Subject::Node(admin), application, started)
        })
    }

    pub(crate) fn start_for<T>(
        config: &PortConfig,
        start_application: impl FnOnce() -> (Subject, Arc<dyn Application>, T),
    ) -> Result<(Self, T), ClientApiError> {
        let mut server = tls::server_config(&config.tls, Protocol::Client)?;
        server
            .max_incoming(INCOMING_MAX)
            .incoming_buffer_size(INCOMING_BYTES_MAX)
            .incoming_buffer_size_total(INCOMING_BYTES_TOTAL_MAX);
        let buffers = Buffers::new(config, &server, transport_config);
        let thread_name = format!("raft-{}-client-tls", config.node);
        let handshakes =
            config.network.start_handshakes(&thread_name).map_err(ClientApiError::Thread)?;
        let listen = |source| ClientApiError::Listen { address: config.listen, source };
        let endpoint = config.is_open.then(|| {
            config.network.server_endpoint(
                config.listen,
                endpoint_config(),
                server,
                handshakes.clone(),
            )
        });
        let endpoint = endpoint.transpose().map_err(listen)?;
        let address =
            endpoint.as_ref().map_or(Ok(config.listen), Endpoint::local_addr).map_err(listen)?;
        let (subject, application, started) = start_application();
        let (stopping, stop) = watch::channel(false);
        let mut tasks = Vec::new();
        if let Subject::Node(admin) = &subject {
            tasks.extend(config.space.clone().map(|space| {
                tokio::spawn(redirect_while_short_of_space(space, admin.node.clone()))
                    .abort_handle()
            }));
            admin.node.add_insight(Arc::new(if admin.node.is_witness() {
                Advice::Witness
            } else if config.is_open {
                Advice::Native
            } else {
                Advice::Etcd
            }));
        }
        let context = Arc::new(Context::new(config.clone(), subject, buffers));
        if let Some(endpoint) = &endpoint {
            let (weak, mut stopped) = (Arc::downgrade(&application), stop.clone());
            handshakes.spawn_handshake(accept(endpoint.clone(), Arc::clone(&context), weak, stop));
            // Nobody joins the thread of the handshakes. As the last owner, it could close a store while the process exits.
            tokio::spawn(async move {
                let _ = stopped.changed().await;
                drop(application);
            });
            info!(target: TARGET, %address, "listening for clients");
        }
        Ok((Self { endpoint, address, context, stopping, tasks }, started))
    }

    /// Serves a further listener, which shares the limit of connections and the shutdown.
    pub(crate) fn add_listener<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        serve: impl FnOnce(Arc<Context>, watch::Receiver<bool>) -> F,
    ) {
        let served = serve(Arc::clone(&self.context), self.stopping.subscribe());
        self.tasks.push(tokio::spawn(served).abort_handle());
    }

    /// The address at which it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The same, unless [`crate::PortConfig::is_open`] keeps the port closed.
    #[must_use]
    pub fn open_address(&self) -> Option<SocketAddr> {
        self.endpoint.as_ref().map(|_| self.address)
    }

    /// Stops reading requests, responds to those in flight, and closes the port, after `grace` at
    /// the latest.
    pub async fn shutdown(&self, grace: Duration) {
        // The send fails if every connection has been closed already.
        let _ = self.stopping.send(true);
        let drained = tokio::time::timeout(grace, async {
            self.stopping.closed().await;
            let saves = self.context.subject.saves();
            saves.end();
            saves.ended().await;
            if let Some(endpoint) = &self.endpoint {
                endpoint.wait_idle().await;
            }
        });
        if drained.await.is_err() {
            debug!(target: TARGET, "closing client connections with requests in flight");
        }
    }

    /// Closes the port and every connection at once.
    pub fn close(&self) {
        if let Some(endpoint) = &self.endpoint {
            endpoint.close(CloseCode::Shutdown.into(), b"the node shuts down");
        }
        self.context.subject.saves().end();
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.close();
    }
}

/// Has the followers of this node redirect their clients to it while its disk is short of space: it
/// decides about each command then.
async fn redirect_while_short_of_space(space: Arc<SpaceMonitor>, node: NodeHandle) {
    let mut levels = space.levels();
    loop {
        let level = *levels.borrow_and_update();
        node.accept_forwarded(level == SpaceLevel::Ample).await;
        if levels.changed().await.is_err() {
            return;
        }
    }
}

/// The configuration of connections, without their buffers.
fn transport_config() -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(BIDI_STREAMS_MAX))
        .initial_rtt(INITIAL_RTT)
        .mtu_discovery_config(Some(mtu_discovery()))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(IDLE_TIMEOUT_MS))));
    transport
}
