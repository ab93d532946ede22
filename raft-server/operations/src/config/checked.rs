//! The configuration of one node, checked.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::{ClusterId, NodeId, Settings as RaftSettings};
use raft_server_node::QueueLimits;
use raft_server_port::options::{ServiceOptions, TokenKeys};
use raft_server_protocol::roles::Role;
use raft_transport_quic::tls::{PeerRules, TlsFiles};

use super::etcd::EtcdPort;
use super::file::ProgramTable;
use super::log::{LogOutputs, LogPlace, LogSettings};
use super::log_store::LogStoreKind;
use super::member::Member;
use super::memory::MemoryBudget;
use super::requests::RequestSettings;

/// The configuration of one node. It follows all rules.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
    /// The directory of the log, the state machine and the snapshots.
    pub data_dir: PathBuf,
    /// The store of a new log, if it is set.
    pub(crate) log_store: Option<LogStoreKind>,
    /// The memory that the node may use.
    pub memory: MemoryBudget,
    /// Whether an empty data directory becomes that of a member of a new cluster. Beside a log that has had a leader, the
    /// start fails.
    pub bootstrap: bool,
    /// Whether `bootstrap` was set, and self-repair has turned it off.
    pub(crate) ignores_bootstrap: bool,
    /// Whether a new node creates the directory `member`, as with etcd's flags.
    pub creates_member: bool,
    /// Whether a new node records that it has had etcd's `--force-new-cluster`.
    pub is_forced: bool,
    /// Whether the node exits when a member has forced a new cluster without it, as with etcd's flags.
    pub exits_if_left_behind: bool,
    /// The address of the JSON port, if it is open.
    pub(crate) listen_json: Option<SocketAddr>,
    /// The settings of the program, if the file has any.
    pub(crate) program_table: Option<ProgramTable>,
    /// The configuration file, if there is one.
    pub(crate) file: Option<PathBuf>,
    /// The probation of successors, if the node repairs itself.
    pub self_repair: Option<Duration>,
    /// Whether the node begins no history.
    pub(crate) allows_rollback: bool,
    /// Names the installation.
    pub(crate) cluster_token: Option<String>,
    /// The history that is established at the start.
    pub(crate) confirmed_history: Option<raft_server_node::HistoryId>,
    /// The members, ascending, with distinct ids and addresses; this node is one of them.
    pub members: Vec<Member>,
    /// The ids of the members that are witnesses.
    pub witnesses: Vec<u64>,
    /// The addresses of the sockets.
    pub listen: Listen,
    /// The port for clients of etcd.
    pub etcd: Option<EtcdPort>,
    /// How watches, leases and users are served.
    pub services: ServiceOptions,
    /// The keys of tokens, if these are signed.
    pub token_keys: Option<TokenKeys>,
    /// The files of the node's certificate. A node whose peers are not authenticated need not have any.
    pub tls: Option<TlsFiles>,
    /// The files of the certificate and the key with which it dials, if they are not those of `tls`.
    pub dialling_files: Option<(PathBuf, PathBuf)>,
    /// How it recognises its peers.
    pub peer_rules: PeerRules,
    /// The file of the certificate revocation lists.
    pub revocation_lists: Option<PathBuf>,
    /// The file of the authorities of clients, if they are not those of nodes.
    pub client_ca: Option<PathBuf>,
    /// What clients may do.
    pub roles: Vec<Role>,
    /// Timing, policies and limits of the algorithm.
    pub raft: RaftSettings,
    /// The queues of the node.
    pub(crate) queues: QueueLimits,
    /// Free bytes on the disk below which writes are refused; zero disables the check.
    pub(crate) storage_reserve_bytes: u64,
    /// Bytes of a snapshot that are sent in one second; zero for no limit.
    pub(crate) snapshot_bytes_per_second_max: u64,
    /// The ring of the flight recorder; zero turns that off.
    pub(crate) recording_bytes: u64,
    /// Its files; zero for none.
    pub(crate) recording_directory_bytes: u64,
    /// Limits on the requests of clients.
    pub clients: ClientSettings,
    /// The format and the filter of the log.
    pub log: LogSettings,
    /// Where the log goes.
    pub(crate) log_outputs: LogOutputs,
    /// Which requests are reported.
    pub requests: RequestSettings,
    /// Threads of the asynchronous runtime.
    pub runtime_threads: usize,
    /// The time limit of an orderly shutdown.
    pub shutdown_grace: Duration,
}

