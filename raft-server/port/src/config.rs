//! The configuration of a client port.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use raft_core::{ClusterId, NodeId};
use raft_server_protocol::roles::ADMINISTRATOR;
use raft_server_protocol::space::SpaceMonitor;
use raft_transport_quic::UdpNetwork;
use raft_transport_quic::tls::TlsIdentity;

use crate::budgets::MessageBudgets;
use crate::console::Console;

/// The default of [`PortConfig::connections_max`].
pub const CONNECTIONS_MAX_DEFAULT: usize = 16_384;
/// The default of [`PortConfig::identity_request_bytes_max`].
pub const IDENTITY_REQUEST_BYTES_MAX_DEFAULT: usize = 128 << 20;
/// The default of [`PortConfig::connection_response_bytes_max`].
pub const CONNECTION_RESPONSE_BYTES_MAX_DEFAULT: usize = 16 << 20;
/// The default of [`PortConfig::identity_response_bytes_max`].
pub const IDENTITY_RESPONSE_BYTES_MAX_DEFAULT: usize = 128 << 20;

/// How a node serves clients.
#[derive(Clone, Debug)]
pub struct PortConfig {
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
    /// The client that may administer, beside the members, while there are no roles. Default: `admin`.
    pub administrator: String,
    /// The addresses of members to which the membership in force gives none, for redirects.
    pub members: BTreeMap<NodeId, MemberAddresses>,
    /// The most established connections; further clients are refused.
    pub connections_max: usize,
    /// The most handshakes in progress; further clients wait. Established connections do not
    /// count here, and handshakes do not count against `connections_max`.
    pub handshakes_max: usize,
    /// The most requests in flight on one connection; the node stops reading from it beyond. While a node has
    /// many connections, new ones have a lower limit.
    pub in_flight_max: u32,
    /// The most bytes of requests in flight on one connection, without those that count for
    /// `identity_request_bytes_max`; the node stops reading from it beyond. While a node has many connections,
    /// new ones have a lower limit.
    pub in_flight_bytes_max: usize,
    /// The most bytes of requests above 16 KiB that arrive or are in flight on all connections together
    /// whose clients have the same certificate identity. Further ones wait before they are received.
    pub identity_request_bytes_max: usize,
    /// The free space of the node's disk; `None` if commands are accepted regardless of it. While a
    /// leader is short of space, followers redirect their clients to it.
    pub space: Option<Arc<SpaceMonitor>>,
    /// The most bytes in responses of one connection that are being produced
    /// or not yet written. A request waits until there is space for its largest possible response;
    /// one that may exceed the budget waits until it has the whole budget.
    pub connection_response_bytes_max: usize,
    /// The same for all connections together whose clients have the same certificate identity.
    /// Several times the budget of a connection, so that one whose client reads no responses does
    /// not block the others.
    pub identity_response_bytes_max: usize,
    /// What serves the calls about the process; without it they are refused.
    pub console: Option<Arc<dyn Console>>,
}

/// The addresses of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberAddresses {
    /// The address for other nodes.
    pub peer: String,
    /// The address for clients.
    pub client: String,
}

impl PortConfig {
    /// A configuration with defaults for everything else.
    #[must_use]
    pub fn new(listen: SocketAddr, cluster: ClusterId, node: NodeId, tls: TlsIdentity) -> Self {
        Self {
            listen,
            is_open: true,
            network: UdpNetwork::MACHINE,
            cluster,
            node,
            tls,
            administrator: ADMINISTRATOR.to_owned(),
            members: BTreeMap::new(),
            connections_max: CONNECTIONS_MAX_DEFAULT,
            handshakes_max: 256,
            in_flight_max: 1024,
            in_flight_bytes_max: 1 << 20,
            identity_request_bytes_max: IDENTITY_REQUEST_BYTES_MAX_DEFAULT,
            space: None,
            connection_response_bytes_max: CONNECTION_RESPONSE_BYTES_MAX_DEFAULT,
            identity_response_bytes_max: IDENTITY_RESPONSE_BYTES_MAX_DEFAULT,
            console: None,
        }
    }

    /// New budgets with these limits.
    #[must_use]
    pub fn budgets(&self) -> MessageBudgets {
        MessageBudgets::new(
            self.connection_response_bytes_max,
            self.identity_response_bytes_max,
            self.identity_request_bytes_max,
        )
    }
}
