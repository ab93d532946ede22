//! Does to a cluster with a large store what operators do, while clients write 200 values a second, and
//! prints a table with a row for each step. A step fails if it takes longer than its bound, or if writes
//! wait longer than theirs meanwhile.
//!
//! `large [--gib 8]`: three processes on this machine, with default settings.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod data;
mod program;
mod replacement;
mod steps;
mod table;

use std::path::PathBuf;

use anyhow::ensure;
use bench::background::Background;
use bench::cluster::{Cluster, Setup};
use clap::Parser;
use raft_server::kv::client::Retry;

use self::data::Data;
use self::program::Program;
use self::steps::Steps;
use self::table::Table;

/// What is free on the disk besides the data of the nodes: snapshots, backups and logs.
const SPACE_FACTOR: u64 = 8;

/// Operates a cluster with a large store under load.
#[derive(Parser, Debug)]
struct Args {
    /// Size of the store of each node, in GiB
    #[arg(long, default_value_t = 8.0)]
    gib: f64,
    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Writers besides the 200 writes a second while a member is replaced
    #[arg(long, default_value_t = 64)]
    writers: usize,
    /// Lines of the nodes' configurations, such as 'snapshot_bytes_per_second = "4MiB"'
    #[arg(long = "setting", value_name = "LINE")]
    settings: Vec<String>,
    /// Only these steps
    #[arg(long = "step", value_name = "NAME")]
    only: Vec<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    ensure!(args.gib > 0.0, "--gib must be above 0");
    let temporary = tempfile::tempdir()?;
    let dir = std::path::absolute(args.dir.as_deref().unwrap_or_else(|| temporary.path()))?;
    let data = Data::of_gib(args.gib);
    std::fs::create_dir_all(&dir)?;
    let (free, needed) = (raft_server::space::free_bytes(&dir)?, data.bytes() * SPACE_FACTOR);
    ensure!(
        free > needed,
        "{} has {} MiB free and the run needs {}: name another directory with --dir",
        dir.display(),
        free >> 20,
        needed >> 20
    );
    let setup = Setup { keys: args.settings.join("\n"), ..Setup::of_this_build(dir.clone())? };
    let mut cluster = Cluster::start(&setup).await?;
    let client = cluster.client(Retry::ExactlyOnce)?;
    data.fill(&client).await?;

    let program = Program::new(&setup.server, &dir, &cluster)?;
    let background = Background::start(&cluster)?;
    let mut table = Table::new(background, args.only);
    let mut steps = Steps { cluster: &mut cluster, client, program, data, dir };
    steps.run_all(&mut table, args.writers).await;
    table.finish()
}
