//! Counts the heap allocations of each write: three nodes of the key-value server in this process, which
//! reach each other and their clients over QUIC and have their logs in RocksDB. The clients are another
//! process. RocksDB's own allocations are not counted.
//!
//! `allocations-bench [--clients N,..] [--profile FILE]`: the profile can be opened with DHAT's viewer.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use bench_kit::report::Report;
use bench_kit::{Cluster, Process, Setup, Traffic, row};
use clap::Parser;
use raft_core::NodeId;
use raft_server::kv::client::{Client, ClientConfig};
use raft_server_daemon::config::{Member, with_defaults};
use raft_server_daemon::{Environment, Server, start};
use raft_transport_quic::tls::{TlsFiles, TlsIdentity};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const KEYS: u64 = 100_000;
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
    // Only its ports and certificates are used.
    let cluster = Cluster::new(Setup::new(PathBuf::new()))?;
    let servers = start_servers(&cluster).await?;
    let leader = servers[0].node.wait_for_leader(Duration::from_secs(30)).await?;
    let leader = &servers[usize::try_from(leader.get())? - 1];
    let applied = async || leader.node.status().await.counters.applied_entries;
    let mut report = Report::default();
    report.table("Heap allocations of three nodes for a write");
    for &clients in cases {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--write-to", &leader.clients.address().to_string()]);
        command.args(["--clients", &clients.to_string(), "--certificates"]).arg(cluster.path(""));
        let mut writers = Process::start(&mut command)?;
        let ready = applied().await + WARM_UP_WRITES;
        while applied().await < ready {
            ensure!(writers.status().is_none(), "the clients have failed");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let (writes, before) = (applied().await, dhat::HeapStats::get());
        tokio::time::sleep(MEASURED).await;
        let (after, writes) = (dhat::HeapStats::get(), applied().await - writes);
        report.row(row![
            "clients" => clients,
            "writes" => writes,
            "allocations" => (after.total_blocks - before.total_blocks) as f64 / writes as f64,
            "bytes" => (after.total_bytes - before.total_bytes) as f64 / writes as f64,
        ]);
    }
    report.write("allocations", None)
}

async fn start_servers(cluster: &Cluster) -> Result<Vec<Server>> {
    let member = |id| {
        let ports = cluster.ports(id);
        Member { id, peer: ports.peer.to_string(), client: ports.client.to_string() }
    };
    let mut servers = Vec::new();
    for node in cluster.ids() {
        let members = cluster.ids().map(member).collect();
        let mut config =
            with_defaults(cluster.id(), NodeId(node), members, &cluster.data_dir(node))?;
        config.tls = Some(cluster.tls_files(&format!("node-{node}")));
        config.bootstrap = true;
        servers.push(start(config, Environment::default()).await?);
    }
    Ok(servers)
}

async fn write_until_killed(address: String, certificates: &Path, clients: usize) -> Result<()> {
    let [ca, certificate, key] =
        ["ca.pem", "client.pem", "client.key"].map(|it| certificates.join(it));
    let tls = TlsIdentity::load(&TlsFiles { ca, certificate, key })?;
    let client = Client::new(ClientConfig::new(vec![address], tls))?;
    let writers = Traffic::writes(&[client], clients, KEYS, 256)?;
    while writers.window().last_error.is_none() {
        tokio::time::sleep(MEASURED).await;
    }
    writers.stop().await
}
