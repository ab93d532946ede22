//! Shows that the log and the snapshots of a cluster stay within their budget, however much is
//! written, and that the recovery after a crash does not depend on that.
//!
//! Writes to a cluster of three processes, prints the bytes on disk in intervals, kills a follower
//! and then the leader with SIGKILL, and prints how long each takes to return. Writes the figures to
//! `bench/bounded-disk.json` in the target directory.

use std::time::Instant;

use anyhow::ensure;
use bench_kit::report::Report;
use bench_kit::{Location, Testbed, repeat, row};
use bytes::Bytes;
use clap::Parser;
use raft_server::kv::client::{Error, Retry};
use raft_server::kv::state_machine::Put;
use rustix::process::Signal;

/// Parts of the run after which the bytes on disk are printed.
const SAMPLES: usize = 8;
/// Parts after which the superseded versions are compacted.
const SAMPLES_BETWEEN_COMPACTIONS: usize = 2;

/// Writes until the disk would be full without compaction.
#[derive(Parser, Debug)]
struct Args {
    /// Writes
    #[arg(long, default_value_t = 2_000_000)]
    writes: usize,
    /// Size of each value, in bytes
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Number of keys
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Concurrent clients, each with one request at a time
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Most bytes that log and snapshots of a node may take at the end, in MiB
    #[arg(long, default_value_t = 512)]
    budget: u64,
    #[command(flatten)]
    location: Location,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let (mut testbed, mut report) =
        (Testbed::start(args.location.setup()?).await?, Report::default());
    write_all(&args, &testbed, &mut report).await?;
    report.table("From the start after SIGKILL until all that was committed is applied");
    for (role, node) in
        [("follower", testbed.follower().await?), ("leader", testbed.leader().await?)]
    {
        testbed.end(node, Signal::KILL).await?;
        // The others elect a leader first, so that only the recovery of this node is measured.
        testbed.leader().await?;
        let begun = Instant::now();
        testbed.restart(node).await?;
        report.row(row!["node" => role, "seconds" => begun.elapsed().as_secs_f64()]);
    }
    report.write("bounded-disk", None)?;
    let bytes = testbed.largest(|used| used.log + used.snapshots);
    ensure!(bytes <= args.budget << 20, "a node has {bytes} bytes of log and snapshots");
    Ok(())
}

/// Writes in parts, and prints the bytes on disk after each.
async fn write_all(args: &Args, testbed: &Testbed, report: &mut Report) -> anyhow::Result<()> {
    report.table("Disk use of the largest node, and the mean bytes that a node writes for a put");
    let written =
        || anyhow::Ok(testbed.usages()?.iter().map(|it| it.written_bytes).sum::<u64>() / 3);
    let (before, begun) = (written()?, Instant::now());
    let (clients, value) =
        (testbed.clients(1, Retry::WhenSafe), Bytes::from(vec![b'v'; args.value_bytes]));
    for part in 1..=SAMPLES {
        let [first, end] = [part - 1, part].map(|parts| args.writes * parts / SAMPLES);
        repeat(&clients, args.clients, end - first, async |client, number| {
            let key = format!("key-{}", (first + number) % args.keys).into();
            match client.put(Put { key, value: value.clone(), prev_kv: false }).await {
                // An overloaded machine may change its leader; what is on disk does not depend on that.
                Ok(_)
                | Err(Error::Unknown { .. } | Error::Unavailable { .. } | Error::Busy { .. }) => {
                    Ok(())
                }
                Err(error) => Err(error.into()),
            }
        })
        .await?;
        report.row(row![
            "writes" => end,
            "seconds" => begun.elapsed().as_secs_f64(),
            "first index" => testbed.status(testbed.leader().await?).await?.first_index.get(),
            "log MiB" => testbed.largest(|used| used.log) >> 20,
            "snapshots MiB" => testbed.largest(|used| used.snapshots) >> 20,
            "store MiB" => testbed.largest(|used| used.store) >> 20,
            "written bytes" => (written()? - before) / end.max(1) as u64,
        ]);
        if part % SAMPLES_BETWEEN_COMPACTIONS == 0 {
            clients[0].compact(clients[0].get("key-0".into()).await?.revision).await?;
        }
    }
    Ok(())
}
