//! Writes to a cluster for a long time, and prints for each minute what it did, and how much memory and
//! disk it used. With `--oversubscribe`, other threads compete for the cores and the disk: no leader may
//! change because of that.

use std::fs::File;
use std::io::{Seek, Write as _};
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use bench_kit::report::Report;
use bench_kit::{Footprint, Location, Testbed, Traffic, row};
use clap::Parser;
use raft_server::kv::client::Retry;

const KEYS: u64 = 100_000;
/// What one write of the thread that keeps the disk busy has.
const BUSY_BYTES: usize = 4 << 20;

/// Writes to a cluster for a long time.
#[derive(Parser, Debug)]
struct Args {
    /// Duration
    #[arg(long, default_value_t = 60)]
    minutes: u64,
    /// Clients that write at the same time
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Connections that the clients share
    #[arg(long, default_value_t = 16)]
    connections: usize,
    /// Computing threads for each core; if there are any, another thread writes to the disk
    #[arg(long, default_value_t = 0)]
    oversubscribe: usize,
    #[command(flatten)]
    location: Location,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let (testbed, mut report) = (Testbed::start(args.location.setup()?).await?, Report::default());
    let cluster = &testbed.cluster;
    keep_busy(args.oversubscribe, &cluster.path(""))?;
    let connections = testbed.clients(args.connections, Retry::ExactlyOnce);
    let first_term = testbed.status(testbed.leader().await?).await?.term;
    let writers = Traffic::writes(&connections, args.clients, KEYS, 256)?;
    report
        .table(format!("Each minute, at the largest node. The term was {first_term} at the start"));
    for minute in 1..=args.minutes {
        let figures = writers.measure(Duration::from_secs(60)).await;
        let nodes =
            cluster.running().map(|node| Ok(Footprint::of(cluster.pid(node))?.resident_bytes));
        let memory = nodes.collect::<Result<Vec<_>>>()?.into_iter().max();
        let leader = testbed.status(testbed.leader().await?).await?;
        report.row(row![
            "minute" => minute,
            "writes/s" => figures.per_second,
            "p50 ms" => figures.p50_ms,
            "p99 ms" => figures.p99_ms,
            "memory MiB" => memory.map(|bytes| bytes >> 20),
            "log MiB" => testbed.largest(|used| used.log) >> 20,
            "store MiB" => testbed.largest(|used| used.store) >> 20,
            "term" => leader.term.get(),
            "leader" => leader.node.get(),
        ]);
        // Otherwise the store would keep every version of every key.
        testbed.client.compact(leader.revision.context("the store has a revision")?).await?;
    }
    report.write("endurance", None)?;
    writers.stop().await
}

/// Starts threads that compute, this many for each core, and one that writes and syncs, until the
/// program ends.
fn keep_busy(threads: usize, directory: &Path) -> Result<()> {
    if threads == 0 {
        return Ok(());
    }
    for _ in 0..threads * thread::available_parallelism()?.get() {
        thread::spawn(|| {
            loop {
                std::hint::spin_loop();
            }
        });
    }
    let mut file = File::create(directory.join("busy"))?;
    thread::spawn(move || {
        let block = vec![b'b'; BUSY_BYTES];
        while file.rewind().and_then(|()| file.write_all(&block)).is_ok() {
            // A disk that fails is the concern of the nodes.
            let _ = file.sync_data();
        }
    });
    Ok(())
}
