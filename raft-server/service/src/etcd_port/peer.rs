//! What the requests of the port share, and those of one connection.

use std::sync::Arc;

use raft_transport_quic::LogLimit;
use tokio::sync::watch;

use super::config::EtcdApiConfig;
use crate::service::{Budget, ByIdentity, Caller, Services, Share};

/// Requests and responses up to this length count for no budget: the number of streams bounds them.
pub(super) const SMALL_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Port {
    pub(super) config: EtcdApiConfig,
    pub(super) services: Services,
    pub(super) calls: ByIdentity,
    pub(super) request_bytes: ByIdentity,
    pub(super) response_bytes: ByIdentity,
    pub(super) refusal_log: LogLimit,
    /// Becomes true when the port closes. Each connection has a receiver.
    pub(super) stopping: watch::Sender<bool>,
}

/// The client of a connection.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) port: Arc<Port>,
    pub(super) caller: Caller,
    /// Whether a web page in a browser on this machine could reach the connection without a certificate.
    pub(super) is_local_plain_text: bool,
    /// Budgets of its identity.
    pub(super) calls: Arc<Budget>,
    pub(super) request_bytes: Arc<Budget>,
    /// Of the connection, and of the identity.
    response_bytes: [Arc<Budget>; 2],
}

impl Peer {
    pub(super) fn new(port: Arc<Port>, caller: Caller, is_local_plain_text: bool) -> Self {
        let identity = caller.identity(None);
        let of_connection = Budget::new(port.config.clients.connection_response_bytes_max);
        Self {
            calls: port.calls.of(&identity),
            request_bytes: port.request_bytes.of(&identity),
            response_bytes: [of_connection, port.response_bytes.of(&identity)],
            port,
            caller,
            is_local_plain_text,
        }
    }

    /// Whether another large response may be read from the store.
    pub(super) fn has_room_for_responses(&self) -> bool {
        !self.response_bytes.iter().any(|budget| budget.is_used_up())
    }

    pub(super) fn charge_response(&self, bytes: usize) -> [Share; 2] {
        self.response_bytes.each_ref().map(|budget| budget.overdraw(bytes))
    }
}
