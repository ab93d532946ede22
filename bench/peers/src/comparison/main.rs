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
    /// Another raft-server, such as that of a release, which is measured in the same ways and turns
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
    Etcd,
}

/// A system with one of its programs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Subject {
    system: System,
    is_baseline: bool,
}

const ETCD: Subject = Subject { system: System::Etcd, is_baseline: false };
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
    let mut measured: BTreeMap<_, _> = args.subjects().map(|it| (it, Measured::new())).collect();
    let mut failures = Vec::new();
    for turn in 0..args.turns.get() {
        println!("turn {} of {}", turn + 1, args.turns);
        // None always goes first or follows the same one, whose writes may still occupy the disk.
        let first = turn % measured.len();
        let mut order: Vec<_> = measured.iter_mut().collect();
        order.rotate_left(first);
        if turn % 2 == 1 {
            order.reverse();
        }
        for (subject, measured) in order {
            let measuring = measure(&args, *subject, measured);
            if let Err(error) = LocalSet::new().run_until(measuring).await {
                failures.push(format!("turn {}, {}: {error:#}", turn + 1, subject.title()));
                println!("{}; the rest of its turn is left out", failures[failures.len() - 1]);
            }
        }
    }
    let theirs = measured.remove(&ETCD).unwrap_or_default();
    let mut cases = Vec::new();
    for (subject, ours) in &measured {
        cases.extend(figures::report(*subject, ours, &theirs)?);
        if subject.is_baseline {
            let current = Subject { is_baseline: false, ..*subject };
            figures::report_change(current, &measured[&current], ours);
        }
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
async fn measure(args: &Args, subject: Subject, measured: &mut Measured) -> anyhow::Result<()> {
    let system = subject.system;
    for (connections, clients) in args.clients_by_connections() {
        if system.log_store().is_some() {
            quic::measure(args, subject, (&clients, connections), measured)?;
            continue;
        }
        let cluster = args.start(subject).await?;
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
            Some(_) => quic::large_values(args, subject, case)?,
            None => {
                large_values::run(case, &args.start(subject).await?, args.large_seconds).await?
            }
        };
        measured.entry(case).or_default().push(figures);
    }
    if args.watchers > 0 && args.systems.contains(&System::Grpc) && system.log_store().is_none() {
        let cluster = args.start(subject).await?;
        for work in [Work::OwnStreams, Work::SharedStreams] {
            let case = Case { work, connections: SHARED_CONNECTIONS, clients: args.watchers };
            let figures = fan_out::run(case, &cluster, args.seconds).await?;
            measured.entry(case).or_default().push(figures);
        }
    }
    Ok(())
}

impl Args {
    fn subjects(&self) -> impl Iterator<Item = Subject> {
        let both = |&system| [false, true].map(|is_baseline| Subject { system, is_baseline });
        let ours = self.systems.iter().flat_map(both);
        ours.filter(|it| !it.is_baseline || self.baseline.is_some()).chain([ETCD])
    }

    fn server(&self, subject: Subject) -> PathBuf {
        let named = if subject.is_baseline { &self.baseline } else { &self.server };
        named.clone().unwrap_or_else(|| self.load.with_file_name("raft-server"))
    }

    async fn start(&self, subject: Subject) -> anyhow::Result<Cluster> {
        if subject == ETCD {
            return Cluster::of_etcd().await;
        }
        Cluster::of_raft_server(&self.server(subject)).await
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

impl Subject {
    fn title(self) -> String {
        let prefix = if self.is_baseline { "the baseline of " } else { "" };
        format!("{prefix}{}", self.system.title())
    }
}

impl System {
    const fn title(self) -> &'static str {
        match self {
            Self::QuicRocksdb => "raft-server over QUIC with log_store = \"rocksdb\"",
            Self::QuicFiles => "raft-server over QUIC with log_store = \"files\"",
            Self::Grpc => "raft-server over gRPC",
            Self::Etcd => "etcd",
        }
    }

    /// The value of `log_store` of a system with the native protocol.
    const fn log_store(self) -> Option<&'static str> {
        match self {
            Self::QuicRocksdb => Some("rocksdb"),
            Self::QuicFiles => Some("files"),
            Self::Grpc | Self::Etcd => None,
        }
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
