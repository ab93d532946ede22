//! Every setting, declared once: as a key of the file, a flag, an environment variable and an entry
//! of the reference.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use clap::Args;
use raft_core::{ApplyFailurePolicy, CommitNotification, MEMBERS_MAX, Settings as RaftSettings};
use raft_server_node::QueueLimits;
use raft_server_port::options::{STREAMS_MAX_DEFAULT, ServiceLimits, ServiceOptions};
use raft_server_port::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT,
    IDENTITY_REQUEST_BYTES_MAX_DEFAULT, IDENTITY_RESPONSE_BYTES_MAX_DEFAULT,
};
use serde::Deserialize;

use super::auth_token::rebase_keys;
use super::auto_compaction::{CompactionMode, CompactionRetention};
use super::defaults::{
    ETCD_REQUEST_BYTES_MAX, ETCD_STREAMS_MAX, ETCD_TXN_OPERATIONS_MAX, FORWARD_WRITES,
    RECORDING_BYTES, RECORDING_BYTES_MAX, RECORDING_BYTES_MIN, RECORDINGS, REPAIR_PROBATION,
    RUNTIME_THREADS_DEFAULT_MAX, RUNTIME_THREADS_MAX, SHUTDOWN_GRACE, SLOW_REQUEST_TIME,
    SNAPSHOT_BYTES_PER_SECOND, TCP_FALLBACK, TRACE_ONE_IN,
};
use super::etcd::{ClientIdentity, EtcdSecurity, rebase_socket};
use super::list::List;
use super::log::{LogFilter, LogFormat, rebase_output};
use super::log_store::LogStoreKind;
use super::member::Members;
use super::memory::MemoryBudget;
use super::peer_identity::PeerIdentityKind;
use super::program_kind::ProgramKind;
use super::quantity::{Size, Span};
use super::role::Roles;
use super::setting::{DefaultValue, Group, Kind, Setting};

/// Declares the settings. A key `a_b` is also the flag `--a-b`. Only that kind of program has one that is `for KeyValue` or
/// `for Typed`.
macro_rules! settings {
    ($($group:literal {
        $(
            $(#[doc = $meaning:literal])+
            $(#[arg($($argument:tt)*)])?
            $key:ident $(for $program:ident)?: $type:ty, $variable:literal, $kind:ident, $default:expr, $range:expr;
        )+
    })+) => {
        /// The settings of one source: the file, the environment or the command line. Nothing is
        /// required here: the sources are merged first and checked afterwards.
        #[derive(Args, Clone, Default, Debug, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Settings {
            $($(
                #[arg(
                    long,
                    env = $variable,
                    value_name = Kind::$kind.value_name(),
                    help = help(stringify!($key)),
                    help_heading = $group,
                    hide = !ProgramKind::of_process().has(stringify!($key)),
                    $($($argument)*)?
                )]
                #[doc = concat!("The setting `", stringify!($key), "`.")]
                pub $key: Option<$type>,
            )+)+
        }

        /// Every key of the configuration file.
        pub(super) const KEYS: &[&str] = &[$($(stringify!($key)),+),+];

        /// The keys that only one kind of program has.
        pub(super) const OF_ONE_KIND: &[(&str, ProgramKind)] =
            &[$($($((stringify!($key), ProgramKind::$program),)?)+)+];

        /// The documentation of every setting, in groups.
        pub(super) fn groups() -> Vec<Group> {
            let raft = RaftSettings::default();
            vec![$(
                Group {
                    name: $group,
                    settings: vec![$(
                        Setting {
                            key: stringify!($key),
                            variable: $variable,
                            kind: Kind::$kind,
                            meaning: [$($meaning),+].concat().trim().to_owned(),
                            default: ($default)(&raft),
                            range: ($range).to_string(),
                        }
                    ),+],
                }
            ),+]
        }

        impl Settings {
            /// The keys that have a value.
            pub(super) fn given(&self) -> impl Iterator<Item = &'static str> {
                [$($(self.$key.as_ref().map(|_| stringify!($key))),+),+].into_iter().flatten()
            }

            /// The settings of `self`, and those of `below` where `self` has none.
            pub fn or(self, below: Self) -> Self {
                Self { $($($key: self.$key.or(below.$key)),+),+ }
            }
        }
    };
}

/// The variables of the settings that no two nodes share, or that belong to one cluster.
pub fn variables_of_one_node() -> impl Iterator<Item = &'static str> {
    let of_one = groups().into_iter().filter(|group| OF_ONE_NODE.contains(&group.name));
    of_one.flat_map(|group| group.settings).map(|setting| setting.variable)
}

/// The groups of these settings.
const OF_ONE_NODE: [&str; 4] = ["Node", "Network", "Certificates", "TLS for etcd clients"];

