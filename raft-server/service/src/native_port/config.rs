//! The configuration of a client port.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use raft_core::{ClusterId, NodeId};
use raft_server_port::{Console, MemberAddresses, PortConfig};
use raft_server_protocol::commands::Limits;
use raft_server_protocol::space::SpaceMonitor;
use raft_server_store::access::Access;
use raft_transport_quic::UdpNetwork;
use raft_transport_quic::tls::TlsIdentity;

use super::disk_reads;
use crate::service::ServiceOptions;

/// How a node serves clients.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientApiConfig {
    /// The address to listen at (UDP); port 0 lets the system choose.
    pub listen: SocketAddr,
    /// Whether the port is opened. If not, only the services behind it run, for other ports. Default: true.
    pub is_open: bool,
    /// The network that the address belongs to.
    pub network: UdpNetwork,
    /// The cluster of the node.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The certificate of the node, its key and the trusted authorities.
    pub tls: TlsIdentity,
    /// What clients may do. By default every client may read and write, and only `admin` and the members may administer.
    pub access: Access,
    /// The addresses of members to which the membership in force gives none, for redirects.
    pub members: BTreeMap<NodeId, MemberAddresses>,
    /// The largest command.
    pub limits: Limits,
    /// The most established connections; further clients are refused.
    pub connections_max: usize,
    /// As [`PortConfig::handshakes_max`].
    pub handshakes_max: usize,
    /// As [`PortConfig::in_flight_max`].
    pub in_flight_max: u32,
    /// As [`PortConfig::in_flight_bytes_max`].
    pub in_flight_bytes_max: usize,
    /// As [`PortConfig::identity_request_bytes_max`].
    pub identity_request_bytes_max: usize,
    /// Whether a command whose outcome is unknown, because the leader was lost, is proposed again until
    /// a response is possible. It is applied once: a command without a session gets one of the node.
    /// Together with [`FollowerProposals::Forward`](raft_core::FollowerProposals::Forward) in the
    /// settings of the node, every node serves every client. Default: true.
    pub retries_commands: bool,
    /// As [`PortConfig::space`].
    pub space: Option<Arc<SpaceMonitor>>,
    /// As [`PortConfig::connection_response_bytes_max`].
    pub connection_response_bytes_max: usize,
    /// As [`PortConfig::identity_response_bytes_max`].
    pub identity_response_bytes_max: usize,
    /// The most reads of single keys, and the most reads of ranges, that run at a time on threads
    /// that may wait for the disk; further ones wait.
    pub disk_reads_max: usize,
    /// How watches, leases and users are served, on this port and on that of etcd's API.
    pub services: ServiceOptions,
    /// What serves the calls about the process; without it they are refused.
    pub console: Option<Arc<dyn Console>>,
}

impl ClientApiConfig {
    /// A configuration with defaults for everything else.
    #[must_use]
    pub fn new(listen: SocketAddr, cluster: ClusterId, node: NodeId, tls: TlsIdentity) -> Self {
        PortConfig::new(listen, cluster, node, tls).into()
    }

    pub(super) fn into_port(self) -> PortConfig {
        PortConfig {
            listen: self.listen,
            is_open: self.is_open,
            network: self.network,
            cluster: self.cluster,
            node: self.node,
            tls: self.tls,
            // `access` decides in its place.
            administrator: String::new(),
            members: self.members,
            connections_max: self.connections_max,
            handshakes_max: self.handshakes_max,
            in_flight_max: self.in_flight_max,
            in_flight_bytes_max: self.in_flight_bytes_max,
            identity_request_bytes_max: self.identity_request_bytes_max,
            space: self.space,
            connection_response_bytes_max: self.connection_response_bytes_max,
            identity_response_bytes_max: self.identity_response_bytes_max,
            console: self.console,
        }
    }
}

impl From<PortConfig> for ClientApiConfig {
    fn from(port: PortConfig) -> Self {
        Self {
            listen: port.listen,
            is_open: port.is_open,
            network: port.network,
            cluster: port.cluster,
            node: port.node,
            tls: port.tls,
            members: port.members,
            connections_max: port.connections_max,
            handshakes_max: port.handshakes_max,
            in_flight_max: port.in_flight_max,
            in_flight_bytes_max: port.in_flight_bytes_max,
            identity_request_bytes_max: port.identity_request_bytes_max,
            space: port.space,
            connection_response_bytes_max: port.connection_response_bytes_max,
            identity_response_bytes_max: port.identity_response_bytes_max,
            console: port.console,
            access: Access::without_roles(&port.administrator),
            limits: Limits::default(),
            retries_commands: true,
            disk_reads_max: disk_reads::reads_max_default(),
            services: ServiceOptions::default(),
        }
    }
}
