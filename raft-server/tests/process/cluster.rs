//! A cluster of processes of the built binary, in a temporary directory.

use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;
use std::time::Duration;

use bench_kit::Setup;
use raft_core::{ClusterId, Identity, LogIndex, NodeId};
use raft_server::certificates::Validity;
use raft_server::kv::client::{Client, Retry};
use raft_server::kv::protocol::StatusReport;
use raft_storage::{FileLogStore, RocksLogStore};
use raft_transport_quic::tls::PeerIdentity;
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::poll::{self, PATIENCE};
use super::program::{BINARY, Finished, Running, finish, program};
use crate::runtime::{block_on, runtime};

/// Settings with which the log keeps little, so that a node that was away for a few hundred writes
/// needs a snapshot.
pub(crate) const SMALL_LOG: &str = "compaction_kept_entries = 100\ncompaction_kept_bytes = \"64KiB\"\n\
                                    compaction_follower_bytes = \"64KiB\"\n";

/// Adds the waits and checks of tests to the files and processes of [`bench_kit::Cluster`].
pub(crate) struct Cluster {
    /// For [`Cluster::call`]. The connections of a client end with their runtime.
    caller: OnceLock<(Client, Runtime)>,
    processes: bench_kit::Cluster,
}

impl Cluster {
    /// Creates configurations and certificates for some nodes and starts none of them.
    pub(crate) fn new(count: usize) -> Self {
        Self::with_id(ClusterId(fastrand::u128(1..)), count)
    }

    /// As [`Cluster::new`], of a cluster with this id.
    pub(crate) fn with_id(id: ClusterId, count: usize) -> Self {
        let (nodes, has_http_port) = (count as u64, true);
        let setup = Setup { id, nodes, has_http_port, ..Setup::new(BINARY.into()) };
        Self { caller: OnceLock::new(), processes: bench_kit::Cluster::new(setup).unwrap() }
    }

    /// As [`Cluster::new`], with every node started.
    pub(crate) fn started(count: usize) -> Self {
        Self::started_with(count, "")
    }

    /// As [`Cluster::started`], with further settings in every configuration.
    pub(crate) fn started_with(count: usize, settings: &str) -> Self {
        Self::started_with_each(count, |_| settings.to_owned())
    }

    /// As [`Cluster::started_with`], with other settings for each node.
    pub(crate) fn started_with_each(count: usize, settings: impl Fn(u64) -> String) -> Self {
        let mut cluster = Self::new(count);
        for node in cluster.ids() {
            cluster.configure(node, &settings(node));
        }
        cluster.start_all();
        cluster
    }

    /// As [`Cluster::new`], with the first three nodes started as the only members.
    pub(crate) fn three_started_of(count: usize) -> Self {
        let mut cluster = Self::new(count);
        for node in 1..=3 {
            cluster.list_members(node, &[1, 2, 3]);
            cluster.start(node);
        }
        cluster
    }

    /// As [`Cluster::started`], once a leader is elected.
    pub(crate) fn led(count: usize) -> Self {
        Self::led_with(count, "")
    }

    /// As [`Cluster::started_with`], once a leader is elected.
    pub(crate) fn led_with(count: usize, settings: &str) -> Self {
        let cluster = Self::started_with(count, settings);
        cluster.elected();
        cluster
    }

    /// Puts settings before the configuration of a node.
    pub(crate) fn configure(&self, node: u64, settings: &str) {
        let text = std::fs::read_to_string(self.config(node)).unwrap();
        std::fs::write(self.config(node), format!("{settings}{text}")).unwrap();
    }

