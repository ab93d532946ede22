//! Three processes of etcd or of `raft-server` on loopback. Both serve clients without TLS and sync each batch.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::bail;
use bench_kit::{Footprint, Setup};
use tokio::time::{sleep, timeout};

use crate::client::{Connection, numbered};

/// Large values exceed the default of etcd within a turn.
const QUOTA_BYTES: u64 = 8 << 30;
const START_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running cluster. Dropping this kills its processes and removes its data.
#[derive(Debug)]
pub struct Cluster {
    /// Its files and processes.
    pub processes: bench_kit::Cluster,
    /// The node that was the leader at the start.
    pub leader: u64,
}

impl Cluster {
    /// Starts the etcd on `PATH`, and waits until a write succeeds.
    pub async fn of_etcd() -> anyhow::Result<Self> {
        let mut cluster = bench_kit::Cluster::new(Setup::new("etcd".into()))?;
        let member = |node| format!("n{node}=http://{}", cluster.ports(node).http);
        let members = cluster.ids().map(member).collect::<Vec<_>>().join(",");
        for node in cluster.ids() {
            let ports = cluster.ports(node);
            let [client, peer] = [ports.etcd, ports.http].map(|it| format!("http://{it}"));
            let mut etcd = Command::new("etcd");
            etcd.args(["--name", &format!("n{node}"), "--initial-cluster", &members])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()])
                .args(["--logger", "zap", "--log-level", "error", "--data-dir"])
                .arg(cluster.data_dir(node));
            cluster.spawn(node, etcd.stdin(Stdio::null()));
        }
        Self::ready(cluster).await
    }

    /// Starts `raft-server` with default settings, and waits until a write succeeds. `prepare` may change the
    /// command of each node.
    pub async fn of_raft_server(
        setup: Setup,
        prepare: impl Fn(&mut Command),
    ) -> anyhow::Result<Self> {
        let settings = "etcd_security = \"plain\"\n".to_owned();
        let setup = Setup { settings, has_http_port: true, has_etcd_port: true, ..setup };
        let mut cluster = bench_kit::Cluster::new(setup)?;
        for node in cluster.ids() {
            let mut command = cluster.serve(node);
            prepare(command.arg("--bootstrap"));
            cluster.spawn(node, &mut command);
        }
        Self::ready(cluster).await
    }

    /// Where a node serves etcd's API.
    pub fn url(&self, node: u64) -> String {
        format!("http://{}", self.processes.ports(node).etcd)
    }

    /// A new connection to a node.
    pub async fn connect_to(&self, node: u64) -> anyhow::Result<Connection> {
        Connection::open(&self.url(node)).await
    }

    /// So many new connections to the leader.
    pub async fn connect(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(self.connect_to(self.leader).await?);
        }
        Ok(connections)
    }

    /// The memory of a node.
    pub fn footprint(&self, node: u64) -> anyhow::Result<Footprint> {
        Footprint::of(self.processes.pid(node))
    }

    async fn ready(processes: bench_kit::Cluster) -> anyhow::Result<Self> {
        let (mut cluster, begun) = (Self { processes, leader: 1 }, Instant::now());
        while !matches!(
            timeout(START_TIME_MAX / 10, cluster.leads_and_writes()).await,
            Ok(Ok(true))
        ) {
            if !cluster.processes.is_running(cluster.leader) || begun.elapsed() > START_TIME_MAX {
                bail!("the cluster does not start: {}", cluster.processes.log(cluster.leader));
            }
            cluster.leader = cluster.leader % cluster.processes.setup().nodes + 1;
            sleep(POLL_INTERVAL).await;
        }
        Ok(cluster)
    }

    async fn leads_and_writes(&self) -> anyhow::Result<bool> {
        let connection = self.connect_to(self.leader).await?;
        let put = numbered("ready", 0);
        Ok(connection.leads().await? && connection.put(put).await.is_ok())
    }
}
