//! A cluster that serves, and what benchmarks do with it through the native protocol.

use std::fs;
use std::future::ready;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, bail};
use raft_server_client::{Client, Retry};
use raft_server_protocol::wire::{Role, StatusReport};
use rustix::process::Signal;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, Setup};
use super::figures::Figures;
use super::traffic::{Traffic, key, put, repeat};
use super::usage::{Usage, is_bound};
use super::waiting::{until, until_with_pause};

/// The time limit of a call, and of each wait for a state.
const TIME_MAX: Duration = Duration::from_secs(30);
/// The time limit of an orderly shutdown.
const STOP_TIME_MAX: Duration = Duration::from_secs(60);
/// The time limit of a start, which may recover a large store.
const START_TIME_MAX: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Clients that connect at a time.
const CONNECTING_MAX: usize = 32;

/// A cluster that has accepted a write.
#[derive(Debug)]
pub struct Testbed {
    /// Its files and processes.
    pub cluster: Cluster,
    /// For all but the measured requests. It applies each write once.
    pub client: Client,
}

/// The kind of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Work {
    /// Puts.
    Writes,
    /// Linearizable reads of one key each.
    Reads,
}

/// One measurement: clients of the leader in a closed loop.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// What they send.
    pub work: Work,
    /// Each has one request at a time.
    pub clients: usize,
    /// The connections that they share, at most.
    pub connections: usize,
    /// Whether writes use sessions.
    pub retry: Retry,
    /// The keys that are used in turn.
    pub keys: u64,
    /// The size of each value.
    pub value_bytes: usize,
    /// The time before the measurement.
    pub warm_up: Duration,
    /// The measured time.
    pub measured: Duration,
    /// Whether [`Testbed::background`] runs meanwhile.
    pub has_writes_beside: bool,
}

/// What a node has on its disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct DiskUse {
    /// The log.
    pub log: u64,
    /// The snapshots.
    pub snapshots: u64,
    /// The key-value store.
    pub store: u64,
}

impl Case {
    /// Writes of 256 bytes to 100,000 keys, over 16 connections, after a second of warm-up.
    pub const fn writes(clients: usize, measured: Duration) -> Self {
        Self {
            work: Work::Writes,
            clients,
            connections: 16,
            retry: Retry::WhenSafe,
            keys: 100_000,
            value_bytes: 256,
            warm_up: Duration::from_secs(1),
            measured,
            has_writes_beside: false,
        }
    }
}

impl Testbed {
    /// Starts the first members, and waits until a write succeeds.
    pub async fn start(setup: Setup) -> anyhow::Result<Self> {
        let mut cluster = Cluster::new(setup)?;
        (1..=cluster.setup().nodes).for_each(|node| cluster.start_with(node, true));
        Self::of(cluster).await
    }

    /// Waits until a write succeeds in a cluster whose nodes the caller has started.
    pub async fn of(cluster: Cluster) -> anyhow::Result<Self> {
        let client = cluster.client_with(cluster.endpoints(), Retry::ExactlyOnce, TIME_MAX);
        let testbed = Self { cluster, client };
        let written = put(&testbed.client, "ready".to_owned(), "yes".into()).await;
        written.with_context(|| format!("the cluster does not start{}", testbed.logs()))?;
        Ok(testbed)
    }

    /// So many clients with a connection each. They find the leader with their first requests.
    pub fn clients(&self, count: usize, retry: Retry) -> Vec<Client> {
        let client = |_| self.cluster.client_with(self.cluster.endpoints(), retry, TIME_MAX);
        (0..count).map(client).collect()
    }

    /// Writes each key of a case once.
    pub async fn fill(&self, case: &Case) -> anyhow::Result<()> {
        let value = bytes::Bytes::from(vec![b'v'; case.value_bytes]);
        let write =
            async |client: &Client, number| put(client, key(number as u64), value.clone()).await;
        repeat(&self.clients(1, Retry::WhenSafe), 256, case.keys.try_into()?, write).await
    }

    /// Runs a case.
    pub async fn measure(&self, case: &Case) -> anyhow::Result<Figures> {
        // Many clients that begin at a follower may stay there for seconds, and then begin their handshakes.
        let mut endpoints = self.cluster.endpoints();
        endpoints.rotate_left(usize::try_from(self.leader().await? - 1)?);
        let client = |_| self.cluster.client_with(endpoints.clone(), case.retry, TIME_MAX);
        let all: Vec<_> = (0..case.connections.min(case.clients).max(1)).map(client).collect();
        let connect = async |(): &(), place: usize| {
            all[place].get("connect".into()).await.map(drop).context("a client cannot connect")
        };
        repeat(&[()], CONNECTING_MAX, all.len(), connect).await?;

        let traffic = match case.work {
            Work::Writes => Traffic::writes(&all, case.clients, case.keys, case.value_bytes)?,
            Work::Reads => Traffic::reads(&all, case.clients, case.keys)?,
        };
        let beside = case.has_writes_beside.then(|| self.background()).transpose()?;
        traffic.finish(&self.cluster, [case.warm_up, case.measured], beside).await
    }

