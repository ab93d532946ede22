//! Three processes of etcd or of `raft-server` on loopback. Both sync each batch.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use bench_kit::{Footprint, Setup};
use tokio::time::{sleep, timeout};

use crate::client::{Connection, numbered};
use crate::relay::Relay;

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
    /// The nodes that [`Cluster::connect`] takes in turn: the leader, and the followers after [`Cluster::spread`].
    pub targets: Vec<u64>,
    /// With TLS, the files of the authority, of the certificate and of its key. Nodes and clients share them.
    pub tls: Option<[PathBuf; 3]>,
    _relay: Option<Relay>,
}

/// What surrounds the nodes, whichever program they run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Environment {
    /// Whether peers, and the clients of [`Cluster::load_url`], use mutual TLS.
    pub has_tls: bool,
    /// Added to each sync.
    pub sync_delay: Duration,
    /// Added to each round trip between nodes.
    pub round_trip: Duration,
}

impl Cluster {
    /// Starts a program with etcd's flags, and waits until a write succeeds. `prepare` may change the command of each
    /// node before the flags are added.
    pub async fn with_etcd_flags(
        setup: Setup,
        environment: Environment,
        prepare: impl Fn(&mut Command),
    ) -> anyhow::Result<Self> {
        let mut cluster = bench_kit::Cluster::new(setup)?;
        let tls = environment.has_tls.then(|| cluster.certify_loopback()).transpose()?;
        let tls = tls.map(|files| [files.ca, files.certificate, files.key]);
        let relay = match environment.round_trip {
            Duration::ZERO => None,
            time => Some(Relay::start(cluster.routes(), time / 2).await?),
        };
        let url = |address| format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let member = |node| format!("n{node}={}", url(cluster.ports(node).peer));
        let members = cluster.ids().map(member).collect::<Vec<_>>().join(",");
        for (node, (peer, behind_relay)) in cluster.ids().zip(cluster.routes()) {
            let mut command = with_slow_syncs(&cluster.setup().server, environment.sync_delay)?;
            prepare(&mut command);
            let mut clients = format!("http://{}", cluster.ports(node).etcd);
            if let Some(files) = &tls {
                clients += &format!(",{}", url(cluster.ports(node).http));
                for prefix in ["--", "--peer-"] {
                    command.arg(format!("{prefix}client-cert-auth"));
                    for (name, file) in ["trusted-ca", "cert", "key"].iter().zip(files) {
                        command.arg(format!("{prefix}{name}-file")).arg(file);
                    }
                }
            }
            let listen = url(if relay.is_some() { behind_relay } else { peer });
            command
                .args(["--name", &format!("n{node}"), "--initial-cluster", &members])
                .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
                .args(["--listen-peer-urls", &listen, "--initial-advertise-peer-urls", &url(peer)])
                .args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()])
                .args(["--logger", "zap", "--log-level", "error", "--data-dir"])
                .arg(cluster.data_dir(node));
            cluster.spawn(node, command.stdin(Stdio::null()));
        }
        Ok(Self { tls, _relay: relay, ..Self::ready(cluster).await? })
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

    /// Lets later connections go to all members.
    pub fn spread(&mut self) {
        self.targets = self.members();
    }

    /// All nodes, the leader first.
    pub fn members(&self) -> Vec<u64> {
        let mut members: Vec<_> = self.processes.ids().collect();
        members.sort_by_key(|&node| node != self.leader);
        members
    }

    /// Where a node serves etcd's API, with TLS if the cluster has that.
    pub fn load_url(&self, node: u64) -> String {
        match self.tls {
            Some(_) => format!("https://{}", self.processes.ports(node).http),
            None => self.url(node),
        }
    }

    /// Where a node serves etcd's API without TLS.
    pub fn url(&self, node: u64) -> String {
        format!("http://{}", self.processes.ports(node).etcd)
    }

    /// A new connection to a node.
    pub async fn connect_to(&self, node: u64) -> anyhow::Result<Connection> {
        Connection::open(&self.url(node)).await
    }

    /// So many new connections to the targets.
    pub async fn connect(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for &node in self.targets.iter().cycle().take(count) {
            connections.push(self.connect_to(node).await?);
        }
        Ok(connections)
    }

    /// The memory of a node.
    pub fn footprint(&self, node: u64) -> anyhow::Result<Footprint> {
        Footprint::of(self.processes.pid(node))
    }

    async fn ready(processes: bench_kit::Cluster) -> anyhow::Result<Self> {
        let mut cluster =
            Self { processes, leader: 1, targets: Vec::new(), tls: None, _relay: None };
        let begun = Instant::now();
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
        Ok(Self { targets: vec![cluster.leader], ..cluster })
    }

    async fn leads_and_writes(&self) -> anyhow::Result<bool> {
        if !self.connect_to(self.leader).await?.leads().await? {
            return Ok(false);
        }
        for node in self.members() {
            self.connect_to(node).await?.put(numbered("ready", 0)).await?;
        }
        Ok(true)
    }
}

/// The command that runs a program with a delay after each sync. A preloaded library would not reach a program in Go.
fn with_slow_syncs(program: &Path, delay: Duration) -> anyhow::Result<Command> {
    if delay.is_zero() {
        return Ok(Command::new(program));
    }
    Command::new("strace").arg("-V").output().context("a slow disk needs strace")?;
    let mut strace = Command::new("strace");
    // With `-D` the child is the program itself, which is measured and killed.
    strace.args(["-D", "-f", "--seccomp-bpf", "-o", "/dev/null"]);
    // strace stops a new thread at every call until its first traced one. Threads begin with one of the last two.
    strace.args(["-e", "trace=fsync,fdatasync,set_robust_list,sigaltstack", "-e"]);
    strace.arg(format!("inject=fsync,fdatasync:delay_exit={}", delay.as_micros())).arg(program);
    Ok(strace)
}
