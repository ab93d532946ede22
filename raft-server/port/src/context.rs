//! What the listener and all its connections share.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raft_server_protocol::wire::{SUPPORTED_VERSIONS, ServerHello};
use raft_transport_quic::LogLimit;
use tokio::runtime::Handle;
use tracing::warn;

use super::buffers::Buffers;
use super::config::PortConfig;
use crate::budgets::ByIdentity;
use crate::subject::Subject;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client_api::context";

/// The sum of what the limits of streams of all connections of an identity have grown by.
const IDENTITY_STREAMS_MAX: usize = 256 << 10;
/// The bytes of large replies that are being written to the connections of an identity.
const IDENTITY_REPLY_BYTES_MAX: usize = 256 << 20;

/// What the listener and all its connections share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) config: PortConfig,
    pub(super) subject: Subject,
    /// What the calls of each identity may hold.
    pub(super) streams: ByIdentity,
    pub(super) reply_bytes: ByIdentity,
    pub(super) buffers: Buffers,
    /// Runs the tasks of established connections.
    pub(super) runtime: Handle,
    /// Limits log lines about connections of clients with a certificate.
    pub(super) close_log: LogLimit,
    /// Limits log lines about refused connections, which need no certificate.
    refusal_log: LogLimit,
    /// The number of established connections.
    established: AtomicUsize,
}

/// One of the established connections; counted until dropped.
pub(super) struct ConnectionSlot(Arc<Context>);

impl Context {
    /// Must be called in the runtime that serves established connections.
    pub(super) fn new(config: PortConfig, subject: Subject, buffers: Buffers) -> Self {
        Self {
            config,
            subject,
            streams: ByIdentity::new(IDENTITY_STREAMS_MAX),
            reply_bytes: ByIdentity::new(IDENTITY_REPLY_BYTES_MAX),
            buffers,
            runtime: Handle::current(),
            close_log: LogLimit::default(),
            refusal_log: LogLimit::default(),
            established: AtomicUsize::new(0),
        }
    }

    /// The hello of this node on a connection with this limit of requests in flight.
    pub(super) fn server_hello(&self, in_flight_max: u32) -> ServerHello {
        ServerHello {
            versions: SUPPORTED_VERSIONS,
            cluster: self.config.cluster,
            node: self.config.node,
            in_flight_max,
            members: self.subject.client_addresses(),
        }
    }

    /// Whether another connection exceeds the limit.
    pub(super) fn is_full(&self) -> bool {
        self.established.load(Ordering::Relaxed) >= self.config.connections_max
    }

    /// Logs that a connection is refused.
    pub(super) fn log_refusal(&self, from: SocketAddr, reason: &dyn std::fmt::Display) {
        if let Some(suppressed) = self.refusal_log.allow() {
            warn!(target: TARGET, %from, suppressed, "refused a connection of a client: {reason}");
        }
    }
}

impl ConnectionSlot {
    /// `None` if the limit is reached.
    pub(super) fn acquire(context: &Arc<Context>) -> Option<Self> {
        let slot = Self(Arc::clone(context));
        let before = context.established.fetch_add(1, Ordering::Relaxed);
        (before < context.config.connections_max).then_some(slot)
    }

    pub(super) fn context(&self) -> &Context {
        &self.0
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.0.established.fetch_sub(1, Ordering::Relaxed);
    }
}
