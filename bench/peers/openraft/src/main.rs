//! Measures the node of `raft-server` and openraft side by side: applied commands a second of three nodes in one
//! process, with empty commands and without sockets.
//!
//! Both have the same clients, runtime, allocator and profile. Each measurement starts a new runtime and cluster. Neither
//! library takes snapshots or encodes messages.

mod disk;
mod load;
mod ours;
mod theirs;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{alternate, median, spread};
use clap::{Parser, ValueEnum};

use crate::load::Load;
use crate::theirs::Appends;

/// Measures the node of raft-server and openraft side by side.
#[derive(Parser, Debug)]
struct Args {
    /// Turns; each measures both
    #[arg(long, default_value_t = 5)]
    turns: usize,
    /// The longest time of a measurement, in milliseconds
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// Numbers of clients
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,4096")]
    clients: Vec<u32>,
    /// Kinds of log
    #[arg(long, value_delimiter = ',', default_value = "memory,synced")]
    logs: Vec<Log>,
    /// Threads of the runtime
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Run only this library, for a profile
    #[arg(long)]
    only: Option<Library>,
    /// Directory for the logs that sync
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    /// File for the figures, as JSON
    #[arg(long)]
    json: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Debug, ValueEnum)]
enum Library {
    Node,
    Openraft,
    PipelinedOpenraft,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Log {
    Memory,
    Synced,
}

fn measure(args: &Args, library: Library, load: Load, disk: Option<&Path>) -> anyhow::Result<f64> {
    if args.only.is_some_and(|only| only != library) {
        return Ok(f64::NAN);
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(args.threads).enable_all().build()?;
    match library {
        Library::Node => runtime.block_on(ours::measure(load, disk)),
        Library::Openraft => runtime.block_on(theirs::measure(load, disk, Appends::Sequential)),
        Library::PipelinedOpenraft => {
            runtime.block_on(theirs::measure(load, disk, Appends::Pipelined))
        }
    }
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let mut report = Report::default();
    for log in &args.logs {
        let (name, disk) = match log {
            Log::Memory => ("in memory", None),
            Log::Synced => ("that syncs", Some(args.directory.as_path())),
        };
        report
            .table(format!("Commands a second with a log {name}, medians of {} turns", args.turns));
        for &clients in &args.clients {
            let load = Load { clients, time: Duration::from_millis(args.millis) };
            let libraries = &mut [Library::Node, Library::Openraft, Library::PipelinedOpenraft];
            let turns = alternate(args.turns, libraries, |it| measure(&args, *it, load, disk))?;
            let [ours, sequential, pipelined] =
                [0, 1, 2].map(|side| median(turns[side].iter().copied()));
            let faster = &turns[if pipelined > sequential { 2 } else { 1 }];
            let ratios: Vec<_> = turns[0].iter().zip(faster).map(|(a, b)| a / b).collect();
            report.row(row![
                "clients" => clients,
                "node" => ours,
                "openraft" => sequential,
                "openraft, pipelined" => pipelined,
                "ratio to the faster" => spread(&ratios),
            ]);
        }
    }
    report.write("node-peers", Some(args.json))
}
