//! Every setting, declared once: as a key of the file, a flag, an environment variable and an entry
//! of the reference.

use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::{ApplyFailurePolicy, CommitNotification, MEMBERS_MAX, Settings as RaftSettings};
use raft_server_node::QueueLimits;
use raft_server_service::native_port::{
    CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT,
    IDENTITY_REQUEST_BYTES_MAX_DEFAULT, IDENTITY_RESPONSE_BYTES_MAX_DEFAULT,
};
use raft_server_service::service::{ServiceLimits, ServiceOptions};
use serde::Deserialize;

use super::auth_token::rebase_keys;
use super::auto_compaction::{CompactionMode, CompactionRetention};
use super::defaults::{
    ETCD_REQUEST_BYTES_MAX, ETCD_TXN_OPERATIONS_MAX, FORWARD_WRITES, RECORDING_BYTES,
    RECORDING_BYTES_MAX, RECORDING_BYTES_MIN, RECORDINGS, RUNTIME_THREADS_DEFAULT_MAX,
    RUNTIME_THREADS_MAX, SHUTDOWN_GRACE, SLOW_REQUEST_TIME, SNAPSHOT_BYTES_PER_SECOND,
    TCP_FALLBACK, TRACE_ONE_IN,
};
use super::etcd::{ClientIdentity, EtcdSecurity, rebase_socket};
use super::list::List;
use super::log::{LogFilter, LogFormat};
use super::log_store::LogStoreKind;
use super::member::Members;
use super::peer_identity::PeerIdentityKind;
use super::quantity::{Size, Span};
use super::role::Roles;
use super::setting::{DefaultValue, Group, Kind, Setting};

