//! A cluster of processes of the built binary, in a temporary directory.

use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::Duration;

use bench_kit::Setup;
use raft_core::{ClusterId, Identity, NodeId};
use raft_server::kv::client::{Client, Retry};
use raft_server::kv::protocol::StatusReport;
use raft_storage::{FileLogStore, RocksLogStore};

use super::poll::{self, PATIENCE};

/// The binary under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_raft-server");

/// Settings with which the log keeps little, so that a node that was away for a few hundred writes
/// needs a snapshot.
pub(crate) const SMALL_LOG: &str = "compaction_kept_entries = 100\ncompaction_kept_bytes = \"64KiB\"\n\
                                    compaction_follower_bytes = \"64KiB\"\n";

/// Adds the waits and checks of tests to the files and processes of [`bench_kit::Cluster`].
pub(crate) struct Cluster(bench_kit::Cluster);

impl Cluster {
    /// Creates configurations and certificates for some nodes and starts none of them.
    pub(crate) fn new(count: usize) -> Self {
        Self::with_id(ClusterId(fastrand::u128(1..)), count)
    }

    /// As [`Cluster::new`], of a cluster with this id.
    pub(crate) fn with_id(id: ClusterId, count: usize) -> Self {
        let (nodes, has_http_port) = (count as u64, true);
        let setup = Setup { id, nodes, has_http_port, ..Setup::new(BINARY.into()) };
        Self(bench_kit::Cluster::new(setup).unwrap())
    }

    /// As [`Cluster::new`], with every node started.
    pub(crate) fn started(count: usize) -> Self {
        Self::started_with(count, "")
    }

    /// As [`Cluster::started`], with further settings in every configuration.
    pub(crate) fn started_with(count: usize, settings: &str) -> Self {
        let mut cluster = Self::new(count);
        for node in cluster.ids() {
            let text = cluster.config_text(node);
            std::fs::write(cluster.config(node), format!("{settings}{text}")).unwrap();
            cluster.start(node);
        }
        cluster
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
        let address = self.ports(node).client.to_string();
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
}

impl Deref for Cluster {
    type Target = bench_kit::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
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
