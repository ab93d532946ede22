//! The running node that the pages describe.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use raft_server_node::NodeHandle;
use raft_server_port::ClientApiMonitor;
use raft_server_protocol::space::SpaceMonitor;
use raft_storage::data_directory::HeldDirectory;
use raft_transport_quic::tls::{TcpCertificate, TlsIdentity};
use raft_transport_quic::{AcceptCounts, PeerStatus, QuicTransport};

use super::round_trips::RoundTrips;
use crate::certificates::PortCertificate;
use crate::config::Member;
use crate::overview::{EventRing, Observed, RecentPoints};

/// The parts of a running node that the pages describe.
#[derive(Debug)]
pub struct Watched {
    /// The node.
    pub(crate) node: NodeHandle,
    /// The transport to the peers, if that is QUIC.
    pub(crate) transport: Option<Arc<QuicTransport>>,
    /// The monitor of the free disk space.
    pub(crate) space: Arc<SpaceMonitor>,
    /// The monitor of the client port.
    pub(crate) clients: ClientApiMonitor,
    /// Its state machine.
    pub(crate) services: Arc<dyn Observed>,
    /// The last events of the node.
    pub(crate) events: EventRing,
    /// Its figures of the last hour.
    pub(crate) history: RecentPoints,
    /// The round-trip times to its peers.
    pub(crate) round_trips: RoundTrips,
    /// The constant facts.
    pub(crate) about: About,
}

impl Watched {
    /// The connections to the peers.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.transport.as_ref().map(|transport| transport.status()).unwrap_or_default()
    }

    /// The connections that others have made to the port for peers.
    pub(crate) fn accepts(&self) -> AcceptCounts {
        self.transport.as_ref().map(|transport| transport.accept_counts()).unwrap_or_default()
    }
}

/// The facts that do not change while a node runs, and its certificate, which may be renewed.
#[derive(Debug)]
pub(crate) struct About {
    /// The node and its incarnation.
    pub(crate) identity: raft_core::Identity,
    /// The members with their addresses.
    pub(crate) members: Vec<Member>,
    /// The data directory. The path leads through `held`.
    pub(crate) data_dir: PathBuf,
    /// `None` if a test supplies the stores.
    pub(crate) held: Option<HeldDirectory>,
    /// The certificate of the node.
    pub(crate) certificate: TlsIdentity,
    /// That of its port for clients of etcd, if this has one of its own.
    pub(crate) etcd_certificate: Option<PortCertificate>,
    /// Whether `/readyz` has all checks of etcd.
    pub(crate) is_readiness_strict: bool,
    /// The time of the start.
    pub(crate) started: Instant,
}

impl About {
    /// Both certificates, as far as they are loaded.
    pub(super) fn certificates(&self) -> impl Iterator<Item = TcpCertificate> {
        let of_port = self.etcd_certificate.as_ref().and_then(PortCertificate::get);
        of_port.into_iter().chain([self.certificate.clone().into()])
    }

    /// When the first of the two certificates expires.
    pub(super) fn first_expiry(&self) -> SystemTime {
        let of_port = self.etcd_certificate.iter().map(PortCertificate::not_after);
        of_port.fold(self.certificate.not_after(), Ord::min)
    }
}

/// Seconds since 1970; zero for earlier times.
pub(super) fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
