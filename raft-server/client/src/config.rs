//! The configuration of a client.

use std::time::Duration;

use raft_core::GroupId;
use raft_transport_quic::UdpNetwork;
use raft_transport_quic::tls::TlsIdentity;

/// The default of [`ClientConfig::timeout`].
const TIMEOUT: Duration = Duration::from_secs(5);
/// The default of [`ClientConfig::disk_timeout`].
const DISK_TIMEOUT: Duration = Duration::from_secs(600);

/// How a client reaches its cluster, and its timeouts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientConfig {
    /// Client addresses of some of the nodes, `host:port`. The nodes report the
    /// addresses of the others.
    pub endpoints: Vec<String>,
    /// The network that the addresses belong to. By default TCP is used where UDP does not get through.
    pub network: UdpNetwork,
    /// The certificate of the client, its key and the trusted authorities. The certificate names
    /// the cluster.
    pub tls: TlsIdentity,
    /// The most time that a call may take, retries included.
    pub timeout: Duration,
    /// The most time that a node may take to compact its log, to capture its state or to read a part of it. It writes
    /// what is in memory to its disk first, which may be slow. `None` stands for `timeout`, or for 600 seconds if
    /// `timeout` has its default.
    pub disk_timeout: Option<Duration>,
    /// A node is silent if a response is outstanding and nothing was received from it for this long, not
    /// even the response to a ping. Requests then go to another node, except writes that must not be
    /// repeated. The connection is closed after three times as long, or ten times if the node has many
    /// clients: one that has only paused responds late. Also the time after which a call tries another node
    /// while a connection is being established.
    pub silence_timeout: Duration,
    /// The most time that establishing a connection may take.
    pub dial_timeout: Duration,
    /// What happens when the response to a write is lost.
    pub retry: Retry,
    /// At hosts of many groups: the group that all requests concern. With it, the client refuses to use a single node.
    pub group: Option<GroupId>,
}

/// What happens when the response to a write is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Retry {
    /// Writes do not use sessions. A write whose response is lost fails with
    /// [`Error::Unknown`](super::Error::Unknown).
    WhenSafe,
    /// Writes use sessions, one for each concurrent write, and are retried until a response
    /// arrives: the cluster applies each of them once.
    #[default]
    ExactlyOnce,
}

impl ClientConfig {
    /// A configuration with defaults for everything else.
    #[must_use]
    pub fn new(endpoints: Vec<String>, tls: TlsIdentity) -> Self {
        Self {
            endpoints,
            network: UdpNetwork::MACHINE,
            tls,
            timeout: TIMEOUT,
            disk_timeout: None,
            silence_timeout: Duration::from_millis(400),
            dial_timeout: Duration::from_secs(2),
            retry: Retry::default(),
            group: None,
        }
    }

    /// The time limit of a request that waits for the disk of a node.
    pub(crate) fn disk_time_max(&self) -> Duration {
        let default = if self.timeout == TIMEOUT { DISK_TIMEOUT } else { self.timeout };
        self.disk_timeout.unwrap_or(default)
    }
}
