//! Three processes of etcd or of `raft-server` on loopback. Both serve clients without TLS and sync each batch.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::client::Connection;
use crate::messages::Put;
use crate::meter::Meter;
use crate::usage::memory_bytes;

const NODES: usize = 3;
/// Large values exceed the default of etcd within a turn.
const QUOTA_BYTES: u64 = 8 << 30;
const START_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running cluster. Dropping this ends its processes and removes its data.
#[derive(Debug)]
pub struct Cluster {
    children: Vec<Child>,
    /// Ends a child, and all that it has started.
    signal: Signal,
    /// The leader is the first.
    nodes: Vec<Node>,
    directory: TempDir,
}

/// One process of a cluster.
#[derive(Debug)]
pub struct Node {
    url: String,
    process_id: u32,
}

impl Cluster {
    /// Starts etcd as its package installs it, and waits until a write succeeds.
    pub async fn of_etcd() -> anyhow::Result<Self> {
        let mut cluster = Self::empty(Signal::KILL)?;
        // All ports are held until each has its number.
        let listeners: Vec<TcpListener> =
            (0..2 * NODES).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let urls =
            listeners.iter().map(|listener| Ok(format!("http://{}", listener.local_addr()?)));
        let urls: Vec<String> = urls.collect::<std::io::Result<_>>()?;
        drop(listeners);
        let (clients, peers) = urls.split_at(NODES);
        let members: Vec<String> =
            peers.iter().enumerate().map(|(node, url)| format!("n{node}={url}")).collect();
        for node in 0..NODES {
            let child = Command::new("etcd")
                .args(["--name", &format!("n{node}"), "--initial-cluster", &members.join(",")])
                .args(["--listen-client-urls", &clients[node]])
                .args(["--advertise-client-urls", &clients[node]])
                .args(["--listen-peer-urls", &peers[node]])
                .args(["--initial-advertise-peer-urls", &peers[node]])
                .args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()])
                .args(["--logger", "zap", "--log-level", "error", "--data-dir"])
                .arg(cluster.directory.path().join(format!("etcd{node}")))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .context("cannot start etcd; Debian's package is etcd-server")?;
            cluster.nodes.push(Node { url: clients[node].clone(), process_id: child.id() });
            cluster.children.push(child);
        }
        cluster.ready().await.context("etcd does not start")
    }

    /// Starts `raft-server dev`, whose nodes have the default settings, and waits until a write succeeds.
    pub async fn of_raft_server(mut program: Command) -> anyhow::Result<Self> {
        let mut cluster = Self::empty(Signal::TERM)?;
        let path = cluster.directory.path().join("output");
        let output = File::create(&path)?;
        let child = program
            .args(["dev", "--no-restart", "--nodes", &NODES.to_string(), "--dir"])
            .arg(cluster.directory.path().join("nodes"))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("cannot start {}", program.get_program().display()))?;
        cluster.children.push(child);
        let deadline = Instant::now() + START_TIME_MAX;
        while cluster.nodes.is_empty() {
            sleep(POLL_INTERVAL).await;
            let has_ended = cluster.children[0].try_wait()?.is_some();
            let text = fs::read_to_string(&path)?;
            ensure!(!has_ended && Instant::now() < deadline, "raft-server does not start:\n{text}");
            cluster.nodes = nodes_in(&text).unwrap_or_default();
        }
        cluster.ready().await.context("raft-server does not start")
    }

    /// The nodes. The first one was the leader at the start.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The node that was the leader at the start.
    pub fn leader(&self) -> &Node {
        &self.nodes[0]
    }

    /// So many new connections to the leader.
    pub async fn connect(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(self.leader().connect().await?);
        }
        Ok(connections)
    }

    /// Begins to count what the nodes use.
    pub fn meter(&self) -> anyhow::Result<Meter> {
        Meter::start(self.nodes.iter().map(Node::process_id).collect(), self.directory.path())
    }

    /// The most resident memory that a node has had, in MiB.
    pub fn peak_memory_mib(&self) -> anyhow::Result<u64> {
        self.nodes.iter().try_fold(0, |most, node| Ok(node.peak_memory_mib()?.max(most)))
    }

    /// The client file of a cluster of `raft-server`, for its command line.
    pub fn client_file(&self) -> PathBuf {
        self.directory.path().join("nodes/client.toml")
    }

    fn empty(signal: Signal) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        Ok(Self { children: Vec::new(), signal, nodes: Vec::new(), directory })
    }

    async fn ready(mut self) -> anyhow::Result<Self> {
        let deadline = Instant::now() + START_TIME_MAX;
        while Instant::now() < deadline {
            for place in 0..self.nodes.len() {
                let answer = timeout(START_TIME_MAX / 10, self.nodes[place].leads_and_writes());
                if matches!(answer.await, Ok(Ok(true))) {
                    self.nodes.swap(0, place);
                    return Ok(self);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!("no leader accepts a write after {START_TIME_MAX:?}")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The id of a child that has ended may be that of another process by now.
        self.children.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        for child in &mut self.children {
            let _ = kill_process(Pid::from_child(child), self.signal);
            let _ = child.wait();
        }
    }
}

impl Node {
    /// Where it serves etcd's API.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Its process.
    pub const fn process_id(&self) -> u32 {
        self.process_id
    }

    /// A new connection.
    pub async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(&self.url).await
    }

    /// Its resident memory now, in MiB.
    pub fn memory_mib(&self) -> anyhow::Result<u64> {
        Ok(memory_bytes(self.process_id, "VmRSS:")? >> 20)
    }

    /// Its largest resident memory since its start, in MiB.
    pub fn peak_memory_mib(&self) -> anyhow::Result<u64> {
        Ok(memory_bytes(self.process_id, "VmHWM:")? >> 20)
    }

    async fn leads_and_writes(&self) -> anyhow::Result<bool> {
        let connection = self.connect().await?;
        let put = Put::numbered("ready".to_owned(), 0);
        Ok(connection.leads().await? && connection.put(put).await.is_ok())
    }
}

/// The nodes that `raft-server dev` has printed; `None` until it has printed all.
fn nodes_in(output: &str) -> Option<Vec<Node>> {
    let (overview, rest) = output.split_once("export ETCDCTL_ENDPOINTS=")?;
    let (urls, _) = rest.split_once('\n')?;
    let node = |(url, after): (&str, &str)| {
        let process_id = after.split_whitespace().next()?.parse().ok()?;
        Some(Node { url: url.to_owned(), process_id })
    };
    urls.split(',').zip(overview.split("  pid ").skip(1)).map(node).collect()
}
