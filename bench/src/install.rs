//! Installs a snapshot on a follower while clients write, over a connection that is cut three times,
//! and compares throughput and latency with the same load before and after.
//!
//! `install-bench [--mib MIB]`: three processes on this machine; the store holds 1 GiB by default.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bench_kit::report::Report;
use bench_kit::{Cluster, Figures, Location, Setup, Testbed, Traffic, put, repeat, row};
use clap::Parser;
use raft_server::kv::client::Retry;
use raft_server::loopback_proxy::LoopbackProxies;
use rustix::process::Signal;
use tokio::time::sleep;

/// The size of the values that fill the store.
const FILL_VALUE_BYTES: usize = 16 << 10;
/// Writes in flight while the store is filled.
const FILLERS: usize = 32;
/// A follower that lacks more than this needs a snapshot.
const FOLLOWER_BYTES: usize = 16 << 20;
/// How often the traffic is cut, and how long: a connection does not outlast that.
const CUTS: u64 = 3;
const CUT: Duration = Duration::from_secs(4);
const WARM_UP: Duration = Duration::from_secs(3);
/// The time limit of the installation.
const INSTALL_TIME_MAX: Duration = Duration::from_secs(600);

/// Measures the installation of a snapshot under load.
#[derive(Parser, Debug)]
struct Args {
    /// Size of the store, in MiB
    #[arg(long, default_value_t = 1024)]
    mib: u64,
    /// Concurrent clients, each with one write at a time
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Measured time before and after the installation, in seconds
    #[arg(long, default_value_t = 15)]
    seconds: u64,
    /// Bytes of the snapshot that are sent in one second
    #[arg(long, default_value = "64MiB")]
    rate: String,
    #[command(flatten)]
    location: Location,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let settings = format!(
        "compaction_kept_entries = 1000\ncompaction_kept_bytes = \"1MiB\"\n\
         compaction_follower_bytes = \"{FOLLOWER_BYTES}B\"\ncompaction_snapshot_bytes = \"4GiB\"\n\
         snapshot_bytes_per_second = \"{}\"\n",
        args.rate
    );
    let mut cluster = Cluster::new(Setup { settings, is_proxied: true, ..args.location.setup()? })?;
    let proxies = LoopbackProxies::start(&cluster.routes()).await?;
    cluster.ids().for_each(|node| cluster.start(node));
    let mut testbed = Testbed::of(cluster).await?;
    let clients = testbed.clients(1, Retry::WhenSafe);
    // Not compressible.
    let value = || std::iter::repeat_with(|| fastrand::u8(..)).take(FILL_VALUE_BYTES).collect();
    let count = usize::try_from(args.mib << 20)? / FILL_VALUE_BYTES;
    repeat(&clients, FILLERS, count, async |client, number| {
        put(client, format!("fill-{number:08}"), value()).await
    })
    .await?;

    let writers = Traffic::writes(&clients, args.clients, args.clients as u64, 256)?;
    let measure = async || {
        sleep(WARM_UP).await;
        writers.measure(Duration::from_secs(args.seconds)).await
    };
    let (before, follower) = (measure().await, testbed.follower().await?);
    testbed.end(follower, Signal::KILL).await?;
    // So much that the follower needs a snapshot.
    repeat(&clients, 1, 3 * FOLLOWER_BYTES / FILL_VALUE_BYTES, async |client, number| {
        put(client, format!("behind-{}", number % 16), vec![b'b'; FILL_VALUE_BYTES].into()).await
    })
    .await?;
    let (mut report, begun) = (Report::default(), Instant::now());
    writers.begin();
    let forwarded = install(&mut testbed, &proxies, follower, args.mib << 20).await?;
    let (seconds, during) = (begun.elapsed().as_secs_f64(), writers.figures());
    let after = measure().await;
    writers.stop().await?;

    report.table("The installation");
    let ratio = |of: fn(&Figures) -> f64| of(&during) / f64::midpoint(of(&before), of(&after));
    report.row(row![
        "store MiB" => args.mib,
        "forwarded MiB" => forwarded >> 20,
        "seconds" => seconds,
        "writes/s, times the usual" => ratio(|it| it.per_second),
        "p99, times the usual" => ratio(|it| it.p99_ms),
    ]);
    report.table("The load");
    for (when, it) in [("before", &before), ("during", &during), ("after", &after)] {
        report.row(row!["when" => when, "writes/s" => it.per_second, "p50 ms" => it.p50_ms, "p99 ms" => it.p99_ms]);
    }
    report.write("install", None)
}

/// Starts the follower, cuts its traffic three times while it receives the snapshot, and waits until
/// it has caught up. Returns the bytes that its proxies have forwarded meanwhile.
async fn install(
    testbed: &mut Testbed,
    proxies: &LoopbackProxies,
    follower: u64,
    bytes: u64,
) -> anyhow::Result<u64> {
    let target = testbed.status(testbed.leader().await?).await?.commit_index;
    let place = usize::try_from(follower - 1)?;
    let before = proxies.forwarded_bytes(place);
    let forwarded = || proxies.forwarded_bytes(place) - before;
    testbed.cluster.start(follower);
    let (begun, mut cuts) = (Instant::now(), 0);
    while !testbed.status(follower).await.is_ok_and(|status| status.applied_index >= target) {
        ensure!(begun.elapsed() < INSTALL_TIME_MAX, "the follower does not catch up");
        if cuts < CUTS && forwarded() > (cuts + 1) * bytes / (CUTS + 1) {
            cuts += 1;
            proxies.cut(place, true);
            sleep(CUT).await;
            proxies.cut(place, false);
        }
        sleep(Duration::from_millis(20)).await;
    }
    ensure!(cuts == CUTS, "the snapshot was installed after {cuts} cuts of {CUTS}");
    Ok(forwarded())
}
