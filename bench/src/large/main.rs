//! Does to a cluster with a large store what operators do, while clients write 200 values a second, and
//! prints a table with a row for each step. A step fails if it takes longer than its bound, or if writes
//! wait longer than theirs meanwhile. The last row is a control without nodes, which writes as much as they did
//! during the replacement.
//!
//! `large [--gib 8]`: three processes on this machine, with default settings.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod control;
mod data;
mod program;
mod replacement;
mod small_compaction;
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

/// The free space that a run needs, in stores: also for snapshots, backups and logs.
const SPACE_FACTOR: u64 = 8;
const SPACE_FACTOR_OF_ONE_NODE: u64 = 2;

/// Operates a cluster with a large store under load.
#[derive(Parser, Debug)]
struct Args {
    /// Size of the store of each node, in GiB
    #[arg(long, default_value_t = 8.0)]
    gib: f64,
    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The program of the nodes and the commands, such as that of another release [default: of this build]
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Writers besides the 200 writes a second while a member is replaced
    #[arg(long, default_value_t = 64)]
    writers: usize,
    /// Lines of the nodes' configurations, such as 'snapshot_bytes_per_second = "4MiB"'
    #[arg(long = "setting", value_name = "LINE")]
    settings: Vec<String>,
    /// Only these steps
    #[arg(long = "step", value_name = "NAME")]
    only: Vec<String>,
    /// One node instead of three, for `--step small-compaction`
    #[arg(long)]
    one_node: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    ensure!(args.gib > 0.0, "--gib must be above 0");
    ensure!(
        !args.one_node || args.only == ["small-compaction"],
        "--one-node needs `--step small-compaction`, and no other step"
    );
    let temporary = tempfile::tempdir()?;
    let dir = std::path::absolute(args.dir.as_deref().unwrap_or_else(|| temporary.path()))?;
    let data = Data::of_gib(args.gib);
    std::fs::create_dir_all(&dir)?;
    let factor = if args.one_node { SPACE_FACTOR_OF_ONE_NODE } else { SPACE_FACTOR };
    let (free, needed) = (raft_server::space::free_bytes(&dir)?, data.bytes() * factor);
    ensure!(
        free > needed,
        "{} has {} MiB free and the run needs {}: name another directory with --dir",
        dir.display(),
        free >> 20,
        needed >> 20
    );
    let setup = match &args.server {
        Some(server) => {
            ensure!(server.is_file(), "--server: {} is no file", server.display());
            Setup::new(std::path::absolute(server)?, dir.clone())
        }
        None => Setup::of_this_build(dir.clone())?,
    };
    let nodes = if args.one_node { 1 } else { setup.nodes };
    let setup = Setup { nodes, keys: args.settings.join("\n"), ..setup };
    let mut cluster = Cluster::start(&setup).await?;
    let client = cluster.client(Retry::ExactlyOnce)?;
    data.fill(&client).await?;

    let program = Program::new(&setup, &dir, &cluster)?;
    let background = Background::start(&cluster)?;
    let mut table = Table::new(background, args.only);
    let mut steps =
        Steps { cluster: &mut cluster, client, program, data, dir: dir.clone(), replacement: None };
    steps.run_all(&mut table, args.writers).await;
    let (replacement, verdict) = (steps.replacement, table.finish());
    if let Some(load) = replacement {
        for place in 0..setup.nodes {
            if cluster.is_running(place) {
                cluster.kill(place).await?;
            }
        }
        // What the nodes have left in memory is no part of the control.
        rustix::fs::syncfs(std::fs::File::open(&dir)?)?;
        tokio::task::spawn_blocking(move || load.control(&dir)).await??;
    }
    verdict
}
