//! What a node uses in place of the files, the network and the clock of this machine.

use std::fmt;
use std::sync::Arc;

use raft_core::Identity;
use raft_server_node::NodeBuilder;
use raft_server_operations::server::Connect;
use raft_server_operations::telemetry::LogLevel;
use raft_server_protocol::space::SpaceMonitor;
use raft_server_service::native_port::ClientApiConfig;
use raft_server_store::KvReader;
use raft_transport_quic::UdpNetwork;
use raft_transport_quic::tls::TlsIdentity;

/// Changes the configuration of the native port.
pub type AdjustPort = Box<dyn FnOnce(&mut ClientApiConfig) + Send>;

/// What [`start`](crate::start) uses in place of parts of this machine. By default it replaces none.
#[derive(Default)]
#[non_exhaustive]
pub struct Environment {
    /// The filter of the log of the process. Without it the node refuses the calls about its process.
    pub log_level: Option<Arc<LogLevel>>,
    /// The certificate of the node, in place of the files that the configuration names. It is not renewed.
    pub tls: Option<TlsIdentity>,
    /// The data of the node, in place of its data directory.
    pub data: Option<Data>,
    /// The free space, in place of that of the data directory's disk. The caller takes its samples.
    pub space: Option<Arc<SpaceMonitor>>,
    /// The network of the ports for peers and for native clients.
    pub network: UdpNetwork,
    /// The transport to the peers, in place of QUIC.
    pub transport: Option<Connect>,
    /// The seed of the core, in place of a random one. It must differ with each start of a node.
    pub seed: Option<u64>,
    /// Sets limits of the native port for which the configuration has no setting.
    pub adjust_port: Option<AdjustPort>,
}

/// The opened data of a node.
#[derive(Debug)]
pub struct Data {
    /// The node and its incarnation.
    pub identity: Identity,
    /// A builder with the log and the state machine. It may also have the snapshots, the first membership and a
    /// simulated host. The start sets the rest.
    pub builder: NodeBuilder,
    /// Reads the store for clients.
    pub reader: KvReader,
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").field("data", &self.data).finish_non_exhaustive()
    }
}
