//! Measures a cluster of `raft-server` processes on this machine: QUIC with mutual TLS, RocksDB,
//! synced writes. Prints throughput, latency, the CPU time of the nodes and the time of failovers,
//! and writes the figures to `bench/load.json` in the target directory.

mod failover;
mod idle;

use std::path::PathBuf;
use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::{Case, Footprint, Location, Setup, Testbed, Work, row};
use clap::Parser;
use raft_server::kv::client::Retry;
use serde_json::json;

use idle::IdleConnections;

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
    nodes: u64,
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
    #[command(flatten)]
    location: Location,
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
    let settings = "log_format = \"json\"\n".to_owned();
    let setup = Setup { nodes: args.nodes, settings, ..args.location.setup()? };
    let (mut testbed, mut report) = (Testbed::start(setup).await?, Report::default());
    let case = Case {
        connections: args.connections,
        retry: if args.sessions { Retry::ExactlyOnce } else { Retry::WhenSafe },
        keys: args.keys.max(1),
        value_bytes: args.value_bytes,
        warm_up: Duration::try_from_secs_f64(args.warm_up)?,
        has_writes_beside: args.beside,
        ..Case::writes(1, Duration::try_from_secs_f64(args.seconds)?)
    };
    let leader = testbed.leader().await?;
    let memory = || anyhow::Ok(Footprint::of(testbed.cluster.pid(leader))?.resident_bytes);
    let before = memory()?;
    let idle = IdleConnections::open(args.idle, &testbed.cluster, leader).await?;
    let after = memory()?;
    if args.fill {
        testbed.fill(&case).await?;
    }
    if !args.failovers_only {
        measure_cases(&args, case, &testbed, &mut report).await?;
    }
    if args.failovers > 0 {
        failover::kills(&mut testbed, args.failovers, &mut report).await?;
    }
    if args.stops > 0 {
        failover::stops(&mut testbed, args.stops, &mut report).await?;
    }
    if args.idle > 0 {
        report.table("Idle connections, and the leader's resident memory");
        report.row(row![
            "opened" => args.idle,
            "open at the end" => idle.count(),
            "MiB before" => before >> 20,
            "MiB with them" => after >> 20,
            "bytes for each" => after.saturating_sub(before) / args.idle as u64,
        ]);
    }
    report.write("load", args.json)
}

/// Measures writes, then reads, with each number of clients.
async fn measure_cases(
    args: &Args,
    case: Case,
    testbed: &Testbed,
    report: &mut Report,
) -> anyhow::Result<()> {
    report.table("CPU time, context switches and written bytes are for one request, at all nodes");
    for work in [Work::Writes, Work::Reads].into_iter().take(if args.writes_only { 1 } else { 2 }) {
        for clients in args.clients.iter().map(|&clients| clients.max(1)) {
            let figures = testbed.measure(&Case { work, clients, ..case }).await?;
            let mut row = row![
                "work" => work,
                "clients" => clients,
                "requests/s" => figures.per_second,
                "p50 ms" => figures.p50_ms,
                "p99 ms" => figures.p99_ms,
                "CPU us" => figures.cpu_us,
                "context switches" => figures.switches,
                "written bytes" => figures.written_bytes,
                "memory MiB" => figures.memory_mib,
                "stolen %" => figures.stolen_percent,
            ];
            if args.beside {
                row.extend(row!["p99 ms of small writes" => figures.beside_p99_ms]);
            }
            report.row(row);
            report.detail(json!({ "work": work, "clients": clients, "figures": figures }));
        }
    }
    Ok(())
}