    /// Replaces a text in the configuration of a node, which must have it.
    pub(crate) fn reconfigure(&self, node: u64, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.config(node)).unwrap();
        assert!(text.contains(from), "{text}");
        std::fs::write(self.config(node), text.replace(from, to)).unwrap();
    }

    /// Writes `STEM.pem` and `STEM.key` for a client with this name.
    pub(crate) fn certify_client(&self, stem: &str, name: &str) {
        let holder = PeerIdentity::Client { cluster: self.id(), name: name.to_owned() };
        self.certify(stem, &holder, Validity::ten_years());
    }

    pub(crate) fn start_all(&mut self) {
        self.ids().for_each(|node| self.start(node));
    }

    pub(crate) fn kill_all(&mut self) {
        self.ids().for_each(|node| self.kill(node));
    }

    /// Sends SIGTERM to a node, and waits until it has ended.
    pub(crate) fn terminate(&mut self, node: u64) -> ExitStatus {
        self.signal(node, Signal::TERM);
        self.ended(node)
    }

    /// Kills a node, and starts it again without its data.
    pub(crate) fn wipe(&mut self, node: u64, bootstrap: bool) {
        self.kill(node);
        std::fs::remove_dir_all(self.data_dir(node)).unwrap();
        self.start_with(node, bootstrap);
    }

    /// The client address of a node.
    pub(crate) fn endpoint(&self, node: u64) -> String {
        self.ports(node).client.to_string()
    }

    /// A node as `members add` takes it.
    pub(crate) fn member(&self, node: u64) -> String {
        format!("{node}={}/{}", self.ports(node).peer, self.ports(node).client)
    }

    /// The identity that a node's data carries, once there is any.
    pub(crate) fn try_identity(&self, node: u64) -> Option<Identity> {
        try_identity_in(&self.data_dir(node))
    }

    /// The identity that a node's data carries.
    pub(crate) fn identity(&self, node: u64) -> Identity {
        identity_in(&self.data_dir(node))
    }

    pub(crate) fn client(&self) -> Client {
        self.client_with_timeout(PATIENCE)
    }

    pub(crate) fn client_with_timeout(&self, timeout: Duration) -> Client {
        self.client_of(self.endpoints(), timeout)
    }

    /// A client with these endpoints.
    pub(crate) fn client_of(&self, endpoints: Vec<String>, timeout: Duration) -> Client {
        self.client_with(endpoints, Retry::default(), timeout)
    }

    /// Waits until the status of a running node fulfils a condition.
    pub(crate) async fn until(
        &self,
        client: &Client,
        node: u64,
        wanted: impl Fn(&StatusReport) -> bool,
    ) -> StatusReport {
        let address = self.endpoint(node);
        poll::until(
            async || client.status_of(&address).await.ok().filter(&wanted),
            || format!("node {node} does not reach the expected state: {}", self.log(node)),
        )
        .await
    }

    /// Waits until the first running node knows a running leader, and returns the leader's id.
    pub(crate) async fn leader(&self, client: &Client) -> u64 {
        let node = self.running().next().expect("a node runs");
        let running = |leader: NodeId| self.running().any(|node| node == leader.get());
        let report = self.until(client, node, |report| report.leader.is_some_and(running)).await;
        report.leader.expect("the report has a leader").get()
    }

    /// Waits until these nodes have applied the last entry of the leader, and returns its index.
    pub(crate) async fn settle(
        &self,
        client: &Client,
        nodes: impl IntoIterator<Item = u64>,
    ) -> LogIndex {
        let leader = self.leader(client).await;
        let last = self.until(client, leader, |_| true).await.last_log.index;
        for node in nodes {
            self.until(client, node, |report| report.applied_index >= last).await;
        }
        last
    }

    pub(crate) fn until_logged(&self, node: u64, text: &str) {
        poll::until_contains(|| self.log(node), text);
    }
}

/// For a thread without a runtime.
impl Cluster {
    /// Makes calls with a client that lasts as long as the cluster.
    pub(crate) fn call<T>(&self, calls: impl AsyncFnOnce(&Client) -> T) -> T {
        let (client, runtime) = self.caller.get_or_init(|| (self.client(), runtime()));
        runtime.block_on(calls(client))
    }

    /// As [`Cluster::leader`].
    pub(crate) fn elected(&self) -> u64 {
        block_on(self.leader(&self.client()))
    }

    /// Waits until a node responds.
    pub(crate) fn status(&self, node: u64) -> StatusReport {
        self.until_status(node, |_| true)
    }

    /// As [`Cluster::until`].
    pub(crate) fn until_status(
        &self,
        node: u64,
        wanted: impl Fn(&StatusReport) -> bool,
    ) -> StatusReport {
        block_on(self.until(&self.client(), node, wanted))
    }

    /// As [`Cluster::settle`].
    pub(crate) fn until_settled(&self, nodes: impl IntoIterator<Item = u64>) {
        block_on(self.settle(&self.client(), nodes));
    }
}

/// The command line.
impl Cluster {
    /// A command with the client file of the cluster.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = program(arguments);
        command.env("RAFT_CLIENT", self.path("client.toml"));
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Finished {
        finish(&mut self.command(arguments))
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub(crate) fn succeed(&self, arguments: &[&str]) -> String {
        self.run(arguments).success()
    }

    /// Starts a command whose arguments are separated by blanks.
    pub(crate) fn run_beside(&self, arguments: &str) -> Running {
        Running::start(self.command(&[]).args(arguments.split(' ')))
    }

    /// A command with the configuration of a node.
    pub(crate) fn command_on(&self, node: u64, arguments: &[&str]) -> Command {
        let mut command = program(arguments);
        command.arg("--config").arg(self.config(node));
        command
    }

    pub(crate) fn check(&self, node: u64, flags: &[&str]) -> Finished {
        finish(self.command_on(node, &["check"]).args(flags))
    }

    pub(crate) fn recover(&self, node: u64, flags: &[&str]) -> Finished {
        finish(self.command_on(node, &["recover"]).args(flags))
    }
}

impl Deref for Cluster {
    type Target = bench_kit::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.processes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.processes
    }
}

/// The identity that a data directory carries.
pub(crate) fn identity_in(data_dir: &Path) -> Identity {
    try_identity_in(data_dir).expect("a node has created it")
}

fn try_identity_in(data_dir: &Path) -> Option<Identity> {
    let log = data_dir.join("log");
    let in_rocksdb = RocksLogStore::identity_of(&log).ok().flatten();
    in_rocksdb.or_else(|| FileLogStore::identity_of(&log).ok().flatten())
}

/// A file to which a process writes and which a test reads.
pub(crate) fn capture(path: &Path) -> File {
    File::create(path).unwrap()
}
