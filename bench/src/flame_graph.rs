//! Draws where the three nodes of a cluster spend CPU time while clients write: a flame graph (SVG) for
//! each number of clients, made from call stacks that Linux `perf` samples.
#![allow(clippy::print_stdout, reason = "a benchmark prints its progress")]

use std::fs::{self, File};
use std::io::{BufReader, Cursor};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench_kit::{Cluster, Location, Testbed, Traffic};
use clap::Parser;
use inferno::collapse::Collapse;
use inferno::collapse::perf::Folder;
use inferno::flamegraph::{self, Options};
use raft_server::kv::client::Retry;
use tokio::process::Command;

const WARM_UP: Duration = Duration::from_secs(2);
/// Unwinds the stacks with tables of the program, of which 16 KiB are copied for each sample.
const STACKS: &str = "dwarf,16384";
const KEYS: u64 = 100_000;
const SAMPLES_PER_SECOND: &str = "199";
/// Functions with a smaller share of the time are left out, in percent.
const SHARE_MIN: f64 = 0.3;

/// Draws where the nodes of a cluster spend CPU time.
#[derive(Parser, Debug)]
struct Args {
    /// Numbers of clients that write at the same time
    #[arg(long, value_delimiter = ',', default_values_t = [1, 256])]
    clients: Vec<usize>,
    /// Connections that the clients share
    #[arg(long, default_value_t = 16)]
    connections: usize,
    /// Time of each recording, in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Directory for the files: flame-CLIENTS.svg
    #[arg(long, default_value = ".")]
    out: PathBuf,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    fs::create_dir_all(&args.out)?;
    let testbed = Testbed::start(Location::default().setup()?).await?;
    let connections = testbed.clients(args.connections, Retry::WhenSafe);
    for &clients in &args.clients {
        let writers = Traffic::writes(&connections, clients, KEYS, 256)?;
        tokio::time::sleep(WARM_UP).await;
        let stacks = sample(&testbed.cluster, args.seconds).await?;
        writers.stop().await?;
        let file = args.out.join(format!("flame-{clients}.svg"));
        draw(&stacks, clients, &file)?;
        println!("{}", file.display());
    }
    Ok(())
}

/// Samples the call stacks of all nodes. Returns them as `perf script` prints them.
async fn sample(cluster: &Cluster, seconds: u64) -> Result<Vec<u8>> {
    let data = cluster.path("perf.data");
    let nodes: Vec<String> = cluster.running().map(|node| cluster.pid(node).to_string()).collect();
    let recorded = Command::new("perf")
        .args(["record", "--quiet", "--event", "cpu-clock", "--freq", SAMPLES_PER_SECOND])
        .args(["--call-graph", STACKS, "--pid", &nodes.join(","), "--output"])
        .arg(&data)
        .args(["--", "sleep", &seconds.to_string()])
        .stdin(Stdio::null())
        .status()
        .await
        .context("perf does not start: install linux-perf (Debian) or linux-tools (Ubuntu)")?;
    ensure!(recorded.success(), "perf record failed: {recorded}");
    let mut script = Command::new("perf");
    let stacks = script.args(["script", "--no-inline", "--input"]).arg(&data).output().await?;
    fs::remove_file(&data)?;
    ensure!(stacks.status.success(), "{}", String::from_utf8_lossy(&stacks.stderr));
    Ok(stacks.stdout)
}

fn draw(stacks: &[u8], clients: usize, file: &Path) -> Result<()> {
    let mut folded = Vec::new();
    Folder::default().collapse(BufReader::new(stacks), &mut folded)?;
    let mut options = Options::default();
    options.title =
        format!("CPU time of three nodes; clients that write 256-byte values: {clients}");
    options.min_width = SHARE_MIN;
    let created = File::create(file).with_context(|| format!("creating {}", file.display()))?;
    flamegraph::from_reader(&mut options, Cursor::new(folded), created)?;
    Ok(())
}