    /// Starts [`Traffic::background`] with values of 256 bytes, on a connection of its own.
    pub fn background(&self) -> anyhow::Result<Traffic> {
        Traffic::background(self.clients(1, Retry::WhenSafe).remove(0), |client, key| async move {
            put(&client, key, vec![b'b'; 256].into()).await
        })
    }

    /// The status of a node.
    pub async fn status(&self, node: u64) -> anyhow::Result<StatusReport> {
        Ok(self.client.status_of(&self.cluster.ports(node).client.to_string()).await?)
    }

    /// Waits until a running node says that it leads.
    pub async fn leader(&self) -> anyhow::Result<u64> {
        let leader = || async {
            for node in self.cluster.running() {
                if self.status(node).await.is_ok_and(|status| status.role == Role::Leader) {
                    return Some(node);
                }
            }
            None
        };
        let found = until(TIME_MAX, leader).await;
        found.with_context(|| format!("no node is the leader{}", self.logs()))
    }

    /// The node after the leader.
    pub async fn follower(&self) -> anyhow::Result<u64> {
        Ok(self.leader().await? % self.cluster.setup().nodes + 1)
    }

    /// Sends a signal that ends a node, and waits for that. Clients on this thread continue meanwhile.
    pub async fn end(&mut self, node: u64, signal: Signal) -> anyhow::Result<ExitStatus> {
        self.cluster.signal(node, signal);
        let status = || ready(self.cluster.wait(node, Duration::ZERO));
        let ended = until_with_pause(Duration::from_millis(1), STOP_TIME_MAX, status).await;
        ended.with_context(|| format!("node {node} does not stop{}", self.logs()))
    }

    /// Starts a node again, and waits until it has applied what was committed then.
    pub async fn restart(&mut self, node: u64) -> anyhow::Result<()> {
        self.cluster.start_with(node, false);
        let outcome = timeout(START_TIME_MAX, self.wait_for_recovery(node)).await;
        let outcome = outcome.unwrap_or_else(|_| bail!("it is behind after {START_TIME_MAX:?}"));
        outcome.with_context(|| format!("node {node} does not recover{}", self.logs()))
    }

    async fn wait_for_recovery(&mut self, node: u64) -> anyhow::Result<()> {
        // A handshake that begins earlier is repeated after 150, 450 and 1,050 ms, and a restart would seem to take one of those.
        while !is_bound(self.cluster.ports(node).client)? {
            self.pause_while_running(node).await?;
        }
        let target = self.status(self.leader().await?).await?.commit_index;
        while !self.status(node).await.is_ok_and(|status| status.applied_index >= target) {
            self.pause_while_running(node).await?;
        }
        Ok(())
    }

    async fn pause_while_running(&mut self, node: u64) -> anyhow::Result<()> {
        sleep(POLL_INTERVAL).await;
        match self.cluster.wait(node, Duration::ZERO) {
            Some(status) => bail!("it has ended with {status}"),
            None => Ok(()),
        }
    }

    /// What each running node has used since its start.
    pub fn usages(&self) -> anyhow::Result<Vec<Usage>> {
        self.cluster.running().map(|node| Usage::of(self.cluster.pid(node))).collect()
    }

    /// What a node has on its disk.
    pub fn disk_use(&self, node: u64) -> DiskUse {
        let bytes = |part| bytes_below(&self.cluster.data_dir(node).join(part));
        DiskUse { log: bytes("log"), snapshots: bytes("snapshots"), store: bytes("store") }
    }

    /// The most bytes that any node has in one part of its disk.
    pub fn largest(&self, part: fn(DiskUse) -> u64) -> u64 {
        self.cluster.ids().map(|node| part(self.disk_use(node))).max().unwrap_or(0)
    }

    /// The last lines of the nodes' logs.
    fn logs(&self) -> String {
        let end = |node| {
            let log = self.cluster.log(node);
            let lines: Vec<&str> = log.lines().collect();
            format!("\nnode {node}:\n{}", lines[lines.len().saturating_sub(5)..].join("\n"))
        };
        self.cluster.ids().map(end).collect()
    }
}

/// The bytes of all files below a directory. Files that are removed meanwhile do not count.
fn bytes_below(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        found => found.map_or(0, |metadata| metadata.len()),
    };
    entries.map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_reports_a_node_that_ends_instead_of_asking_it() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = runtime.block_on(async {
            let cluster = Cluster::new(Setup::new("false".into())).unwrap();
            let client = cluster.client_with(cluster.endpoints(), Retry::ExactlyOnce, TIME_MAX);
            Testbed { cluster, client }.restart(1).await.unwrap_err()
        });
        assert_eq!(error.root_cause().to_string(), "it has ended with exit status: 1");
    }
}
