//! Counts the heap allocations of each write: three nodes of the key-value server in this process, which
//! reach each other and their clients over QUIC and have their logs in RocksDB. The clients are another
//! process. RocksDB's own allocations are not counted.
//!
//! `allocations-bench [--clients N,..] [--profile FILE]`: the profile can be opened with DHAT's viewer.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use bench::writers::Writers;
use clap::Parser;
use raft_core::{ClusterId, NodeId};
use raft_server::NodeHandle;
use raft_server::certificates::{Authority, Validity};
use raft_server::kv::client::{Client, ClientConfig, Retry};
use raft_server::loopback_ports::LoopbackPorts;
use raft_server_daemon::config::{Member, with_defaults};
use raft_server_daemon::{Environment, Server, start};
use raft_transport_quic::tls::{PeerIdentity, TlsFiles, TlsIdentity};
use tempfile::TempDir;

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const CLUSTER: ClusterId = ClusterId(0xa110c);
const NODES: usize = 3;
const KEYS: usize = 100_000;
/// Writes before the measurement: connections, sessions and buffers exist then.
const WARM_UP_WRITES: u64 = 2_000;
const MEASURED: Duration = Duration::from_secs(3);

/// Counts the heap allocations of each write.
#[derive(Parser, Debug)]
struct Args {
    /// Numbers of clients that write at the same time
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64])]
    clients: Vec<usize>,
    /// File for the call stacks of all allocations
    #[arg(long)]
    profile: Option<PathBuf>,
    /// Write to the node at this address until the process is killed
    #[arg(long, requires = "certificates", hide = true)]
    write_to: Option<String>,
    /// Directory of the client's certificate
    #[arg(long, hide = true)]
    certificates: Option<PathBuf>,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    if let (Some(address), Some(certificates)) = (args.write_to, args.certificates) {
        let clients = args.clients.first().copied().unwrap_or(1);
        return runtime.block_on(write_until_killed(address, &certificates, clients));
    }
    let _profiler = match args.profile {
        Some(file) => dhat::Profiler::builder().file_name(file).trim_backtraces(Some(40)).build(),
        None => dhat::Profiler::builder().testing().trim_backtraces(Some(1)).build(),
    };
    runtime.block_on(measure(&args.clients))
}

async fn measure(cases: &[usize]) -> Result<()> {
    let cluster = Cluster::start().await?;
    println!("{:>7}  {:>9}  {:>17}  {:>11}", "clients", "writes", "allocations each", "bytes each");
    for &clients in cases {
        let mut writers = tokio::process::Command::new(std::env::current_exe()?)
            .args(["--write-to", &cluster.leader_address, "--clients", &clients.to_string()])
            .arg("--certificates")
            .arg(cluster.directory.path())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("the clients do not start")?;
        let ready = cluster.writes().await + WARM_UP_WRITES;
        while cluster.writes().await < ready {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let (writes, before) = (cluster.writes().await, dhat::HeapStats::get());
        tokio::time::sleep(MEASURED).await;
        let (after, writes) = (dhat::HeapStats::get(), cluster.writes().await - writes);
        writers.kill().await?;
        let each = |total: u64| total as f64 / writes as f64;
        println!(
            "{clients:7}  {writes:9}  {:17.1}  {:11.0}",
            each(after.total_blocks - before.total_blocks),
            each(after.total_bytes - before.total_bytes)
        );
    }
    Ok(())
}

struct Cluster {
    leader: NodeHandle,
    leader_address: String,
    _servers: Vec<Server>,
    directory: TempDir,
}

impl Cluster {
    async fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let authority = Authority::new("the benchmark")?;
        std::fs::write(directory.path().join("ca.pem"), authority.certificate_pem())?;
        let client = PeerIdentity::Client { cluster: CLUSTER, name: "writer".to_owned() };
        issue(&authority, &client, directory.path(), "client")?;
        let ports: Vec<SocketAddr> = LoopbackPorts::reserve(2 * NODES, 0)?.udp().collect();
        let member = |(id, ports): (u64, &[SocketAddr])| Member {
            id,
            peer: ports[0].to_string(),
            client: ports[1].to_string(),
        };
        let members: Vec<Member> = (1..).zip(ports.chunks(2)).map(member).collect();
        let mut servers = Vec::new();
        for node in members.iter().map(|member| NodeId(member.id)) {
            let name = format!("node{node}");
            let own = directory.path().join(&name);
            let mut config = with_defaults(CLUSTER, node, members.clone(), &own)?;
            let holder = PeerIdentity::Node { cluster: CLUSTER, node };
            config.tls = Some(issue(&authority, &holder, directory.path(), &name)?);
            config.bootstrap = true;
            servers.push(start(config, Environment::default()).await?);
        }
        let leader = servers[0].node.wait_for_leader(Duration::from_secs(30)).await?;
        let leader = &servers[usize::try_from(leader.get())? - 1];
        let (leader_address, leader) = (leader.clients.address().to_string(), leader.node.clone());
        Ok(Self { leader, leader_address, _servers: servers, directory })
    }

    /// The number of entries that the leader has applied.
    async fn writes(&self) -> u64 {
        self.leader.status().await.counters.applied_entries
    }
}

fn issue(
    authority: &Authority,
    holder: &PeerIdentity,
    directory: &Path,
    name: &str,
) -> Result<TlsFiles> {
    let files = tls_files(directory, name);
    authority.issue(holder, Validity::ten_years())?.write(&files.certificate, &files.key)?;
    Ok(files)
}

fn tls_files(directory: &Path, name: &str) -> TlsFiles {
    TlsFiles {
        ca: directory.join("ca.pem"),
        certificate: directory.join(format!("{name}.pem")),
        key: directory.join(format!("{name}.key")),
    }
}

async fn write_until_killed(address: String, certificates: &Path, clients: usize) -> Result<()> {
    let tls = TlsIdentity::load(&tls_files(certificates, "client"))?;
    let mut config = ClientConfig::new(vec![address], tls);
    config.retry = Retry::default();
    Writers::start(&[Client::new(config)?], clients, KEYS)?.failure().await
}
