//! The options of the services, and of their port over TCP.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use raft_core::Settings;
use raft_server_protocol::settings::Retention;
use raft_transport_quic::tls::ClientCertificates;

use super::signed_tokens::SignedTokens;
use crate::timing::RequestReporter;

/// The default of the calls at a time on one connection of HTTP/2.
pub const STREAMS_MAX_DEFAULT: u32 = 16_384;

/// How a node serves watches, leases and users.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServiceOptions {
    /// The name of this member in lists of members; `node-ID` if it is empty.
    pub name: String,
    /// The names under which founders are listed until they have started, by peer address.
    pub founder_names: BTreeMap<String, String>,
    /// Where clients reach etcd's API at this member. A node that has any upgrades the store as soon as all members
    /// support that; otherwise the first call does.
    pub client_urls: Vec<String>,
    /// The peer URLs of this member in lists of members, unless it was added or updated with others. They count only
    /// if one of them has its address in the membership.
    pub peer_urls: Vec<String>,
    /// The shortest election timeout, unless the cluster has set its own.
    pub election_timeout: Duration,
    /// The time between two notifications of progress for a watch that requests them.
    pub progress_interval: Duration,
    /// How long a token lasts after its last use.
    pub token_idle_time_max: Duration,
    /// With it, a login returns a signed token, and such tokens are accepted.
    pub signed_tokens: Option<Arc<SignedTokens>>,
    /// The longest write of keys that this member proposes. The leader also applies its limit on commands.
    pub request_bytes_max: usize,
    /// The longest list of comparisons or operations in a transaction.
    pub txn_operations_max: usize,
    /// Whether `/readyz` has all checks of etcd: then a learner is not ready.
    pub is_readiness_strict: bool,
    /// The time from the end of one corruption check to the next one, which the leader requests.
    pub corruption_check_interval: Option<Duration>,
    /// Whether this member requests a corruption check when it starts. Its clients wait a few seconds for the result.
    pub corruption_check_at_start: bool,
    /// What automatic compaction keeps while this node leads, unless the cluster has set that.
    pub retention: Retention,
    /// The size of its store at which this node raises the alarm `NOSPACE`.
    pub quota_bytes: Option<u64>,
    /// What one identity may hold.
    pub limits: ServiceLimits,
    /// What reports slow and traced requests of both ports. Without it none is timed.
    pub reporter: Option<Arc<RequestReporter>>,
    /// Whether the log line about a request that changes a permission names its keys.
    pub logs_keys: bool,
}

/// What one identity may hold. The identity of a caller is its user, or else the name in its certificate, or else
/// its IP address.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ServiceLimits {
    /// Watches at this node. Each stream of watches and each call that waits for a lock counts as one more.
    pub watches_max: usize,
    /// Bytes of events that wait for their streams at this node. Beyond, watches read the history instead.
    pub event_bytes_max: usize,
    /// Leases in the cluster.
    pub leases_max: usize,
    /// Keep-alives in progress at this node.
    pub keep_alives_max: usize,
}

impl Default for ServiceOptions {
    fn default() -> Self {
        Self {
            name: String::new(),
            founder_names: BTreeMap::new(),
            client_urls: Vec::new(),
            peer_urls: Vec::new(),
            election_timeout: Settings::default().election_timeout_min,
            progress_interval: Duration::from_secs(600),
            token_idle_time_max: Duration::from_secs(300),
            signed_tokens: None,
            request_bytes_max: 3 << 19,
            txn_operations_max: 128,
            is_readiness_strict: false,
            corruption_check_interval: None,
            corruption_check_at_start: false,
            retention: Retention::ALL,
            quota_bytes: None,
            limits: ServiceLimits::default(),
            reporter: None,
            logs_keys: false,
        }
    }
}

impl Default for ServiceLimits {
    fn default() -> Self {
        Self {
            watches_max: 250_000,
            event_bytes_max: 128 << 20,
            leases_max: 500_000,
            keep_alives_max: 50_000,
        }
    }
}

/// How connections are secured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Security {
    /// TLS, by default with the certificates of the client port.
    Tls(ClientCertificates),
    /// Plain text. Passwords and tokens are accepted from loopback addresses only.
    Plain,
}

/// The word in the log.
impl fmt::Display for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tls(ClientCertificates::Required) => "MutualTls",
            Self::Tls(ClientCertificates::Optional) => "Tls",
            Self::Plain => "Plain",
        })
    }
}

/// What names a client in its certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ClientNames {
    /// Its `raft://` URI. A certificate without one of this cluster is refused.
    Uri,
    /// Its common name. As with etcd, that is its user in gRPC, but not in JSON.
    CommonName,
    /// Nothing: it counts as a client without a certificate.
    None,
}
