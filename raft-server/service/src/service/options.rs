//! The configuration of the services.

use std::sync::Arc;

use raft_core::{ClusterId, NodeId};
use raft_server_port::Console;
use raft_server_port::budgets::MessageBudgets;
use raft_server_port::options::ServiceOptions;
use raft_server_protocol::space::SpaceMonitor;
use raft_transport_quic::UdpNetwork;

/// The options, and what the services share with the client port.
#[derive(Debug)]
pub(crate) struct ServicesConfig {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) network: UdpNetwork,
    pub(crate) space: Option<Arc<SpaceMonitor>>,
    pub(crate) console: Option<Arc<dyn Console>>,
    pub(crate) disk_reads_max: usize,
    pub(crate) message_budgets: MessageBudgets,
    pub(crate) options: ServiceOptions,
}
