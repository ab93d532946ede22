//! Every flag and feature gate of etcd 3.4 to 3.7, and what becomes of it. `docs/etcd/flags.md` is made from this.

use super::flag::Kind::{Gate, Number, Obsolete, Switch, Text, Time};
use super::flag::Treatment::{Honoured, NoEffect, Refused, Setting};
use super::flag::{Flag, Kind, Treatment};

/// The flags, under their headings.
#[rustfmt::skip]
pub(super) const GROUPS: &[(&str, &[Flag])] = &[
    ("Member", &[
        flag("name", Text, Honoured("`etcd_name`; default `default`")),
        flag("data-dir", Text, Honoured("`data_dir`; default `NAME.etcd`")),
        flag("config-file", Text, Honoured("the YAML file that replaces all other flags and variables")),
        flag("version", Switch, Honoured("prints the version of etcd's API, and that of this program")),
        flag("listen-peer-urls", Text, Honoured("`listen_peer`, for UDP and TCP; `0.0.0.0` includes IPv6. Of several URLs one is bound: the advertised one, or else the first that is not on loopback. No unix sockets")),
        flag("listen-client-urls", Text, Honoured("`etcd_listen_urls`")),
        flag("listen-client-http-urls", Text, Honoured("further `etcd_listen_urls`; each URL serves both gRPC and HTTP")),
        flag("advertise-client-urls", Text, Honoured("`etcd_url`")),
        flag("heartbeat-interval", Number, Honoured("`heartbeat_interval`; default 100 ms")),
        flag("election-timeout", Number, Honoured("`election_timeout`; default 1000 ms")),
        flag("pre-vote", Switch, Setting("pre_vote")),
        flag("initial-election-tick-advance", Switch, NoEffect("the first election timeout is as long as later ones")),
        flag("raft-read-timeout", Time, NoEffect(PEER_TIMERS)),
        flag("raft-write-timeout", Time, NoEffect(PEER_TIMERS)),
        flag("socket-reuse-port", Switch, NoEffect("ports are not shared with other processes")),
        flag("socket-reuse-address", Switch, NoEffect("a port can always be bound again after a restart")),
    ]),
    ("Cluster", &[
        flag("initial-advertise-peer-urls", Text, Honoured("the address of this member at its first start, and `etcd_peer_url`")),
        flag("initial-cluster", Text, Honoured("`members`, `node_id` and `cluster_id` at the first start")),
        flag("initial-cluster-state", Text, Honoured("`new` is `bootstrap`, unless the cluster runs already; with `existing` the node asks the other members for its id")),
        flag("initial-cluster-token", Text, Honoured("a part of `cluster_id`, and `cluster_token`")),
        flag("strict-reconfig-check", Switch, NoEffect("a removal that would cost the quorum is always refused")),
        flag("force-new-cluster", Switch, Refused(&["false"], "run `raft-server recover` on the data directory, and start without the flag")),
        flag("max-learners", Number, NoEffect("learners count only for the limit on all members")).or("experimental-max-learners"),
        flag("downgrade-check-time", Time, NoEffect("Downgrade is not served")).or("experimental-downgrade-check-time"),
        flag("discovery", Text, Honoured(DISCOVERY)),
        flag("discovery-srv", Text, Honoured(DISCOVERY)),
        flag("discovery-endpoints", Text, Honoured(DISCOVERY)),
        flag("discovery-token", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-srv-name", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-fallback", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-proxy", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-dial-timeout", Time, NoEffect(NO_DISCOVERY)),
        flag("discovery-request-timeout", Time, NoEffect(NO_DISCOVERY)),
        flag("discovery-keepalive-time", Time, NoEffect(NO_DISCOVERY)),
        flag("discovery-keepalive-timeout", Time, NoEffect(NO_DISCOVERY)),
        flag("discovery-insecure-transport", Switch, NoEffect(NO_DISCOVERY)),
        flag("discovery-insecure-skip-tls-verify", Switch, NoEffect(NO_DISCOVERY)),
        flag("discovery-cert", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-key", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-cacert", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-user", Text, NoEffect(NO_DISCOVERY)),
        flag("discovery-password", Text, NoEffect(NO_DISCOVERY)),
    ]),
    ("Security of clients", &[
        flag("cert-file", Text, Honoured("`etcd_tls_certificate`")),
        flag("key-file", Text, Honoured("`etcd_tls_key`")),
        flag("trusted-ca-file", Text, Honoured("`etcd_tls_ca`; at URLs with TLS, clients then need a certificate")),
        flag("client-cert-auth", Switch, Honoured("the common name of a certificate is its user. Refused without `--trusted-ca-file`")),
        flag("client-crl-file", Text, Honoured("`etcd_tls_crl`. Refused without `--trusted-ca-file`")),
        flag("client-cert-allowed-hostname", Text, Honoured("`client_allowed_hostname`. Refused without `--trusted-ca-file`")),
        flag("auto-tls", Switch, Honoured("without `--cert-file`, a self-signed certificate in `fixtures/client` of the data directory. A start replaces one that expires soon, or that etcd has written")),
        flag("self-signed-cert-validity", Number, Honoured("the years for which that certificate is valid")),
        flag("cipher-suites", Text, Honoured("`etcd_cipher_suites`")),
        flag("tls-min-version", Text, Setting("etcd_tls_version_min")),
        flag("tls-max-version", Text, Setting("etcd_tls_version_max")),
        flag("auth-token", Text, Setting("auth_token")),
        flag("auth-token-ttl", Number, Honoured("`etcd_token_idle_time`")),
        flag("bcrypt-cost", Number, Refused(&["10"], "passwords are hashed with the cost 10")),
        flag("cors", Text, NoEffect("requests of web pages are never served")),
        flag("host-whitelist", Text, Refused(&["*"], "the header `Host` is checked on loopback only, against the names of the node")),
        flag("enable-grpc-gateway", Switch, Refused(&["true"], "every client URL serves JSON, with the same rights as gRPC")),
        flag("client-cert-file", Text, NoEffect(NO_GATEWAY)),
        flag("client-key-file", Text, NoEffect(NO_GATEWAY)),
    ]),
    ("Security of peers", &[
        flag("peer-cert-file", Text, Honoured("`tls_certificate`")),
        flag("peer-key-file", Text, Honoured("`tls_key`")),
        flag("peer-trusted-ca-file", Text, Honoured("`tls_ca`, with `peer_identity = \"address\"`. Required with `--peer-cert-file`")),
        flag("peer-client-cert-auth", Switch, Honoured("implied by `--peer-trusted-ca-file`, and refused without it")),
        flag("peer-crl-file", Text, Honoured("`tls_crl`. Refused without `--peer-trusted-ca-file`")),
        flag("peer-cert-allowed-cn", Text, Honoured("`peer_allowed_cn`. Refused without `--peer-trusted-ca-file`")),
        flag("peer-cert-allowed-hostname", Text, Honoured("`peer_allowed_hostname`. Refused without `--peer-trusted-ca-file`")),
        flag("peer-auto-tls", Switch, Honoured("without `--peer-cert-file`, `peer_identity = \"none\"`: encrypted, and not authenticated")),
        flag("peer-client-cert-file", Text, Honoured("refused unless it is `--peer-cert-file`: a node has one certificate for its peers")),
        flag("peer-client-key-file", Text, Honoured("refused unless it is `--peer-key-file`")),
        flag("peer-skip-client-san-verification", Switch, Honoured("`peer_check_source = false`")).or("experimental-peer-skip-client-san-verification"),
    ]),
    ("Storage", &[
        flag("auto-compaction-mode", Text, Honoured("`auto_compaction_mode`")),
        flag("auto-compaction-retention", Text, Honoured("`auto_compaction_retention`")),
        flag("quota-backend-bytes", Number, Honoured("`quota_bytes`. Without a positive value there is no quota, where etcd has one of 2 GiB")),
        flag("snapshot-catchup-entries", Number, Setting("compaction_kept_entries")).or("experimental-snapshot-catchup-entries"),
        flag("corrupt-check-time", Time, Honoured("`corruption_check_interval`")).or("experimental-corrupt-check-time"),
        flag("compact-hash-check-time", Time, Honoured("the interval of `CompactHashCheck`; default 1m")).or("experimental-compact-hash-check-time"),
        flag("unsafe-no-fsync", Switch, NoEffect("every write is synced")),
        flag("wal-dir", Text, NoEffect("the log is in the data directory")),
        flag("snapshot-count", Number, NoEffect(LOG)),
        flag("max-snapshots", Number, NoEffect(LOG)),
        flag("max-wals", Number, NoEffect(LOG)),
        flag("backend-batch-interval", Time, NoEffect(BOLT)),
        flag("backend-batch-limit", Number, NoEffect(BOLT)),
        flag("backend-bbolt-freelist-type", Text, NoEffect(BOLT)).or("experimental-backend-bbolt-freelist-type"),
        flag("bootstrap-defrag-threshold-megabytes", Number, NoEffect(BOLT)).or("experimental-bootstrap-defrag-threshold-megabytes"),
        flag("memory-mlock", Switch, NoEffect(BOLT)).or("experimental-memory-mlock"),
        flag("compaction-batch-limit", Number, NoEffect(SWEEP)).or("experimental-compaction-batch-limit"),
        flag("compaction-sleep-interval", Time, NoEffect(SWEEP)).or("experimental-compaction-sleep-interval"),
    ]),
    ("Requests", &[
        flag("max-request-bytes", Number, Honoured("`etcd_request_bytes_max`; more than 15 MiB counts as that, and is logged")),
        flag("max-txn-ops", Number, Honoured("`etcd_txn_operations_max`; more than 65,536 counts as that, and is logged")),
        flag("watch-progress-notify-interval", Time, Honoured("`etcd_progress_interval`")).or("experimental-watch-progress-notify-interval"),
        flag("max-concurrent-streams", Number, Honoured("a connection has at most 16,384 streams; a lower value is refused")),
        flag("grpc-keepalive-min-time", Time, NoEffect("clients may ping at any rate")),
        flag("grpc-keepalive-interval", Time, NoEffect(PINGS)),
        flag("grpc-keepalive-timeout", Time, NoEffect(PINGS)),
        flag("experimental-wait-cluster-ready-timeout", Time, NoEffect("the ports open without a quorum")),
    ]),
    ("Log and metrics", &[
        flag("listen-metrics-urls", Text, Honoured("`listen_http`, which also serves `/status`. Only `http://` URLs")),
        flag("log-level", Text, Honoured("`log_level`; `panic` and `fatal` are `error`")),
        flag("debug", Switch, Honoured("`log_level = \"debug\"`")),
        flag("log-format", Text, Honoured("`log_format`; default `json`, with other fields than etcd's")),
        flag("warning-unary-request-duration", Time, Honoured("`slow_request_time`; default 300ms")).or("experimental-warning-unary-request-duration"),
        flag("warning-apply-duration", Time, NoEffect("the line about a slow request names its stages")).or("experimental-warning-apply-duration"),
        flag("logger", Text, NoEffect(STDERR)),
        flag("log-outputs", Text, NoEffect(STDERR)).or("log-output"),
        flag("log-package-levels", Text, NoEffect("it names packages of etcd")),
        flag("enable-log-rotation", Switch, NoEffect(STDERR)),
        flag("log-rotation-config-json", Text, NoEffect(STDERR)),
        flag("metrics", Text, NoEffect("all metrics are always served")),
        flag("enable-pprof", Switch, NoEffect("there are no profiles of Go")),
        flag("enable-distributed-tracing", Switch, NoEffect(TRACES)).or("experimental-enable-distributed-tracing"),
        flag("distributed-tracing-address", Text, NoEffect(TRACES)).or("experimental-distributed-tracing-address"),
        flag("distributed-tracing-service-name", Text, NoEffect(TRACES)).or("experimental-distributed-tracing-service-name"),
        flag("distributed-tracing-instance-id", Text, NoEffect(TRACES)).or("experimental-distributed-tracing-instance-id"),
        flag("distributed-tracing-sampling-rate", Number, NoEffect(TRACES)).or("experimental-distributed-tracing-sampling-rate"),
    ]),
    ("Feature gates", &[
        flag("feature-gates", Text, Honoured("a list of `GATE=true` and `GATE=false`, with the gates below")),
        flag("InitialCorruptCheck", Gate, Setting("corruption_check_at_start")).or("experimental-initial-corrupt-check"),
        flag("CompactHashCheck", Gate, Honoured("`corruption_check_interval`, unless `--corrupt-check-time` is shorter")).or("experimental-compact-hash-check-enabled"),
        flag("LeaseCheckpoint", Gate, NoEffect(LEASES)).or("experimental-enable-lease-checkpoint"),
        flag("LeaseCheckpointPersist", Gate, NoEffect(LEASES)).or("experimental-enable-lease-checkpoint-persist"),
        flag("StopGRPCServiceOnDefrag", Gate, NoEffect("`defrag` does not pause a member")).or("experimental-stop-grpc-service-on-defrag"),
        flag("TxnModeWriteWithSharedBuffer", Gate, NoEffect(BOLT)).or("experimental-txn-mode-write-with-shared-buffer"),
        flag("SetMemberLocalAddr", Gate, NoEffect("a node dials from the address of `--listen-peer-urls`")),
        flag("FastLeaseKeepAlive", Gate, NoEffect(INTERNAL)),
        flag("PriorityRequest", Gate, NoEffect(INTERNAL)),
        flag("AllAlpha", Gate, Refused(&["false"], "name the gates one by one")),
        flag("AllBeta", Gate, NoEffect(INTERNAL)),
    ]),
    ("Version 2 of the API", &[
        flag("enable-v2", Switch, NoEffect(V2)),
        flag("v2-deprecation", Text, NoEffect(V2)),
        flag("experimental-enable-v2v3", Text, NoEffect(V2)),
        flag("proxy", Text, Refused(&["off"], "this program is no proxy")),
        flag("proxy-failure-wait", Number, NoEffect(V2)),
        flag("proxy-refresh-interval", Number, NoEffect(V2)),
        flag("proxy-dial-timeout", Number, NoEffect(V2)),
        flag("proxy-write-timeout", Number, NoEffect(V2)),
        flag("proxy-read-timeout", Number, NoEffect(V2)),
        obsolete("cluster-active-size"), obsolete("cluster-remove-delay"), obsolete("cluster-sync-interval"),
        obsolete("config"), obsolete("force"), obsolete("max-result-buffer"), obsolete("max-retry-attempts"),
        obsolete("peer-heartbeat-interval"), obsolete("peer-election-timeout"), obsolete("retry-interval"),
        obsolete("snapshot"), obsolete("v"), obsolete("vv"),
    ]),
];

/// All flags and gates.
pub(super) fn all() -> impl Iterator<Item = &'static Flag> {
    GROUPS.iter().flat_map(|(_, flags)| *flags)
}

/// The flag that has this name on the command line.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.names().any(|known| known == name))
}

const fn flag(name: &'static str, kind: Kind, treatment: Treatment) -> Flag {
    Flag { name, earlier: None, kind, treatment }
}

const fn obsolete(name: &'static str) -> Flag {
    flag(name, Obsolete, NoEffect("etcd ignores it too"))
}

const BOLT: &str = "it tunes bbolt, and the store is not bbolt";
const DISCOVERY: &str = "refused at a first start: list the members in `--initial-cluster`";
const INTERNAL: &str = "it selects code inside etcd";
const LEASES: &str = "a new leader gives each lease its whole TTL again";
const LOG: &str = "the log is shortened as the store becomes durable";
const NO_DISCOVERY: &str = "no discovery service is contacted";
const NO_GATEWAY: &str = "a node does not connect to its own client URLs";
const PEER_TIMERS: &str = "connections between peers have timers of their own";
const PINGS: &str = "an idle connection is probed every 30 seconds";
const STDERR: &str = "the log is written to stderr";
const SWEEP: &str = "a compaction runs beside the writes";
const TRACES: &str = "traces are sent over HTTP, to `RAFT_SERVER_TRACE_ENDPOINT`";
const V2: &str = "version 2 of the API is not served";