settings! {
    "Node" {
        /// The cluster's id. It must be the same on every node.
        cluster_id: String, "RAFT_SERVER_CLUSTER_ID", ClusterId, required, "32 hexadecimal digits";
        /// This node's id.
        node_id: u64, "RAFT_SERVER_NODE_ID", Number, required, "one of the ids in `members`";
        /// The directory that holds the Raft log, the state machine and the snapshots. The node gives it mode
        /// 0700.
        data_dir: PathBuf, "RAFT_SERVER_DATA_DIR", Directory, required, "-";
        /// If the data directory is empty, start a new cluster that consists of `members`. Set this only for the first
        /// start of each initial member: once the log has had a leader, a start with it fails. Without it, a node with an
        /// empty data directory waits until a leader adds it.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        bootstrap: bool, "RAFT_SERVER_BOOTSTRAP", Boolean, value(bool::default()), "-";
        /// Let a majority of `members` elect the first leader. Otherwise the first election needs every member.
        /// The risk is that a majority that has lost its data starts a second cluster.
        /// Within its first hour, that cluster stops if it meets a member of the original cluster.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        majority_bootstrap: bool, "RAFT_SERVER_MAJORITY_BOOTSTRAP", Boolean, value(bool::default()), "-";
        /// A name for this installation. A new cluster keeps running when it
        /// meets a member of an earlier cluster that recorded a different token. Use a new token whenever you rebuild a
        /// cluster.
        cluster_token: String, "RAFT_SERVER_CLUSTER_TOKEN", Name, text("none"), "-";
        /// Restart a node that stopped because it met a member of an earlier cluster, and keep the new cluster's data.
        /// The value is the history id from the node's error message.
        confirm_history: String, "RAFT_SERVER_CONFIRM_HISTORY", ClusterId, text("none"), "16 hexadecimal digits";
        /// Keep a rollback possible after a rolling upgrade from a release without history ids. While any member has this
        /// set, the cluster does not record its history id, and so is not protected against a second cluster that is
        /// bootstrapped by accident. With a witness it changes nothing.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        allow_rollback: bool, "RAFT_SERVER_ALLOW_ROLLBACK", Boolean, value(bool::default()), "-";
        /// Let a member with an empty data directory, or with damaged data, return to its cluster without an operator. Set
        /// it on every node. `bootstrap` is then ignored: create the cluster with `raft-server log bootstrap`.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        self_repair: bool, "RAFT_SERVER_SELF_REPAIR", Boolean, value(bool::default()),
            "needs authenticated peers; not with `allow_rollback`";
        /// How long a repaired member must last before its repairs are forgotten. A member that fails sooner is repaired at
        /// most three times in a row.
        self_repair_probation: Span, "RAFT_SERVER_SELF_REPAIR_PROBATION", Duration, value(Span(REPAIR_PROBATION)), "-";
        /// The initial members of a new cluster, including this node. After the first start, the node uses them only as
        /// addresses to try; change a running cluster with `raft-server members`. In the file, each member is a
        /// `[[members]]` table with the keys `id`, `peer` and `client`. In a flag or variable, each member is
        /// ID=PEER/CLIENT. Both addresses are HOST:PORT. For a member with `listen_client = "off"`, omit `client`, or
        /// write ID=PEER.
        members: Members, "RAFT_SERVER_MEMBERS", Members, required,
            format!("1 to {MEMBERS_MAX} members, with distinct ids above 0 and distinct addresses");
        /// The ids of the `members` that are witnesses. A witness votes and stores the recent log, but has no state and
        /// serves no client. Use the same list on every node. A data directory keeps the kind that it was created with.
        #[arg(value_delimiter = ',')]
        witnesses: Vec<u64>, "RAFT_SERVER_WITNESSES", Numbers, text("none"), "at most half of the ids in `members`";
    }
    "Network" {
        /// The address to listen on for other nodes (UDP, and also TCP with `tcp_fallback`).
        listen_peer: String, "RAFT_SERVER_LISTEN_PEER", Address,
            text("this member's peer address, if its host is an IP address"), "-";
        /// The address to listen on for native clients (UDP, and also TCP with `tcp_fallback`), or `off`. The
        /// `raft-server` commands that send requests, such as `status` and `get`, need this port.
        listen_client: String, "RAFT_SERVER_LISTEN_CLIENT", Address,
            text("this member's client address, if its host is an IP address"), "not the same as `listen_peer`; or `off`";
        /// Fall back to TCP where UDP is blocked or the MTU is too small. TCP uses the same port numbers as
        /// `listen_peer` and `listen_client`. If one of these TCP ports is in use, the node logs a warning and serves
        /// that port over UDP only.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        tcp_fallback: bool, "RAFT_SERVER_TCP_FALLBACK", Boolean, value(TCP_FALLBACK), "-";
        /// The addresses to listen on for HTTP, or `off`. This port serves health probes, metrics, the status and the
        /// dashboard. It has no authentication, so use a loopback address or a firewall. On a loopback address, the
        /// `Host` header must be `localhost`, an IP address, the machine's host name, or a name in this node's
        /// addresses or certificate. Other requests get 403, which keeps web pages from reading the port. `/livez`,
        /// `/readyz` and `/health` accept any host.
        listen_http: List, "RAFT_SERVER_LISTEN_HTTP", List, value("off"), "addresses (IP:PORT), or `off`";
        /// The addresses that serve the pages of `listen_http` with TLS. They use the certificate and the CAs of the etcd
        /// port. With `etcd_security = "mutual-tls"`, every client needs a certificate, including probes.
        listen_https for KeyValue: List, "RAFT_SERVER_LISTEN_HTTPS", List, value("off"), "addresses (IP:PORT), or `off`; needs the etcd port";
        /// The address to listen on for commands, queries and waits as JSON over HTTPS, or `off`. Clients need the same
        /// certificates and roles as at the client port. They check that this node's certificate has their host for it.
        listen_json for Typed: String, "RAFT_SERVER_LISTEN_JSON", Address, value("off"), "an address or `off`";
        /// Make `/readyz` run all checks. A learner is then not ready, and `/readyz` on the HTTP port performs a
        /// linearizable read.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        strict_readiness: bool, "RAFT_SERVER_STRICT_READINESS", Boolean, value(bool::default()), "-";
        /// The address to listen on for etcd clients (TCP), or `off`. Enabling this port upgrades the store's format
        /// once all members support the new format. The upgrade cannot be undone.
        listen_etcd for KeyValue: String, "RAFT_SERVER_LISTEN_ETCD", Address, value("off"), "an address or `off`";
        /// The URLs to listen on for etcd clients, as an alternative to `listen_etcd`. The host must be an IP address
        /// or `localhost`; `0.0.0.0` also listens on IPv6. Everything after `unix://` or `unixs://` is the path of a
        /// Unix socket. Only `https` and `unixs` URLs use TLS, and `etcd_security` applies only to them. An address
        /// that is listed with and without TLS serves both kinds of client, and those without TLS need no certificate.
        etcd_listen_urls for KeyValue: List, "RAFT_SERVER_ETCD_LISTEN_URLS", Urls, text("none"),
            "URLs with `http`, `https`, `unix` or `unixs`";
        /// How the etcd port is secured. `mutual-tls`: every client needs a certificate (mTLS). `tls`: clients may also
        /// connect without a certificate, and log in with a password. `plain`: no encryption.
        etcd_security for KeyValue: EtcdSecurity, "RAFT_SERVER_ETCD_SECURITY", Security, value("mutual-tls"),
            "`mutual-tls`, `tls` or `plain`";
        /// The client URLs that this node advertises in etcd's member list. With TLS, the node's certificate must be
        /// valid for the host of each URL.
        etcd_url for KeyValue: List, "RAFT_SERVER_ETCD_URL", Urls,
            text("`listen_etcd`; a wildcard host is replaced by the host of this member's client address"),
            "`http://HOST:PORT`, `https://HOST:PORT`, `unix://PATH` or `unixs://PATH`";
        /// The peer URLs that this node advertises in etcd's member list. These URLs are used until the member list
        /// stores URLs for this node's peer address. `etcdctl member update` changes the stored URLs.
        etcd_peer_url for KeyValue: List, "RAFT_SERVER_ETCD_PEER_URL", Urls, text("`https://` followed by this member's peer address"),
            "`http://HOST:PORT` or `https://HOST:PORT`; one URL must match the peer address";
        /// This node's name in etcd's member list.
        etcd_name for KeyValue: String, "RAFT_SERVER_ETCD_NAME", Name, text("`node-` followed by the node id"), "-";
    }
    "Certificates" {
        /// The CA certificates that node certificates must chain to (PEM). Unless `tls_client_ca` is set, they also
        /// verify client certificates.
        tls_ca: PathBuf, "RAFT_SERVER_TLS_CA", File, required, "-";
        /// The CA certificates that client certificates must chain to (PEM). If this is set, only these CAs are trusted
        /// for clients, and only `tls_ca` is trusted for nodes.
        tls_client_ca: PathBuf, "RAFT_SERVER_TLS_CLIENT_CA", File, text("`tls_ca`"), "-";
        /// This node's certificate chain (PEM).
        tls_certificate: PathBuf, "RAFT_SERVER_TLS_CERTIFICATE", File, required, "-";
        /// The private key for `tls_certificate` (PEM).
        tls_key: PathBuf, "RAFT_SERVER_TLS_KEY", File, required, "-";
        /// The certificate chain with which this node dials its peers (PEM), for a CA that issues one usage in each
        /// certificate. It must name the same node as `tls_certificate`.
        tls_dial_certificate: PathBuf, "RAFT_SERVER_TLS_DIAL_CERTIFICATE", File, text("`tls_certificate`"),
            "together with `tls_dial_key`";
        /// The private key for `tls_dial_certificate` (PEM).
        tls_dial_key: PathBuf, "RAFT_SERVER_TLS_DIAL_KEY", File, text("`tls_key`"), "together with `tls_dial_certificate`";
        /// The CAs' certificate revocation lists (PEM), or a single list in DER. If a CA has no list, none of its
        /// certificates counts as revoked. The lists apply at every port that trusts their CA.
        tls_crl: PathBuf, "RAFT_SERVER_TLS_CRL", File, text("no certificate is revoked"), "-";
        /// How nodes authenticate each other. Use the same value on every node. `uri`: a peer's certificate must have a
        /// `raft://` URI with the cluster id and the node id. `address`: as in etcd, the certificate must come from a
        /// CA in `tls_ca` and be valid for the peer's host. `none`: peers are not authenticated, and `tls_ca`,
        /// `tls_certificate` and `tls_key` are optional.
        peer_identity for KeyValue: PeerIdentityKind, "RAFT_SERVER_PEER_IDENTITY", Security, value("uri"),
            "`uri`, `address` or `none`";
        /// With `peer_identity = "address"`, a peer's certificate must have one of these common names.
        peer_allowed_cn for KeyValue: List, "RAFT_SERVER_PEER_ALLOWED_CN", Names, text("any name"),
            "not together with `peer_allowed_hostname`";
        /// With `peer_identity = "address"`, a peer's certificate must be valid for one of these host names or IP
        /// addresses.
        peer_allowed_hostname for KeyValue: List, "RAFT_SERVER_PEER_ALLOWED_HOSTNAME", Names, text("any host"), "-";
        /// With `peer_identity = "address"`, a peer must connect from an IP address that its certificate lists, or that
        /// a host name in its certificate resolves to. Turn this off if there is NAT between the nodes.
        peer_check_source for KeyValue: bool, "RAFT_SERVER_PEER_CHECK_SOURCE", Boolean, value(true), "-";
    }
    "TLS for etcd clients" {
        /// The certificate chain that the etcd port presents to clients (PEM). If this is set, the etcd port uses only
        /// the `etcd_tls_` files, and none of the node's `tls_` files except `tls_crl`.
        etcd_tls_certificate for KeyValue: PathBuf, "RAFT_SERVER_ETCD_TLS_CERTIFICATE", File, text("`tls_certificate`"), "-";
        /// The private key for `etcd_tls_certificate` (PEM).
        etcd_tls_key for KeyValue: PathBuf, "RAFT_SERVER_ETCD_TLS_KEY", File, text("`tls_key`"), "-";
        /// The CA certificates that verify etcd clients (PEM). If the port has no CA, clients are not asked for a
        /// certificate.
        etcd_tls_ca for KeyValue: PathBuf, "RAFT_SERVER_ETCD_TLS_CA", File,
            text("none if `etcd_tls_certificate` is set; otherwise `tls_client_ca` or `tls_ca`"), "-";
        /// The revocation lists for the CAs in `etcd_tls_ca` (PEM), or a single list in DER. These lists and the lists
        /// in `tls_crl` apply at all ports, unless neither `peer_identity` nor `client_identity` is `uri`.
        etcd_tls_crl for KeyValue: PathBuf, "RAFT_SERVER_ETCD_TLS_CRL", File,
            text("none if `etcd_tls_certificate` is set; otherwise `tls_crl`"), "-";
        /// Which part of an etcd client's certificate names the client. `uri`: the `raft://` URI, which the certificate
        /// must have. `common-name`: the common name, as with etcd's `--client-cert-auth`. `none`: certificates name no
        /// user, so users must log in with a password.
        client_identity for KeyValue: ClientIdentity, "RAFT_SERVER_CLIENT_IDENTITY", Security, value("uri"),
            "`uri`, `common-name` or `none`";
        /// An etcd client's certificate must be valid for one of these host names or IP addresses.
        client_allowed_hostname for KeyValue: List, "RAFT_SERVER_CLIENT_ALLOWED_HOSTNAME", Names, text("any host"),
            "needs `mutual-tls`";
        /// The minimum TLS version for etcd clients.
        etcd_tls_version_min for KeyValue: String, "RAFT_SERVER_ETCD_TLS_VERSION_MIN", Name, value("TLS1.2"),
            "`TLS1.2` or `TLS1.3`";
        /// The maximum TLS version for etcd clients.
        etcd_tls_version_max for KeyValue: String, "RAFT_SERVER_ETCD_TLS_VERSION_MAX", Name, value("TLS1.3"),
            "`TLS1.2` or `TLS1.3`";
        /// The cipher suites for etcd clients, by their Go names. TLS 1.3 suites are restricted only if you list at
        /// least one TLS 1.3 suite. Suites without ECDHE, and suites with CBC or RC4, are skipped with a warning.
        etcd_cipher_suites for KeyValue: List, "RAFT_SERVER_ETCD_CIPHER_SUITES", Names, text("all supported suites"),
            "names such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`";
    }
    "Authentication and roles" {
        /// Accept passwords and tokens without TLS from any address, not only from this machine. Anyone who can read
        /// the network traffic can then steal them.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        etcd_plain_passwords for KeyValue: bool, "RAFT_SERVER_ETCD_PLAIN_PASSWORDS", Boolean, value(bool::default()), "-";
        /// The kind of token that a login returns. `simple`: a random token, which a member forgets when it restarts;
        /// the `ttl` option overrides `etcd_token_idle_time`. `jwt`: a signed token, which every member that has the
        /// key accepts until `ttl` has passed (5m by default).
        auth_token for KeyValue: String, "RAFT_SERVER_AUTH_TOKEN", Name, value("simple"),
            "`simple[,ttl=TIME]` or `jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=TIME]`";
        /// Role-based access control for client certificates. Without roles, every client may read and write, and
        /// only the client `admin` and the members may administer.
        /// With roles, a certificate has the permissions of all roles that list its name. Each role is
        /// a `[[roles]]` table with the keys `clients` (certificate names, or `*` for all), `read` and `write` (key
        /// prefixes; the empty prefix matches all keys), and `administer` (a boolean). In a flag or variable, write
        /// `[{clients = ["web"], read = ["app/"]}]`. Use the same roles on every node. A typed service has the booleans `query`
        /// and `command` in place of `read` and `write`.
        roles: Roles, "RAFT_SERVER_ROLES", Roles, text("every client reads and writes; `admin` and the members administer"), "-";
    }
    "Raft" {
        /// The minimum time that a follower waits without hearing from a leader before it starts an election. Each
        /// actual timeout is chosen at random between this value and twice this value.
        election_timeout: Span, "RAFT_SERVER_ELECTION_TIMEOUT", Duration,
            |raft: &RaftSettings| given(Span(raft.election_timeout_min)),
            "at least three times `heartbeat_interval`";
        /// The time between the leader's heartbeats.
        heartbeat_interval: Span, "RAFT_SERVER_HEARTBEAT_INTERVAL", Duration,
            |raft: &RaftSettings| given(Span(raft.heartbeat_interval)),
            "above 0, at most a third of `election_timeout`";
        /// How long the log's disk may make no progress before it counts as stalled. A node with a stalled disk steps
        /// down if it is the leader, and starts no elections. A node whose store applies nothing for this long also
        /// leaves the leadership to healthier voters.
        storage_stall_timeout: Span, "RAFT_SERVER_STORAGE_STALL_TIMEOUT", Duration,
            text("five times `election_timeout`"), "at least twice `election_timeout`";
        /// Run a pre-vote before an election. A node then increases its term only if it could win.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        pre_vote: bool, "RAFT_SERVER_PRE_VOTE", Boolean,
            |raft: &RaftSettings| given(raft.pre_vote), "-";
        /// Make a leader step down when it has not heard from a quorum for an election timeout. Also make nodes refuse
        /// to vote while they have recently heard from a leader.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        check_quorum: bool, "RAFT_SERVER_CHECK_QUORUM", Boolean,
            |raft: &RaftSettings| given(raft.check_quorum), "-";
        /// Make followers forward writes to the leader, and retry them after a failover, so that a client can use any
        /// node. If this is off, a follower refuses writes and tells the client which node is the leader.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        forward_writes: bool, "RAFT_SERVER_FORWARD_WRITES", Boolean, value(FORWARD_WRITES), "-";
        /// Send every new commit index to the followers immediately, also under load. If this is off, a quiet leader still
        /// does so, and a busy leader waits about 1 ms for an append that carries the index.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        commit_at_once: bool, "RAFT_SERVER_COMMIT_AT_ONCE", Boolean,
            |raft: &RaftSettings| {
                given(raft.commit_notification == CommitNotification::Immediate)
            },
            "-";
        /// How long writes may be delayed to form batches, which saves fsyncs and CPU time. A leader with eight or more
        /// writes in progress delays a write by up to this time, to replicate it together with other writes. Under a
        /// steady load, a follower that has no watches or requests applies the writes of each `batch_delay` interval as
        /// one batch, when the leader's next message arrives. 0 disables both delays.
        batch_delay: Span, "RAFT_SERVER_BATCH_DELAY", Duration,
            value(Span(QueueLimits::default().batch_delay_max)), "at most 100ms";
        /// Retry a command if the state machine fails to apply it. If this is off, the node stops and marks its log as
        /// broken. Remove the mark with `raft-server log mark-fixed --data-dir DIRECTORY`.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        commands_idempotent: bool, "RAFT_SERVER_COMMANDS_IDEMPOTENT", Boolean,
            |raft: &RaftSettings| given(raft.apply_failure == ApplyFailurePolicy::Retry), "-";
    }
    "Leader leases" {
        /// Enable lease reads. While no other node can be elected, the leader serves reads that ask for a lease read
        /// without contacting the followers. Such reads are linearizable only while clock drift stays within
        /// `lease_clock_drift_max`. All nodes need the same value, so change it cluster-wide, or while the whole
        /// cluster is stopped.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        lease: bool, "RAFT_SERVER_LEASE", Boolean, value(bool::default()),
            "needs `check_quorum`, and Linux";
        /// The maximum drift between any two nodes' clocks during one `election_timeout`. The leader's lease is
        /// shortened by this time. Used only with `lease`.
        lease_clock_drift_max: Span, "RAFT_SERVER_LEASE_CLOCK_DRIFT_MAX", Duration,
            text("a tenth of `election_timeout`"),
            "less than `election_timeout` minus `heartbeat_interval`";
    }
    "Replication limits" {
        /// The maximum number of entries in one append message (AppendEntries).
        limit_append_entries: usize, "RAFT_SERVER_LIMIT_APPEND_ENTRIES", Number,
            |raft: &RaftSettings| given(raft.limits.append_entries_max), "1 or more";
        /// The maximum total size of the entries in one append message. A larger entry is sent alone.
        limit_append_bytes: Size, "RAFT_SERVER_LIMIT_APPEND_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.append_bytes_max)),
            "1 or more; an append message must fit into a transport frame (16 MiB)";
        /// The maximum number of unacknowledged append messages to one follower. Heartbeats do not count.
        limit_inflight_appends: usize, "RAFT_SERVER_LIMIT_INFLIGHT_APPENDS", Number,
            |raft: &RaftSettings| given(raft.limits.inflight_appends_max), "1 or more";
        /// The maximum total size of the unacknowledged entries sent to one follower.
        limit_inflight_bytes: Size, "RAFT_SERVER_LIMIT_INFLIGHT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.inflight_bytes_max)), "1 or more";
        /// The maximum size of one command in the log.
        limit_command_bytes: Size, "RAFT_SERVER_LIMIT_COMMAND_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.command_bytes_max)),
            "1 or more; must fit into `limit_unapplied_bytes` and into a transport frame";
        /// The maximum total size of the commands that the leader has accepted but not yet applied. At this limit the
        /// leader applies backpressure: further writes wait, and are refused with `Busy` if the node makes no progress.
        limit_unapplied_bytes: Size, "RAFT_SERVER_LIMIT_UNAPPLIED_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.unapplied_bytes_max)),
            "at least `limit_command_bytes` plus the overhead of one entry";
        /// The size of the in-memory cache of recent, durable log entries. Older entries are read from disk.
        limit_tail_bytes: Size, "RAFT_SERVER_LIMIT_TAIL_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.tail_bytes_max)), "1 or more";
    }
    "Storage" {
        /// The storage engine for the Raft log in a new data directory. `files` has lower write amplification and fsync
        /// latency than `rocksdb`, but reads the whole log at startup. An existing log keeps its engine; to switch,
        /// replace the members one at a time. With etcd's flags, the default is `files`.
        log_store for KeyValue: LogStoreKind, "RAFT_SERVER_LOG_STORE", LogStore, value("rocksdb"),
            "`rocksdb` or `files`";
        /// The free space to keep on the data directory's disk. With less free space, a node leads only if no other
        /// voter is healthier, and then refuses writes. Reads, deletions, compactions and elections continue. Below a
        /// quarter of the reserve, deletions and compactions are throttled. 0 disables the check.
        storage_reserve_bytes: Size, "RAFT_SERVER_STORAGE_RESERVE_BYTES", Bytes,
            text("an eighth of the volume, and at most `512MiB`"), "0 or more";
    }
    "Corruption check" {
        /// The time from the end of one corruption check to the start of the next; `0s` disables periodic checks. In a
        /// check, each member reads its whole store at up to 64 MiB per second. A member that differs from the majority
        /// gets the CORRUPT alarm and stops serving. The leader's value applies, and is raised to at least 64 seconds
        /// per GiB of store. The check needs the etcd port.
        corruption_check_interval for KeyValue: Span, "RAFT_SERVER_CORRUPTION_CHECK_INTERVAL", Duration, value("0s"), "-";
        /// Run a corruption check when this member starts, and wait for the result before serving clients. The member
        /// waits at most 5 seconds plus two election timeouts, or three election timeouts if there is no leader. It
        /// does not wait at all if its store is too large to read in that time.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        corruption_check_at_start for KeyValue: bool, "RAFT_SERVER_CORRUPTION_CHECK_AT_START", Boolean, value(false), "-";
    }
    "Key history and quota" {
        /// How `auto_compaction_retention` is measured. `periodic`: the retention is a time, and the leader compacts
        /// once per retention period, but at least every hour. `revision`: the retention is a number of revisions, and
        /// the leader compacts every five minutes.
        auto_compaction_mode for KeyValue: CompactionMode, "RAFT_SERVER_AUTO_COMPACTION_MODE", CompactionMode,
            value("periodic"), "`periodic`, `revision`";
        /// How much key history automatic compaction keeps. Give a duration such as `30m`, or a plain number, which
        /// counts hours or revisions depending on `auto_compaction_mode`. 0 keeps all history. The leader's value
        /// applies, unless `auto_compaction_period` or `auto_compaction_revisions` is set cluster-wide.
        auto_compaction_retention for KeyValue: CompactionRetention, "RAFT_SERVER_AUTO_COMPACTION_RETENTION", Retention,
            value(0), "0 or more";
        /// The store size at which this node raises the `NOSPACE` alarm. The cluster then refuses writes until you
        /// disarm the alarm. 0 disables the quota.
        quota_bytes for KeyValue: Size, "RAFT_SERVER_QUOTA_BYTES", Bytes,
            value(Size(0)), "0 or more; a quota needs the etcd port";
    }
    "Log compaction and snapshots" {
        /// How many entries log compaction keeps after their effects are durable in the state machine. They let a
        /// follower that was briefly down catch up without a snapshot.
        compaction_kept_entries: u64, "RAFT_SERVER_COMPACTION_KEPT_ENTRIES", Number,
            |raft: &RaftSettings| given(raft.compaction.kept_entries_max), "0 or more";
        /// The maximum total size of the entries that `compaction_kept_entries` keeps. The stricter of the two limits
        /// applies.
        compaction_kept_bytes: Size, "RAFT_SERVER_COMPACTION_KEPT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.kept_bytes_max)), "0 or more";
        /// How much log the leader holds back from compaction for a follower that is behind. A follower that is further
        /// behind gets a snapshot. This is also how much log a witness keeps for such a follower.
        compaction_follower_bytes: Size, "RAFT_SERVER_COMPACTION_FOLLOWER_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.follower_bytes_max)),
            "at least `compaction_kept_bytes`";
        /// How much log the leader holds back from compaction for a follower that needs a snapshot and has not
        /// responded for a minute. While such a follower responds, the leader keeps as much log as its disk has room
        /// for.
        compaction_snapshot_bytes: Size, "RAFT_SERVER_COMPACTION_SNAPSHOT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.snapshot_bytes_max)),
            "at least `compaction_follower_bytes`";
        /// The rate limit for sending a snapshot to a follower, in bytes per second. 0 disables the limit.
        snapshot_bytes_per_second: Size, "RAFT_SERVER_SNAPSHOT_BYTES_PER_SECOND", Bytes,
            value(Size(SNAPSHOT_BYTES_PER_SECOND)), "0 or more";
    }
    "Client limits" {
        /// The maximum number of client connections. Further connections are refused.
        limit_connections: usize, "RAFT_SERVER_LIMIT_CONNECTIONS", Number,
            value(CONNECTIONS_MAX_DEFAULT), "1 or more";
        /// The memory for one client's requests larger than 16 KiB, while they are being received or processed. All
        /// connections whose certificates name the same client share it. At this limit, further requests wait before
        /// the node receives them. Small requests, and the first bytes of large requests, may use the same amount
        /// again.
        limit_identity_request_bytes: Size, "RAFT_SERVER_LIMIT_IDENTITY_REQUEST_BYTES", Bytes,
            value(Size(IDENTITY_REQUEST_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// The memory for one connection's responses, from when a response is built until the client
        /// has received it. At this limit, the connection's further requests wait. Small responses and streams
        /// may use the same amount again, and first draw on half of `limit_identity_response_bytes`.
        limit_connection_response_bytes: Size, "RAFT_SERVER_LIMIT_CONNECTION_RESPONSE_BYTES", Bytes,
            value(Size(CONNECTION_RESPONSE_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// The memory for responses, shared by all connections whose certificates name the same
        /// client. Set it to several times `limit_connection_response_bytes`.
        limit_identity_response_bytes: Size, "RAFT_SERVER_LIMIT_IDENTITY_RESPONSE_BYTES", Bytes,
            value(Size(IDENTITY_RESPONSE_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// The maximum size of a write request to this node's etcd port. Use the same value on every node: a value
        /// above 2 MiB raises the default of `limit_command_bytes`, and every write must also fit the leader's
        /// `limit_command_bytes`. Native clients cannot read values of 8 MiB or more.
        etcd_request_bytes_max for KeyValue: Size, "RAFT_SERVER_ETCD_REQUEST_BYTES_MAX", Bytes,
            value(Size(ServiceOptions::default().request_bytes_max as u64)),
            format!("1 to {}, and less than `limit_command_bytes`", Size(ETCD_REQUEST_BYTES_MAX));
        /// The maximum number of comparisons, and of operations in each branch, in a transaction sent to this node's
        /// etcd port.
        etcd_txn_operations_max for KeyValue: usize, "RAFT_SERVER_ETCD_TXN_OPERATIONS_MAX", Number,
            value(ServiceOptions::default().txn_operations_max), format!("1 to {ETCD_TXN_OPERATIONS_MAX}");
        /// The maximum number of concurrent streams on one HTTP/2 connection to the etcd port. The client holds further
        /// calls back until a stream ends.
        etcd_streams_max for KeyValue: u32, "RAFT_SERVER_ETCD_STREAMS_MAX", Number, value(STREAMS_MAX_DEFAULT),
            format!("1 to {ETCD_STREAMS_MAX}");
        /// The maximum number of concurrent disk reads for single keys. Range reads have a separate limit of the same
        /// size.
        limit_disk_reads for KeyValue: usize, "RAFT_SERVER_LIMIT_DISK_READS", Number,
            text("two per core, at least 4 and at most 64"), "1 or more";
    }
    "Watches, leases and tokens" {
        /// The time between progress notifications on an idle watch that has requested them.
        etcd_progress_interval for KeyValue: Span, "RAFT_SERVER_ETCD_PROGRESS_INTERVAL", Duration,
            value(Span(ServiceOptions::default().progress_interval)), "above 0";
        /// How long a simple token stays valid on this node after its last use, in whole seconds.
        etcd_token_idle_time for KeyValue: Span, "RAFT_SERVER_ETCD_TOKEN_IDLE_TIME", Duration,
            value(Span(ServiceOptions::default().token_idle_time_max)), "above 0";
        /// The maximum number of watches that one client identity may have on this node. A client's identity is its
        /// user; without a user, the name in its certificate; and without a certificate, its IP address.
        limit_watches for KeyValue: usize, "RAFT_SERVER_LIMIT_WATCHES", Number,
            value(ServiceLimits::default().watches_max), "1 or more";
        /// The memory for watch events that are waiting to be sent to one client identity. Above this limit, the
        /// client's watches catch up from the store, and lose no events.
        limit_event_bytes for KeyValue: Size, "RAFT_SERVER_LIMIT_EVENT_BYTES", Bytes,
            value(Size(ServiceLimits::default().event_bytes_max as u64)), "1 or more";
        /// The maximum number of leases that one client identity may own in the cluster.
        limit_leases for KeyValue: usize, "RAFT_SERVER_LIMIT_LEASES", Number,
            value(ServiceLimits::default().leases_max), "1 or more";
        /// The maximum number of keep-alives that this node processes concurrently for one client identity. Above this
        /// limit, the node processes one keep-alive at a time on each stream.
        limit_keep_alives for KeyValue: usize, "RAFT_SERVER_LIMIT_KEEP_ALIVES", Number,
            value(ServiceLimits::default().keep_alives_max), "1 or more";
    }
    "Logging" {
        /// Where the node writes its log: `stderr`, `stdout`, or files to append to. If a file cannot be opened, the
        /// node logs a warning and uses stderr instead.
        log_outputs: List, "RAFT_SERVER_LOG_OUTPUTS", List, value("stderr"), "`stderr`, `stdout` or paths";
        /// Rotate a log file before it exceeds this size: `NAME.log` is renamed to `NAME-TIME.log`, with the time in
        /// UTC. 0 disables rotation.
        log_rotation_bytes: Size, "RAFT_SERVER_LOG_ROTATION_BYTES", Bytes, value(Size(0)), "0 or more";
        /// How many rotated log files to keep. Each rotation deletes the oldest files. 0 keeps all files.
        log_rotation_files: usize, "RAFT_SERVER_LOG_ROTATION_FILES", Number, value(0), "0 or more";
        /// Each rotation deletes the rotated log files that are older than this. 0 keeps all files.
        log_rotation_age: Span, "RAFT_SERVER_LOG_ROTATION_AGE", Duration, text("no limit"), "0 or more";
        /// Add etcd's fields `ts`, `caller` and `msg` to each JSON log line.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        log_etcd_fields for KeyValue: bool, "RAFT_SERVER_LOG_ETCD_FIELDS", Boolean, value(false), "-";
        /// The format of the log lines.
        log_format: LogFormat, "RAFT_SERVER_LOG_FORMAT", LogFormat, value("text"),
            "`text` or `json`";
        /// Which messages to log: a level, or a list of levels by module, such as `info,raft_transport_quic=debug`.
        log_level: String, "RAFT_SERVER_LOG_LEVEL", LogFilter, value(LogFilter::default()),
            "`error`, `warn`, `info`, `debug`, `trace`, or a list";
        /// Log each read or write that takes at least this long, with the time spent in each stage. The node logs at
        /// most one such line per second. 0 disables these lines.
        slow_request_time for KeyValue: Span, "RAFT_SERVER_SLOW_REQUEST_TIME", Duration,
            value(Span(SLOW_REQUEST_TIME)), "0 or more";
        /// Log up to 100 bytes of the key of a slow request, and of the keys of a permission that a client grants or
        /// revokes. Whoever reads the log then sees those keys.
        log_keys for KeyValue: bool, "RAFT_SERVER_LOG_KEYS", Boolean, value(bool::default()), "-";
    }
    "Flight recorder" {
        /// The memory for the flight recorder, which records the node's last minutes of activity without keys or
        /// values. 0 disables the recorder.
        recording_bytes: Size, "RAFT_SERVER_RECORDING_BYTES", Bytes,
            value(Size(RECORDING_BYTES)), format!("0, or {} to {}", Size(RECORDING_BYTES_MIN), Size(RECORDING_BYTES_MAX));
        /// The maximum total size of the saved recordings, which are in `recordings` in the data directory. The node
        /// deletes the oldest files first. With 0 it saves no recordings.
        recording_directory_bytes: Size, "RAFT_SERVER_RECORDING_DIRECTORY_BYTES", Bytes,
            text(&format!("{RECORDINGS} times `recording_bytes`")), "0, or at least twice `recording_bytes`";
    }
    "Tracing" {
        /// The OpenTelemetry collector that receives request traces (OTLP over HTTP, without TLS), or `off`. If the URL
        /// has no path, the node uses `/v1/traces`.
        trace_endpoint for KeyValue: String, "RAFT_SERVER_TRACE_ENDPOINT", Url, value("off"),
            "`http://HOST:PORT`, or `off`";
        /// Trace one request in N. Slow requests, and requests that the client is tracing, are always traced.
        trace_one_in for KeyValue: u64, "RAFT_SERVER_TRACE_ONE_IN", Number, value(TRACE_ONE_IN),
            "1 or more";
    }
    "Process" {
        /// The node's memory budget. Below 2 GiB, caches, buffers and every limit on memory that is not set shrink in
        /// proportion; the other settings show their defaults for 2 GiB. A larger budget enlarges the store's caches.
        /// It also bounds what one request may return or change.
        memory_bytes: Size, "RAFT_SERVER_MEMORY_BYTES", Bytes,
            text("the limit of the cgroup or the machine, and at most `2GiB`"),
            format!("{} or more", Size(MemoryBudget::BYTES_MIN));
        /// The number of threads in the async runtime, which handles network traffic and clients.
        runtime_threads: usize, "RAFT_SERVER_RUNTIME_THREADS", Number,
            text(&format!(
                "half the number of cores, at least 1 and at most {RUNTIME_THREADS_DEFAULT_MAX}"
            )),
            format!("1 to {RUNTIME_THREADS_MAX}");
        /// The timeout for a graceful shutdown, and for the wait for background work after it. When the time is up, the
        /// process exits.
        shutdown_grace: Span, "RAFT_SERVER_SHUTDOWN_GRACE", Duration, value(Span(SHUTDOWN_GRACE)),
            "-";
    }
}

const fn required(_: &RaftSettings) -> DefaultValue {
    DefaultValue::Required
}

fn given(value: impl ToString) -> DefaultValue {
    DefaultValue::Value(value.to_string())
}

fn value(value: impl ToString) -> impl Fn(&RaftSettings) -> DefaultValue {
    move |_| DefaultValue::Value(value.to_string())
}

fn text(text: &str) -> impl Fn(&RaftSettings) -> DefaultValue {
    move |_| DefaultValue::Text(text.to_owned())
}

/// The help text of a flag: the meaning and the default.
fn help(key: &str) -> String {
    // Each start of the program asks for every flag of several subcommands.
    static GROUPS: LazyLock<Vec<Group>> = LazyLock::new(groups);
    let setting = GROUPS
        .iter()
        .flat_map(|group| &group.settings)
        .find(|setting| setting.key == key)
        .expect("every flag is a setting");
    let meaning = setting.meaning.trim_end_matches('.').replace('`', "");
    match &setting.default {
        DefaultValue::Required => meaning,
        DefaultValue::Value(default) | DefaultValue::Text(default) => {
            format!("{meaning} [default: {}]", default.replace('`', ""))
        }
    }
}

impl Settings {
    /// The files of the certificate and the key with which the node dials, if both are set.
    #[must_use]
    pub fn dialling_files(&self) -> Option<(PathBuf, PathBuf)> {
        self.tls_dial_certificate.clone().zip(self.tls_dial_key.clone())
    }

    /// The same settings with paths relative to a directory.
    pub(crate) fn relative_to(mut self, directory: &Path) -> Self {
        self.data_dir = self.data_dir.map(|path| directory.join(path));
        for url in self.etcd_listen_urls.iter_mut().flat_map(|urls| &mut urls.0) {
            rebase_socket(url, directory);
        }
        for output in self.log_outputs.iter_mut().flat_map(|outputs| &mut outputs.0) {
            rebase_output(output, directory);
        }
        self.auth_token = self.auth_token.map(|text| rebase_keys(&text, directory));
        let files = [
            &mut self.tls_ca,
            &mut self.tls_client_ca,
            &mut self.tls_certificate,
            &mut self.tls_key,
            &mut self.tls_dial_certificate,
            &mut self.tls_dial_key,
            &mut self.tls_crl,
            &mut self.etcd_tls_certificate,
            &mut self.etcd_tls_key,
            &mut self.etcd_tls_ca,
            &mut self.etcd_tls_crl,
        ];
        // An empty path stays empty: joined, it would name the directory.
        for path in files.into_iter().flatten().filter(|path| !path.as_os_str().is_empty()) {
            *path = directory.join(&path);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[derive(clap::Parser)]
    struct Probe {
        #[command(flatten)]
        settings: Settings,
    }

    #[test]
    fn every_key_is_a_flag_and_a_variable_of_the_same_name() {
        let command = Probe::command();
        let settings = groups().into_iter().flat_map(|group| group.settings);
        for Setting { key, variable, .. } in settings {
            let argument = command
                .get_arguments()
                .find(|argument| argument.get_id() == key)
                .unwrap_or_else(|| panic!("{key} is no flag"));
            assert_eq!(argument.get_long(), Some(key.replace('_', "-").as_str()));
            let named = argument.get_env().and_then(|name| name.to_str());
            assert_eq!(named, Some(variable));
            assert_eq!(variable, format!("RAFT_SERVER_{}", key.to_uppercase()));
        }
    }

    /// The reference shows the defaults of the types; the check must use the same.
    #[test]
    fn documented_defaults_are_valid_values() {
        let mut text = String::new();
        for setting in groups().into_iter().flat_map(|group| group.settings) {
            if let DefaultValue::Value(default) = setting.default {
                let bare = matches!(setting.kind, Kind::Number | Kind::Boolean);
                let quoted = if bare { default } else { format!("{default:?}") };
                text += &format!("{} = {quoted}\n", setting.key);
            }
        }
        let settings: Settings = toml::from_str(&text).unwrap();
        assert_eq!(
            settings.election_timeout,
            Some(Span(RaftSettings::default().election_timeout_min))
        );
    }
}