impl Config {
    /// Whether the operator has set `bootstrap`. With etcd's flags the data directory decides instead.
    pub(crate) const fn has_bootstrap_setting(&self) -> bool {
        (self.bootstrap || self.ignores_bootstrap) && !self.creates_member
    }

    /// The address of the JSON port, if it is open. A witness has none.
    #[must_use]
    pub fn json_address(&self) -> Option<SocketAddr> {
        self.listen_json.filter(|_| !self.is_witness())
    }

    /// The store of a new log. With etcd's flags the default is the log in files.
    pub(crate) fn new_log_store(&self) -> LogStoreKind {
        self.log_store.unwrap_or(if self.creates_member {
            LogStoreKind::Files
        } else {
            LogStoreKind::RocksDb
        })
    }

    /// The files beside its data that a node of a service uses.
    pub(crate) fn named_files(&self) -> Vec<PathBuf> {
        let tls = self.tls.iter().flat_map(|it| [&it.ca, &it.certificate, &it.key]);
        let dialling = self.dialling_files.iter().flat_map(|it| [&it.0, &it.1]);
        let logs = self.log_outputs.places.iter().filter_map(|place| match place {
            LogPlace::File(path) => Some(path),
            LogPlace::Stderr | LogPlace::Stdout => None,
        });
        let others = [&self.file, &self.revocation_lists, &self.client_ca].into_iter().flatten();
        tls.chain(dialling)
            .chain(logs)
            .chain(others)
            .cloned()
            .chain(std::env::current_exe().ok())
            .collect()
    }

    /// The revocation lists of the port for clients of etcd, if they apply at the other ports beside `revocation_lists`.
    pub fn lists_of_etcd_port(&self) -> Option<&PathBuf> {
        let port = self.etcd.as_ref().filter(|port| port.shares_lists && !self.is_witness())?;
        let lists = port.files.as_ref()?.revocation_lists.as_ref();
        lists.filter(|lists| Some(*lists) != self.revocation_lists.as_ref())
    }

    /// Whether this node is a witness.
    pub fn is_witness(&self) -> bool {
        self.witnesses.contains(&self.node.get())
    }

    /// The members that are no witnesses.
    pub fn full_members(&self) -> Vec<Member> {
        self.members.iter().filter(|it| !self.witnesses.contains(&it.id)).cloned().collect()
    }

    /// The ids of the members.
    pub fn member_ids(&self) -> BTreeSet<NodeId> {
        self.members.iter().map(|member| NodeId(member.id)).collect()
    }
}

/// The addresses of a node's sockets.
#[derive(Clone, Debug)]
pub struct Listen {
    /// For peers (UDP).
    pub peer: SocketAddr,
    /// For clients of the native protocol (UDP); `None` disables the port.
    pub client: Option<SocketAddr>,
    /// Whether the ports for peers and for clients use TCP where UDP does not get through.
    pub tcp_fallback: bool,
    /// For probes, metrics and status (TCP); none disables the port.
    pub http: Vec<SocketAddr>,
}

/// Limits on the requests of clients. `None` selects the default of the client port.
#[derive(Clone, Copy, Debug)]
pub struct ClientSettings {
    pub(crate) connections_max: Option<usize>,
    pub(crate) identity_request_bytes_max: Option<usize>,
    pub(crate) connection_response_bytes_max: Option<usize>,
    pub(crate) identity_response_bytes_max: Option<usize>,
    /// How many reads may wait for the disk at a time.
    pub disk_reads_max: Option<usize>,
}
