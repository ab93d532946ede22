//! Measures `raft-server` and etcd side by side on this machine, in alternating turns, and prints the
//! medians and their ratios. Three nodes each, 256-byte values, 100,000 keys, clients in a closed loop that
//! are connected to the leader; both sync each batch.
//!
//! The etcd port of `raft-server` is measured with the same gRPC client as etcd, without TLS. The native
//! protocol is measured with `load`, over QUIC with mutual TLS, for both stores that the log can have.

mod fan_out;
mod figures;
mod large_values;
mod quic;
mod requests;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::{Parser, ValueEnum};
use peers_bench::cluster::Cluster;
use serde_json::Value;
use tokio::task::LocalSet;

use figures::{Case, Measured, Work};

/// Measures raft-server and etcd side by side.
#[derive(Parser, Debug)]
struct Args {
    /// The load generator of raft-server
    #[arg(long)]
    load: PathBuf,
    /// Program of the nodes [default: raft-server beside the load generator]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Another raft-server, such as that of a release, which is measured over QUIC in the same turns
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// What is compared with etcd
    #[arg(long, value_delimiter = ',', default_value = "quic-rocksdb,quic-files,grpc")]
    systems: Vec<System>,
    /// Numbers of clients; up to 256 share 16 connections, and more have one each
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1000")]
    clients: Vec<NonZero<usize>>,
    /// Watchers of one key, over gRPC only; 0 for none
    #[arg(long, default_value_t = 1000)]
    watchers: usize,
    /// Turns; each measures all
    #[arg(long, default_value = "5")]
    turns: NonZero<usize>,
    /// Measured time of each case, in seconds
    #[arg(long, default_value = "2", value_parser = seconds)]
    seconds: Duration,
    /// Measured time of the writes of 1 MiB values, in seconds; 0 for none
    #[arg(long, default_value = "10", value_parser = seconds)]
    large_seconds: Duration,
    /// File for the figures, as JSON
    #[arg(long)]
    json: PathBuf,
}

/// A server and its client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
enum System {
    /// The native protocol, with the log in RocksDB
    QuicRocksdb,
    /// The native protocol, with the log in files
    QuicFiles,
    /// The etcd port, with the same client as etcd
    Grpc,
    #[value(skip)]
    Baseline,
    #[value(skip)]
    Etcd,
}

/// Up to so many clients share so many connections.
const SHARING_CLIENTS_MAX: usize = 256;
const SHARED_CONNECTIONS: usize = 16;
/// The time of each case before its measurement.
const WARM_UP: Duration = Duration::from_millis(500);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let baseline = args.baseline.as_ref().map(|_| &System::Baseline);
    let systems = args.systems.iter().chain(baseline).chain(&[System::Etcd]);
    let mut measured: BTreeMap<_, _> = systems.map(|system| (*system, Measured::new())).collect();
    let mut failures = Vec::new();
    for turn in 0..args.turns.get() {
        println!("turn {} of {}", turn + 1, args.turns);
        // Each goes first in turn.
        let first = turn % measured.len();
        let mut order: Vec<_> = measured.iter_mut().collect();
        order.rotate_left(first);
        for (system, measured) in order {
            let measuring = measure(&args, *system, measured);
            if let Err(error) = LocalSet::new().run_until(measuring).await {
                failures.push(format!("turn {}, {}: {error:#}", turn + 1, system.title()));
                println!("{}; the rest of its turn is left out", failures[failures.len() - 1]);
            }
        }
    }
    let theirs = measured.remove(&System::Etcd).unwrap_or_default();
    let mut cases = Vec::new();
    for (system, ours) in &measured {
        cases.extend(figures::report(*system, ours, &theirs)?);
    }
    if let Some(directory) = args.json.parent() {
        std::fs::create_dir_all(directory)?;
    }
    std::fs::write(&args.json, format!("{:#}\n", Value::Array(cases)))?;
    println!("written to {}", args.json.display());
    ensure!(failures.is_empty(), "the medians lack cases that failed:\n{}", failures.join("\n"));
    Ok(())
}

/// One turn of a system. Each number of connections has a new cluster, and so have the large values and the
/// watchers.
async fn measure(args: &Args, system: System, measured: &mut Measured) -> anyhow::Result<()> {
    for (connections, clients) in args.clients_by_connections() {
        if system.log_store().is_some() {
            quic::measure(args, system, (&clients, connections), measured)?;
            continue;
        }
        let cluster = args.start(system).await?;
        let mut load = requests::Load::new(cluster.connect(connections).await?, args.seconds);
        for work in [Work::Writes, Work::Reads] {
            for &clients in &clients {
                let case = Case { work, connections, clients };
                measured.entry(case).or_default().push(load.run(case, &cluster).await?);
            }
        }
    }
    if !args.large_seconds.is_zero() {
        let clients = large_values::CLIENTS;
        let case = Case { work: Work::LargeValues, connections: clients, clients };
        let figures = match system.log_store() {
            Some(_) => quic::large_values(args, system, case)?,
            None => large_values::run(case, &args.start(system).await?, args.large_seconds).await?,
        };
        measured.entry(case).or_default().push(figures);
    }
    if args.watchers > 0 && args.systems.contains(&System::Grpc) && system.log_store().is_none() {
        let cluster = args.start(system).await?;
        for work in [Work::OwnStreams, Work::SharedStreams] {
            let case = Case { work, connections: SHARED_CONNECTIONS, clients: args.watchers };
            let figures = fan_out::run(case, &cluster, args.seconds).await?;
            measured.entry(case).or_default().push(figures);
        }
    }
    Ok(())
}

impl Args {
    fn server(&self) -> PathBuf {
        self.server.clone().unwrap_or_else(|| self.load.with_file_name("raft-server"))
    }

    async fn start(&self, system: System) -> anyhow::Result<Cluster> {
        if system == System::Etcd {
            return Cluster::of_etcd().await;
        }
        Cluster::of_raft_server(&self.server()).await
    }

    fn clients_by_connections(&self) -> BTreeMap<usize, Vec<usize>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for clients in self.clients.iter().map(|clients| clients.get()) {
            let is_sharing = clients <= SHARING_CLIENTS_MAX;
            let connections = if is_sharing { SHARED_CONNECTIONS } else { clients };
            groups.entry(connections).or_default().push(clients);
        }
        groups
    }
}

impl System {
    const fn title(self) -> &'static str {
        match self {
            Self::QuicRocksdb => "raft-server over QUIC with log_store = \"rocksdb\"",
            Self::QuicFiles => "raft-server over QUIC with log_store = \"files\"",
            Self::Grpc => "raft-server over gRPC",
            Self::Baseline => "the baseline over QUIC with log_store = \"rocksdb\"",
            Self::Etcd => "etcd",
        }
    }

    /// The value of `log_store` of a system with the native protocol.
    const fn log_store(self) -> Option<&'static str> {
        match self {
            Self::QuicRocksdb | Self::Baseline => Some("rocksdb"),
            Self::QuicFiles => Some("files"),
            Self::Grpc | Self::Etcd => None,
        }
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