/// Declares the settings. A key `a_b` is also the flag `--a-b`.
macro_rules! settings {
    ($($group:literal {
        $(
            $(#[doc = $meaning:literal])+
            $(#[arg($($argument:tt)*)])?
            $key:ident: $type:ty, $variable:literal, $kind:ident, $default:expr, $range:expr;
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
                    $($($argument)*)?
                )]
                #[doc(hidden)]
                pub $key: Option<$type>,
            )+)+
        }

        /// Every key of the configuration file.
        pub(super) const KEYS: &[&str] = &[$($(stringify!($key)),+),+];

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
const OF_ONE_NODE: [&str; 4] =
    ["Node", "Network", "Certificates", "Certificates for clients of etcd"];

settings! {
    "Node" {
        /// The cluster of this node, the same on every node.
        cluster_id: String, "RAFT_SERVER_CLUSTER_ID", ClusterId, required, "32 hexadecimal digits";
        /// The id of this node.
        node_id: u64, "RAFT_SERVER_NODE_ID", Number, required, "an id of `members`";
        /// The directory of the log, the key-value store and the snapshots. The node creates it with mode 0700.
        data_dir: PathBuf, "RAFT_SERVER_DATA_DIR", Directory, required, "-";
        /// Make a node with an empty data directory a member of a new cluster, which consists of
        /// `members`. Set it for the first start of each of these nodes. Without it, such a node waits until a leader adds it.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        bootstrap: bool, "RAFT_SERVER_BOOTSTRAP", Boolean, value(bool::default()), "-";
        /// Let a majority of `members` elect the first leader; otherwise all of them have to start once. Under etcd's
        /// flags it is on by default. A majority that has lost its data then begins a new cluster, which yields when it
        /// meets a member of the earlier one.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        majority_bootstrap: bool, "RAFT_SERVER_MAJORITY_BOOTSTRAP", Boolean, value(bool::default()), "-";
        /// Names the installation. A new cluster does not yield to an earlier one that has recorded another token.
        cluster_token: String, "RAFT_SERVER_CLUSTER_TOKEN", Name, text("none"), "-";
        /// Go on with this history, which has yielded to an earlier cluster. The error of the node names it.
        confirm_history: String, "RAFT_SERVER_CONFIRM_HISTORY", ClusterId, text("none"), "16 hexadecimal digits";
        /// After an upgrade from release 0.1.2 or earlier, keep the way back open: the cluster gets no identity while one
        /// member has this, and so lacks the guards against a second history.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        allow_rollback: bool, "RAFT_SERVER_ALLOW_ROLLBACK", Boolean, value(bool::default()), "-";
        /// The members of a new cluster, this node included; later, addresses to try. The members
        /// of a running cluster are changed with `raft-server members`, not here. In the file each is
        /// a table
        /// `[[members]]` with the keys `id`, `peer` and `client`; in a flag or variable each is
        /// ID=PEER/CLIENT. Peer and client addresses are HOST:PORT. A member with `listen_client = "off"` has
        /// no client address: leave out `client`, or write ID=PEER.
        members: Members, "RAFT_SERVER_MEMBERS", Members, required,
            format!("1 to {MEMBERS_MAX} members with distinct ids from 1 and distinct addresses");
    }
    "Network" {
        /// The address to bind for the other nodes (UDP, and TCP with `tcp_fallback`).
        listen_peer: String, "RAFT_SERVER_LISTEN_PEER", Address,
            text("this member's peer address, if that is numeric"), "-";
        /// The address to bind for clients of the native protocol (UDP, and TCP with `tcp_fallback`), or `off`. The commands of this program that
        /// send requests, and the dashboard, need that port.
        listen_client: String, "RAFT_SERVER_LISTEN_CLIENT", Address,
            text("this member's client address, if that is numeric"), "differs from `listen_peer`, or `off`";
        /// Use TCP, at the port numbers of `listen_peer` and `listen_client`, where UDP is blocked or the MTU is too
        /// small for it. If such a TCP port is taken, the node starts with a warning, and that port is reached over UDP only.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        tcp_fallback: bool, "RAFT_SERVER_TCP_FALLBACK", Boolean, value(TCP_FALLBACK), "-";
        /// The addresses to bind for probes, metrics and status over HTTP (TCP), or `off`. The port
        /// has no authentication: use a loopback address or a firewall.
        /// On a loopback address, the header `Host` must be `localhost`, an IP address, the host name of the
        /// machine, or a name in this node's addresses or certificate. Other requests get 403, so that web
        /// pages cannot read the port. `/livez`, `/readyz` and `/health` are served for any host.
        listen_http: List, "RAFT_SERVER_LISTEN_HTTP", List, value("off"), "addresses (IP:PORT), or `off`";
        /// Give `/readyz` all checks of etcd: a learner is not ready, and the HTTP port makes a linearizable read.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        strict_readiness: bool, "RAFT_SERVER_STRICT_READINESS", Boolean, value(bool::default()), "-";
        /// The address to bind for clients of etcd (TCP), or `off`. Once all members support it, the store is
        /// upgraded to a format that release 0.1.0 cannot read.
        listen_etcd: String, "RAFT_SERVER_LISTEN_ETCD", Address, value("off"), "an address or `off`";
        /// Several sockets for that port, in place of `listen_etcd`. The host is an IP address or `localhost`, and
        /// `0.0.0.0` includes IPv6. All that follows `unix://` or `unixs://` is the path of a Unix socket. Only `https` and
        /// `unixs` have TLS, and only there does `etcd_security` apply.
        etcd_listen_urls: List, "RAFT_SERVER_ETCD_LISTEN_URLS", Urls, text("none"),
            "URLs with `http`, `https`, `unix` or `unixs`";
        /// How that port is secured. `mutual-tls`: every client has a certificate. `tls`: clients
        /// without one may connect, and log in with a password. `plain`: no encryption.
        etcd_security: EtcdSecurity, "RAFT_SERVER_ETCD_SECURITY", Security, value("mutual-tls"),
            "`mutual-tls`, `tls` or `plain`";
        /// Where clients reach that port, for the list of members. With TLS, the certificate of the node must name
        /// each host.
        etcd_url: List, "RAFT_SERVER_ETCD_URL", Urls,
            text("`listen_etcd`; if that is a wildcard, the host of this member's client address"),
            "`http://HOST:PORT`, `https://HOST:PORT`, `unix://PATH` or `unixs://PATH`";
        /// The peer URLs of this node in that list. They count until the list has URLs with the peer address of the
        /// member; `etcdctl member update` changes those.
        etcd_peer_url: List, "RAFT_SERVER_ETCD_PEER_URL", Urls, text("`https://` and this member's peer address"),
            "`http://HOST:PORT` or `https://HOST:PORT`; one has the peer address";
        /// The name of this node in that list.
        etcd_name: String, "RAFT_SERVER_ETCD_NAME", Name, text("`node-` and its id"), "-";
    }
    "Certificates" {
        /// The certificates of the certificate authorities that issue certificates for nodes, and without `tls_client_ca` also
        /// for clients (PEM).
        tls_ca: PathBuf, "RAFT_SERVER_TLS_CA", File, required, "-";
        /// The certificates of the certificate authorities that issue certificates for clients (PEM). Then only these count
        /// for clients, and only those of `tls_ca` for nodes.
        tls_client_ca: PathBuf, "RAFT_SERVER_TLS_CLIENT_CA", File, text("those of `tls_ca`"), "-";
        /// The certificate chain of this node (PEM).
        tls_certificate: PathBuf, "RAFT_SERVER_TLS_CERTIFICATE", File, required, "-";
        /// The private key of this node's certificate (PEM).
        tls_key: PathBuf, "RAFT_SERVER_TLS_KEY", File, required, "-";
        /// The certificate revocation lists of the certificate authorities (PEM, or one in DER). An authority without a list has revoked
        /// no certificate.
        tls_crl: PathBuf, "RAFT_SERVER_TLS_CRL", File, text("no certificate is revoked"), "-";
        /// How nodes recognise each other; set the same on every node. `uri`: the certificate names the cluster and the
        /// node. `address`: as in etcd, it is of an authority in `tls_ca` and names the host of the node. `none`: peers
        /// are not authenticated, and `tls_ca`, `tls_certificate` and `tls_key` are not required.
        peer_identity: PeerIdentityKind, "RAFT_SERVER_PEER_IDENTITY", Security, value("uri"),
            "`uri`, `address` or `none`";
        /// With `address`: the certificate of a peer must have one of these common names.
        peer_allowed_cn: List, "RAFT_SERVER_PEER_ALLOWED_CN", Names, text("every name"),
            "not together with `peer_allowed_hostname`";
        /// With `address`: the certificate of a peer must be valid for one of these host names or IP addresses.
        peer_allowed_hostname: List, "RAFT_SERVER_PEER_ALLOWED_HOSTNAME", Names, text("every host"), "-";
        /// With `address`: a peer must dial from an address that its certificate names, itself or by a host name. Turn
        /// it off if addresses are translated between the nodes.
        peer_check_source: bool, "RAFT_SERVER_PEER_CHECK_SOURCE", Boolean, value(true), "-";
    }
    "Certificates for clients of etcd" {
        /// The certificate chain that clients of etcd see (PEM). With it, their port uses no file of the node.
        etcd_tls_certificate: PathBuf, "RAFT_SERVER_ETCD_TLS_CERTIFICATE", File, text("`tls_certificate`"), "-";
        /// The private key of that certificate (PEM).
        etcd_tls_key: PathBuf, "RAFT_SERVER_ETCD_TLS_KEY", File, text("`tls_key`"), "-";
        /// The certificate authorities of clients of etcd (PEM). Without any, no client is asked for a certificate.
        etcd_tls_ca: PathBuf, "RAFT_SERVER_ETCD_TLS_CA", File,
            text("none with `etcd_tls_certificate`; otherwise `tls_client_ca` or `tls_ca`"), "-";
        /// The revocation lists of these authorities (PEM), or one list in DER.
        etcd_tls_crl: PathBuf, "RAFT_SERVER_ETCD_TLS_CRL", File,
            text("none with `etcd_tls_certificate`; otherwise `tls_crl`"), "-";
        /// What names a client of etcd in its certificate. `uri`: its `raft://` URI, which it must have. `common-name`:
        /// its common name, as with etcd's `--client-cert-auth`. `none`: nothing, so that users need passwords.
        client_identity: ClientIdentity, "RAFT_SERVER_CLIENT_IDENTITY", Security, value("uri"),
            "`uri`, `common-name` or `none`";
        /// Host names or IP addresses. The certificate of a client of etcd must be valid for one of them.
        client_allowed_hostname: List, "RAFT_SERVER_CLIENT_ALLOWED_HOSTNAME", Names, text("any"),
            "needs `mutual-tls`";
        /// The oldest version of TLS for clients of etcd.
        etcd_tls_version_min: String, "RAFT_SERVER_ETCD_TLS_VERSION_MIN", Name, value("TLS1.2"),
            "`TLS1.2` or `TLS1.3`";
        /// The newest one.
        etcd_tls_version_max: String, "RAFT_SERVER_ETCD_TLS_VERSION_MAX", Name, value("TLS1.3"),
            "`TLS1.2` or `TLS1.3`";
        /// The cipher suites for clients of etcd, by their names in Go. Those of TLS 1.3 are restricted only if one of
        /// them is named. Suites without ECDHE, or with CBC or RC4, are left out with a warning.
        etcd_cipher_suites: List, "RAFT_SERVER_ETCD_CIPHER_SUITES", Names, text("all that are supported"),
            "names such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`";
    }
    "Rights of clients" {
        /// Accept passwords and tokens in plain text from other machines too. Whoever reads the network can use them.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        etcd_plain_passwords: bool, "RAFT_SERVER_ETCD_PLAIN_PASSWORDS", Boolean, value(bool::default()), "-";
        /// The tokens that a login returns. `simple`: random ones, which a member forgets when it restarts; `ttl` replaces
        /// `etcd_token_idle_time`. `jwt`: signed ones, which every member with the key accepts until `ttl` (5m) has passed.
        auth_token: String, "RAFT_SERVER_AUTH_TOKEN", Name, value("simple"),
            "`simple[,ttl=TIME]` or `jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=TIME]`";
        /// The roles of clients. Without any, every certificate of the cluster has every right; with roles, a
        /// certificate has the rights of the roles that name it. Each is a table `[[roles]]` with the keys
        /// `clients` (names in certificates, or `*` for all), `read` and `write` (prefixes of keys; an empty
        /// one permits all keys) and `administer` (a boolean). In a flag or variable: `[{clients = ["web"],
        /// read = ["app/"]}]`. Set the same on every node.
        roles: Roles, "RAFT_SERVER_ROLES", Roles, text("every client has every right"), "-";
    }
    "Raft" {
        /// The shortest time without contact with a leader after which a node campaigns. Each
        /// timeout is drawn between this value and twice this value.
        election_timeout: Span, "RAFT_SERVER_ELECTION_TIMEOUT", Duration,
            |raft: &RaftSettings| given(Span(raft.election_timeout_min)),
            "at least three times `heartbeat_interval`";
        /// The time between the heartbeats of a leader.
        heartbeat_interval: Span, "RAFT_SERVER_HEARTBEAT_INTERVAL", Duration,
            |raft: &RaftSettings| given(Span(raft.heartbeat_interval)),
            "above 0, at most a third of `election_timeout`";
        /// The time without progress after which the disk of the log counts as stalled. A leader
        /// with a stalled disk steps down, and the node does not campaign. A node whose store applies nothing
        /// for this time leaves the leadership to healthier voters.
        storage_stall_timeout: Span, "RAFT_SERVER_STORAGE_STALL_TIMEOUT", Duration,
            text("five times `election_timeout`"), "at least twice `election_timeout`";
        /// Request pre-votes before the term is raised in an election.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        pre_vote: bool, "RAFT_SERVER_PRE_VOTE", Boolean,
            |raft: &RaftSettings| given(raft.pre_vote), "-";
        /// A leader without contact with a quorum for an election timeout steps down, and nodes with
        /// recent contact with a leader refuse to vote.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        check_quorum: bool, "RAFT_SERVER_CHECK_QUORUM", Boolean,
            |raft: &RaftSettings| given(raft.check_quorum), "-";
        /// Forward the writes of clients to the leader, and repeat them if it is lost, so that every node
        /// serves every client. Without it a node that does not lead refuses writes and names the
        /// leader.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        forward_writes: bool, "RAFT_SERVER_FORWARD_WRITES", Boolean, value(FORWARD_WRITES), "-";
        /// Send a new commit index to the followers at once, rather than with the next message.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        commit_at_once: bool, "RAFT_SERVER_COMMIT_AT_ONCE", Boolean,
            |raft: &RaftSettings| {
                given(raft.commit_notification == CommitNotification::Immediate)
            },
            "-";
        /// How long a leader with eight or more writes in progress lets a write wait for others, to
        /// replicate them together. Under steady writes, a follower without watches and requests applies
        /// those of such a time together, with the next message of the leader. That saves syncs and CPU
        /// time. 0 disables both.
        batch_delay: Span, "RAFT_SERVER_BATCH_DELAY", Duration,
            value(Span(QueueLimits::default().batch_delay_max)), "at most 100ms";
        /// Retry a command at which the state machine failed. Without it the node stops and marks
        /// its log as broken, until `raft-server log mark-fixed --data-dir DIRECTORY` removes the
        /// mark.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        commands_idempotent: bool, "RAFT_SERVER_COMMANDS_IDEMPOTENT", Boolean,
            |raft: &RaftSettings| given(raft.apply_failure == ApplyFailurePolicy::Retry), "-";
    }
    "Leases" {
        /// Let the leader serve leased reads without messages while no other node can be elected.
        /// Linearizable only as long as the clocks of the nodes keep to `lease_clock_drift_max`. All
        /// nodes need the same setting: change it for the whole cluster, or on a stopped one.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        lease: bool, "RAFT_SERVER_LEASE", Boolean, value(bool::default()),
            "needs `check_quorum`, and Linux";
        /// How far the clocks of two nodes may diverge while one of them advances by
        /// `election_timeout`. Leases are shorter by this. Has an effect with `lease` only.
        lease_clock_drift_max: Span, "RAFT_SERVER_LEASE_CLOCK_DRIFT_MAX", Duration,
            text("a tenth of `election_timeout`"),
            "less than `election_timeout` minus `heartbeat_interval`";
    }
    "Limits of replication" {
        /// Entries in one append message.
        limit_append_entries: usize, "RAFT_SERVER_LIMIT_APPEND_ENTRIES", Number,
            |raft: &RaftSettings| given(raft.limits.append_entries_max), "1 or more";
        /// Bytes of entries in one append message. A larger entry is sent alone.
        limit_append_bytes: Size, "RAFT_SERVER_LIMIT_APPEND_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.append_bytes_max)),
            "1 or more; an append message must fit into a frame of the transport (16 MiB)";
        /// Append messages with entries to one follower that await a response.
        limit_inflight_appends: usize, "RAFT_SERVER_LIMIT_INFLIGHT_APPENDS", Number,
            |raft: &RaftSettings| given(raft.limits.inflight_appends_max), "1 or more";
        /// Bytes of entries to one follower that await a response.
        limit_inflight_bytes: Size, "RAFT_SERVER_LIMIT_INFLIGHT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.inflight_bytes_max)), "1 or more";
        /// Bytes of one command in the log.
        limit_command_bytes: Size, "RAFT_SERVER_LIMIT_COMMAND_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.command_bytes_max)),
            "1 or more; must fit into `limit_unapplied_bytes` and into a frame of the transport";
        /// Bytes of commands that a leader has accepted and not applied. Further writes wait, and are
        /// refused as `Busy` if the node applies nothing.
        limit_unapplied_bytes: Size, "RAFT_SERVER_LIMIT_UNAPPLIED_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.unapplied_bytes_max)),
            "at least `limit_command_bytes` and the overhead of an entry";
        /// Bytes of recent durable entries that are kept in memory. Older entries are read from the
        /// disk.
        limit_tail_bytes: Size, "RAFT_SERVER_LIMIT_TAIL_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.limits.tail_bytes_max)), "1 or more";
    }
    "Storage" {
        /// How a new data directory stores the log. `files` writes fewer bytes than `rocksdb` and syncs
        /// sooner, but reads the whole log at a start. An existing log keeps its
        /// store: to change it, replace the members one at a time.
        log_store: LogStoreKind, "RAFT_SERVER_LOG_STORE", LogStore, value("rocksdb"),
            "`rocksdb` or `files`";
        /// Free space on the disk of the data directory below which a node leads only if no voter is healthier. Such a
        /// leader refuses writes. Reads,
        /// deletions, compactions and elections continue; below a quarter of it fewer deletions and
        /// compactions. 0 disables the check.
        storage_reserve_bytes: Size, "RAFT_SERVER_STORAGE_RESERVE_BYTES", Bytes,
            text("an eighth of the volume, and at most `512MiB`"), "0 or more";
    }
    "Corruption check" {
        /// The time from the end of one comparison of the members' stores to the next one; `0s` for none. Each member
        /// reads its whole store, at 64 MiB a second at most. One that differs from the majority gets the alarm CORRUPT
        /// and stops serving. The value of the leader counts, and is raised to 64 seconds for each GiB of the store. The
        /// check needs the port for clients of etcd.
        corruption_check_interval: Span, "RAFT_SERVER_CORRUPTION_CHECK_INTERVAL", Duration, value("0s"), "-";
        /// Compare the stores of all members when this one starts. It serves clients after the result, after 5 seconds
        /// and two election timeouts, or after three election timeouts without a leader, whichever is first. With
        /// a store that is too large to be read in that time, it does not wait.
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        corruption_check_at_start: bool, "RAFT_SERVER_CORRUPTION_CHECK_AT_START", Boolean, value(false), "-";
    }
    "History of keys" {
        /// What `auto_compaction_retention` counts. `periodic` is time: the leader compacts once in that time, but at
        /// least every hour. `revision` is revisions: it compacts every five minutes.
        auto_compaction_mode: CompactionMode, "RAFT_SERVER_AUTO_COMPACTION_MODE", CompactionMode,
            value("periodic"), "`periodic`, `revision`";
        /// The history that automatic compaction keeps: a time such as `30m`, or a number of hours or revisions. 0
        /// keeps all. The value of the leader is in force, unless `auto_compaction_period` or
        /// `auto_compaction_revisions` is set for the whole cluster.
        auto_compaction_retention: CompactionRetention, "RAFT_SERVER_AUTO_COMPACTION_RETENTION", Retention,
            value(0), "0 or more";
        /// The size of its key-value store at which this node raises the alarm `NOSPACE`: the cluster refuses writes
        /// until that is disarmed. 0 disables the quota.
        quota_bytes: Size, "RAFT_SERVER_QUOTA_BYTES", Bytes,
            value(Size(0)), "0, or 8MiB or more with a port for clients of etcd";
    }
    "Compaction and snapshots" {
        /// Entries that the log keeps although they are durable in the key-value store, so that a
        /// node that was away for a short time needs no snapshot. Earlier ones are removed.
        compaction_kept_entries: u64, "RAFT_SERVER_COMPACTION_KEPT_ENTRIES", Number,
            |raft: &RaftSettings| given(raft.compaction.kept_entries_max), "0 or more";
        /// Bytes of such entries; the lower of the two limits applies.
        compaction_kept_bytes: Size, "RAFT_SERVER_COMPACTION_KEPT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.kept_bytes_max)), "0 or more";
        /// Bytes of such entries that a leader keeps for a follower that lacks them. A follower that
        /// lacks more gets a snapshot.
        compaction_follower_bytes: Size, "RAFT_SERVER_COMPACTION_FOLLOWER_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.follower_bytes_max)),
            "at least `compaction_kept_bytes`";
        /// Bytes of such entries that a leader keeps for a follower that needs a snapshot and has not
        /// responded for a minute. For one that responds it keeps as many as its disk has space for.
        compaction_snapshot_bytes: Size, "RAFT_SERVER_COMPACTION_SNAPSHOT_BYTES", Bytes,
            |raft: &RaftSettings| given(Size(raft.compaction.snapshot_bytes_max)),
            "at least `compaction_follower_bytes`";
        /// Bytes of a snapshot that are sent to a follower in one second. 0 disables the limit.
        snapshot_bytes_per_second: Size, "RAFT_SERVER_SNAPSHOT_BYTES_PER_SECOND", Bytes,
            value(Size(SNAPSHOT_BYTES_PER_SECOND)), "0 or more";
    }
    "Limits of clients" {
        /// Client connections. Further ones are refused.
        limit_connections: usize, "RAFT_SERVER_LIMIT_CONNECTIONS", Number,
            value(CONNECTIONS_MAX_DEFAULT), "1 or more";
        /// Bytes of requests above 16 KiB that arrive or are in progress on all connections together whose
        /// certificates name the same client. Further ones wait before the node receives them. Short requests, and
        /// the beginnings of large ones, may take as much again.
        limit_identity_request_bytes: Size, "RAFT_SERVER_LIMIT_IDENTITY_REQUEST_BYTES", Bytes,
            value(Size(IDENTITY_REQUEST_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// Bytes of keys and values in responses of one client connection that are being produced or
        /// that the client has not received. Further requests of the connection wait. At the port for clients of etcd,
        /// short responses and streams may take as much again, and reads first use half of the next setting.
        limit_connection_response_bytes: Size, "RAFT_SERVER_LIMIT_CONNECTION_RESPONSE_BYTES", Bytes,
            value(Size(CONNECTION_RESPONSE_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// The same for all connections together whose certificates name the same client. Set it to
        /// several times `limit_connection_response_bytes`.
        limit_identity_response_bytes: Size, "RAFT_SERVER_LIMIT_IDENTITY_RESPONSE_BYTES", Bytes,
            value(Size(IDENTITY_RESPONSE_BYTES_MAX_DEFAULT as u64)), "1 or more";
        /// Bytes of one write of etcd's API at this node. Set the same on every node: above 2 MiB it raises the default of
        /// `limit_command_bytes`, and that of the leader counts. The native protocol returns no value of 8 MiB or more.
        etcd_request_bytes_max: Size, "RAFT_SERVER_ETCD_REQUEST_BYTES_MAX", Bytes,
            value(Size(ServiceOptions::default().request_bytes_max as u64)),
            format!("1 to {}, and less than `limit_command_bytes`", Size(ETCD_REQUEST_BYTES_MAX));
        /// Comparisons, or operations of one branch, in a transaction of etcd's API at this node.
        etcd_txn_operations_max: usize, "RAFT_SERVER_ETCD_TXN_OPERATIONS_MAX", Number,
            value(ServiceOptions::default().txn_operations_max), format!("1 to {ETCD_TXN_OPERATIONS_MAX}");
        /// Concurrent reads of single keys that wait for the disk, and as many of ranges.
        limit_disk_reads: usize, "RAFT_SERVER_LIMIT_DISK_READS", Number,
            text("two for each core, at least 4 and at most 64"), "1 or more";
    }
    "Watches, leases and tokens" {
        /// The time between two notifications of progress for a quiet watch that requests them.
        etcd_progress_interval: Span, "RAFT_SERVER_ETCD_PROGRESS_INTERVAL", Duration,
            value(Span(ServiceOptions::default().progress_interval)), "above 0";
        /// How long a token lasts after its last use at this node, in whole seconds.
        etcd_token_idle_time: Span, "RAFT_SERVER_ETCD_TOKEN_IDLE_TIME", Duration,
            value(Span(ServiceOptions::default().token_idle_time_max)), "above 0";
        /// Watches of one identity at this node: of a user, or else a name in certificates, or else an IP address.
        limit_watches: usize, "RAFT_SERVER_LIMIT_WATCHES", Number,
            value(ServiceLimits::default().watches_max), "1 or more";
        /// Bytes of events that wait for the streams of one identity. Beyond, its watches read the history, and
        /// lose nothing.
        limit_event_bytes: Size, "RAFT_SERVER_LIMIT_EVENT_BYTES", Bytes,
            value(Size(ServiceLimits::default().event_bytes_max as u64)), "1 or more";
        /// Leases that one identity has granted, in the whole cluster.
        limit_leases: usize, "RAFT_SERVER_LIMIT_LEASES", Number,
            value(ServiceLimits::default().leases_max), "1 or more";
        /// Keep-alives of one identity that are in progress at this node. Beyond it, each stream is served one
        /// keep-alive at a time.
        limit_keep_alives: usize, "RAFT_SERVER_LIMIT_KEEP_ALIVES", Number,
            value(ServiceLimits::default().keep_alives_max), "1 or more";
    }
    "Log on stderr" {
        /// The format of log lines.
        log_format: LogFormat, "RAFT_SERVER_LOG_FORMAT", LogFormat, value("text"),
            "`text` or `json`";
        /// The filter of log lines: a level, or a list of levels for modules, such as
        /// `info,raft_transport_quic=debug`.
        log_level: String, "RAFT_SERVER_LOG_LEVEL", LogFilter, value(LogFilter::default()),
            "`error`, `warn`, `info`, `debug`, `trace`, or a list";
        /// The time from which a read or write is logged as slow, with its stages: one line a second at most. 0
        /// disables that.
        slow_request_time: Span, "RAFT_SERVER_SLOW_REQUEST_TIME", Duration,
            value(Span(SLOW_REQUEST_TIME)), "0 or more";
    }
    "Flight recorder" {
        /// The memory in which the node records its last minutes, without keys and values. 0 turns the recorder off.
        recording_bytes: Size, "RAFT_SERVER_RECORDING_BYTES", Bytes,
            value(Size(RECORDING_BYTES)), format!("0, or {} to {}", Size(RECORDING_BYTES_MIN), Size(RECORDING_BYTES_MAX));
        /// The size of the files in `recordings` of the data directory. The oldest are removed. With 0 the node saves none.
        recording_directory_bytes: Size, "RAFT_SERVER_RECORDING_DIRECTORY_BYTES", Bytes,
            text(&format!("{RECORDINGS} times `recording_bytes`")), "0, or at least twice `recording_bytes`";
    }
    "Traces" {
        /// The collector of OpenTelemetry to which traces of requests are sent (OTLP over HTTP, without TLS), or
        /// `off`. The default path is `/v1/traces`.
        trace_endpoint: String, "RAFT_SERVER_TRACE_ENDPOINT", Url, value("off"),
            "`http://HOST:PORT`, or `off`";
        /// One of so many requests is traced. So is each one that is slow, or whose client traces it.
        trace_one_in: u64, "RAFT_SERVER_TRACE_ONE_IN", Number, value(TRACE_ONE_IN),
            "1 or more";
    }
    "Process" {
        /// Threads of the asynchronous runtime, which serves the network and the clients.
        runtime_threads: usize, "RAFT_SERVER_RUNTIME_THREADS", Number,
            text(&format!(
                "half the number of cores, at least 1 and at most {RUNTIME_THREADS_DEFAULT_MAX}"
            )),
            format!("1 to {RUNTIME_THREADS_MAX}");
        /// The time limit of an orderly shutdown, and of the wait for background work that follows.
        /// Then the process exits.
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
    let setting = groups()
        .into_iter()
        .flat_map(|group| group.settings)
        .find(|setting| setting.key == key)
        .expect("every flag is a setting");
    let meaning = setting.meaning.trim_end_matches('.').replace('`', "");
    match setting.default {
        DefaultValue::Required => meaning,
        DefaultValue::Value(default) | DefaultValue::Text(default) => {
            format!("{meaning} [default: {}]", default.replace('`', ""))
        }
    }
}

impl Settings {
    /// The same settings with paths relative to a directory.
    pub(crate) fn relative_to(mut self, directory: &Path) -> Self {
        self.data_dir = self.data_dir.map(|path| directory.join(path));
        for url in self.etcd_listen_urls.iter_mut().flat_map(|urls| &mut urls.0) {
            rebase_socket(url, directory);
        }
        self.auth_token = self.auth_token.map(|text| rebase_keys(&text, directory));
        let files = [
            &mut self.tls_ca,
            &mut self.tls_client_ca,
            &mut self.tls_certificate,
            &mut self.tls_key,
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
