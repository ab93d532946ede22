//! What the requests of the port share, and those of one connection.

use std::sync::Arc;

use raft_server_port::Admission;
use raft_server_port::budgets::{Budget, ByIdentity, ConnectionBudget};
use raft_transport_quic::LogLimit;
use tokio::sync::watch;

use super::config::EtcdApiConfig;
use super::executor::Executor;
use super::unsent::Unsent;
use crate::service::{Caller, Parts};

#[derive(Debug)]
pub(super) struct Port {
    pub(super) config: EtcdApiConfig,
    pub(super) services: Arc<Parts>,
    pub(super) admission: Admission,
    pub(super) calls: ByIdentity,
    pub(super) refusal_log: LogLimit,
    /// Becomes true when the port closes. Each connection has a receiver.
    pub(super) stopping: watch::Sender<bool>,
}

/// The client of a connection.
pub(super) struct Peer {
    pub(super) port: Arc<Port>,
    pub(super) caller: Caller,
    /// Whether a web page in a browser on this machine could reach the connection without a certificate.
    pub(super) is_local_plain_text: bool,
    /// Why no method is served, if the node lacked roles when the client connected.
    pub(super) lack_of_roles: Option<String>,
    /// Of its identity.
    pub(super) calls: Arc<Budget>,
    pub(super) budget: Arc<ConnectionBudget>,
    pub(super) unsent: Unsent,
    /// Runs the connection and its calls.
    pub(super) executor: Executor,
}

impl Peer {
    pub(super) fn new(port: Arc<Port>, caller: Caller, is_local_plain_text: bool) -> Self {
        let identity = caller.identity(None);
        let budget = Arc::new(port.services.replica.message_budgets().connection(&identity));
        Self {
            lack_of_roles: port.admission.lack_of_roles(),
            calls: port.calls.of(&identity),
            caller: caller.with_budget(Arc::clone(&budget)),
            executor: Executor::default(),
            unsent: Unsent::default(),
            budget,
            port,
            is_local_plain_text,
        }
    }
}
