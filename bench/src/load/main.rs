//! Measures a cluster of `raft-server` processes on this machine: QUIC with mutual TLS, RocksDB,
//! synced writes. Prints throughput, latency, the CPU time of the nodes and the time of failovers,
//! and writes the figures to `bench/load.json` in the target directory.

mod failover;
mod idle;
mod measure;
mod planned;
mod report;
mod timeline;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use bench::cluster::{Cluster, Setup};
use clap::Parser;
use raft_server::kv::client::Retry;

use idle::IdleConnections;
use measure::{Case, Kind};
use report::Report;

/// Measures a cluster of processes on this machine.
#[derive(Parser, Debug)]
struct Args {
    /// Concurrent clients, each with one request at a time
    #[arg(long, value_delimiter = ',', default_value = "1,64,256")]
    clients: Vec<usize>,
    /// Connections that the clients share
    #[arg(long, default_value_t = 2)]
    connections: usize,
    /// Idle connections to the leader, opened first
    #[arg(long, default_value_t = 0)]
    idle: usize,
    /// Measured time of each case, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Time of each case before the measurement, in seconds
    #[arg(long, default_value_t = 1.0)]
    warm_up: f64,
    /// Size of each value, in bytes
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Number of keys
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Write each key once before the first case
    #[arg(long)]
    fill: bool,
    /// Measure writes only
    #[arg(long)]
    writes_only: bool,
    /// Write 200 small values a second beside each case, and show their p99
    #[arg(long)]
    beside: bool,
    /// Write in sessions (exactly once) instead of without
    #[arg(long)]
    sessions: bool,
    /// Number of times that the leader is killed
    #[arg(long, default_value_t = 10)]
    failovers: usize,
    /// Number of times that the leader is stopped in order
    #[arg(long, default_value_t = 0)]
    stops: usize,
    /// Measure failovers and stops only
    #[arg(long)]
    failovers_only: bool,
    /// Threads of the load generator
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Program of the nodes [default: raft-server beside this program]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// File for the figures, as JSON [default: bench/load.json in the target directory]
    #[arg(long)]
    json: Option<PathBuf>,
}

/// As in the client that measures etcd.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let mut runtime = match args.threads {
        0 | 1 => tokio::runtime::Builder::new_current_thread(),
        threads => {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(threads);
            builder
        }
    };
    runtime.enable_all().build()?.block_on(run(args))
}

async fn run(args: Args) -> anyhow::Result<()> {
    let own = std::env::current_exe().context("cannot find the path of this program")?;
    let built = own.parent().context("this program is in no directory")?;
    let server = args.server.clone().unwrap_or_else(|| built.join("raft-server"));
    ensure!(
        server.exists(),
        "{} is missing: build it with `cargo build --release -p raft-server`, or name it with \
         --server",
        server.display()
    );
    let json = match (&args.json, built.parent()) {
        (Some(json), _) => json.clone(),
        (None, Some(target)) => target.join("bench/load.json"),
        (None, None) => "load.json".into(),
    };
    let temporary = tempfile::tempdir()?;
    // Paths in a configuration are relative to the directory of its file.
    let dir = std::path::absolute(args.dir.as_deref().unwrap_or_else(|| temporary.path()))?;
    let setup = Setup { nodes: args.nodes, ..Setup::new(server, dir.clone()) };
    let mut cluster = Cluster::start(&setup).await?;
    let mut report = Report::default();
    let idle = match args.idle {
        0 => None,
        count => Some(open_idle(count, &cluster, &mut report).await?),
    };
    if args.fill {
        let client = cluster.client(Retry::WhenSafe)?;
        measure::fill(&client, args.keys, args.value_bytes).await?;
    }
    if !args.failovers_only {
        measure_cases(&args, &cluster, &mut report).await?;
    }
    if args.failovers > 0 {
        let client_log = dir.join("client.log");
        failover::log_client_to(&client_log)?;
        report.failovers(failover::run(&mut cluster, args.failovers, &client_log).await?);
    }
    if args.stops > 0 {
        report.stops(planned::run(&mut cluster, args.stops).await?);
    }
    if let Some(idle) = idle {
        report.idle_left(idle.count());
    }
    report.write(&json)?;
    Ok(())
}

/// Opens idle connections to the leader and reports the leader's memory before and after.
async fn open_idle(
    count: usize,
    cluster: &Cluster,
    report: &mut Report,
) -> anyhow::Result<IdleConnections> {
    let leader = cluster.leader(&cluster.client(Retry::WhenSafe)?).await?;
    let before = cluster.memory_bytes(leader)?;
    let idle = IdleConnections::open(count, cluster.client_address(leader)?, cluster.tls()).await?;
    report.idle(count, before, cluster.memory_bytes(leader)?);
    Ok(idle)
}

/// Measures writes, then reads, with each number of clients.
async fn measure_cases(args: &Args, cluster: &Cluster, report: &mut Report) -> anyhow::Result<()> {
    report.head();
    let kinds = [Kind::Writes, Kind::Reads];
    for kind in kinds.into_iter().take(if args.writes_only { 1 } else { kinds.len() }) {
        for clients in &args.clients {
            let case = Case {
                kind,
                clients: (*clients).max(1),
                warm_up: Duration::from_secs_f64(args.warm_up),
                measured: Duration::from_secs_f64(args.seconds),
                value_bytes: args.value_bytes,
                keys: args.keys.max(1),
                has_writes_beside: args.beside,
            };
            let retry = if args.sessions { Retry::ExactlyOnce } else { Retry::WhenSafe };
            let connections = args.connections.clamp(1, case.clients);
            let shared = cluster.clients_of_leader(connections, retry).await?;
            report.case(measure::run(&case, &shared, cluster).await?);
        }
    }
    Ok(())
}
