//! Measures two full members with a witness, and fails if a figure is above its limit.
//!
//! `witnesses [--mib MIB]`: three processes on this machine; the store holds 2 GiB by default.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::report::Report;
use bench_kit::statistics::median;
use bench_kit::{
    Cluster, Figures, Footprint, Location, Setup, Testbed, Traffic, Usage, put, repeat, row,
};
use bytes::Bytes;
use clap::Parser;
use raft_server::kv::client::Retry;
use raft_server::loopback_proxy::{LinkConditions, LoopbackProxies};
use rustix::process::Signal;
use tokio::time::sleep;

const WITNESS: u64 = 3;
const WITNESSES: &str = "witnesses = [3]\n";
const MIB: f64 = (1 << 20) as f64;
/// The size of the values that fill the store.
const VALUE_BYTES: usize = 16 << 10;
/// What a lagging survivor lacks.
const LAG_MIB: usize = 4;
/// The delay of each datagram from and to a distant witness.
const DELAY: Duration = Duration::from_millis(50);
/// Lets the cluster settle before a measurement.
const PAUSE: Duration = Duration::from_secs(1);

/// Measures a witness beside full members.
#[derive(Parser, Debug)]
struct Args {
    /// Size of the store, in MiB
    #[arg(long, default_value_t = 2048)]
    mib: usize,
    /// The log that is kept for a full member, in MiB
    #[arg(long, default_value_t = 256)]
    budget_mib: usize,
    /// Failovers of each kind
    #[arg(long, default_value_t = 9)]
    kills: usize,
    /// Measured time of each load, in seconds
    #[arg(long, default_value_t = 12)]
    seconds: u64,
    #[command(flatten)]
    location: Location,
}

#[derive(Default)]
struct Verdicts {
    report: Report,
    missed: Vec<String>,
}

/// Delays the links of the witness while it is set.
#[derive(Debug, Default)]
struct Distance(AtomicBool);

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (args, mut verdicts) = (Args::parse(), Verdicts::default());
    let of_three = failovers(&mut Testbed::start(args.setup("three")?).await?, args.kills).await?;
    verdicts.report.table(format!("A witness beside a store of {} MiB", args.mib));
    distance(&args, &mut verdicts).await?;

    let mut testbed = Testbed::start(Setup { nodes: 2, spares: 1, ..args.setup("large")? }).await?;
    fill(&testbed, "fill", args.mib).await?;
    verdicts.at_most("seconds to start and join", join(&mut testbed.cluster)?, None, 5.0);
    resources(&testbed, &args, &mut verdicts).await?;
    let with_witness = failovers(&mut testbed, args.kills).await?;
    for (place, name) in ["failover, median ms", "failover with a lagging survivor, median ms"]
        .into_iter()
        .enumerate()
    {
        verdicts.times(name, with_witness[place], of_three[place], 2.0);
    }
    beyond_budget(&mut testbed, &args, &mut verdicts).await?;
    let peak = Footprint::of(testbed.cluster.pid(WITNESS))?.peak_bytes as f64 / MIB;
    verdicts.at_most("peak memory after all faults, MiB", peak, None, 64.0);
    verdicts.report.write("witnesses", None)?;
    ensure!(verdicts.missed.is_empty(), "above the limit: {}", verdicts.missed.join("; "));
    Ok(())
}

/// Returns the seconds from the start of the process until it votes.
fn join(cluster: &mut Cluster) -> anyhow::Result<f64> {
    fs::write(cluster.config(WITNESS), WITNESSES.to_owned() + &cluster.config_text(WITNESS))?;
    let (begun, ports) = (Instant::now(), cluster.ports(WITNESS));
    cluster.start_with(WITNESS, false);
    let member = format!("{WITNESS}={}/{}", ports.peer, ports.client);
    let added = Command::new(&cluster.setup().server)
        .args(["members", "add", &member, "--witness", "--wait", "60"])
        .env("RAFT_CLIENT", cluster.path("client.toml"))
        .output()?;
    ensure!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    Ok(begun.elapsed().as_secs_f64())
}

/// Compares the witness with the full follower, under small and then large writes.
async fn resources(testbed: &Testbed, args: &Args, verdicts: &mut Verdicts) -> anyhow::Result<()> {
    let nodes = [WITNESS, other_full(testbed).await?];
    let [witness, follower] = nodes.map(|node| testbed.cluster.pid(node));
    let cpu =
        || anyhow::Ok([Usage::of(witness)?, Usage::of(follower)?].map(|it| it.cpu.as_secs_f64()));
    let writers = Traffic::writes(&testbed.clients(4, Retry::ExactlyOnce), 64, 100_000, 256)?;
    // The follower may still compact what has filled its store.
    sleep(Duration::from_secs(args.seconds)).await;
    let before = cpu()?;
    sleep(Duration::from_secs(args.seconds)).await;
    writers.stop().await?;
    let between = cpu()?;
    fill(testbed, "fill", args.mib / 8).await?;
    for (size, from, to) in [("256 B", before, between), ("16 KiB", between, cpu()?)] {
        verdicts.times(
            &format!("CPU seconds, writes of {size}"),
            to[0] - from[0],
            to[1] - from[1],
            0.5,
        );
    }
    let [small, full] = nodes.map(|node| disk_mib(testbed, node));
    verdicts.times("disk, MiB", small?, full?, 0.1);
    let [small, full] =
        [Footprint::of(witness)?, Footprint::of(follower)?].map(|it| it.peak_bytes as f64 / MIB);
    verdicts.at_most("peak memory, MiB", small, Some(full), 64.0);
    Ok(())
}

/// The median milliseconds from SIGKILL of the leader to the next acknowledged write, without and with a lagging survivor.
async fn failovers(testbed: &mut Testbed, kills: usize) -> anyhow::Result<[f64; 2]> {
    let mut pauses = [Vec::new(), Vec::new()];
    for round in 0..2 * kills {
        sleep(PAUSE).await;
        let (leader, survivor) = (testbed.leader().await?, other_full(testbed).await?);
        let (lags, key) = (round % 2 == 1, format!("round-{round}"));
        if lags {
            testbed.cluster.signal(survivor, Signal::STOP);
            fill(testbed, "lag", LAG_MIB).await?;
        }
        put(&testbed.client, key.clone(), "kept".into()).await?;
        let begun = Instant::now();
        testbed.end(leader, Signal::KILL).await?;
        testbed.cluster.signal(survivor, Signal::CONT);
        put(&testbed.client, "after".to_owned(), "".into()).await.context("after a failover")?;
        pauses[usize::from(lags)].push(begun.elapsed().as_secs_f64() * 1e3);
        ensure!(
            testbed.client.get(key.into()).await?.value.is_some(),
            "a failover has lost a write"
        );
        testbed.restart(leader).await?;
    }
    Ok(pauses.map(median))
}

/// Compares writes with a near and a distant witness, in alternating turns.
async fn distance(args: &Args, verdicts: &mut Verdicts) -> anyhow::Result<()> {
    let setup =
        Setup { settings: WITNESSES.to_owned(), is_proxied: true, ..args.setup("distant")? };
    let (mut cluster, distance) = (Cluster::new(setup)?, Arc::new(Distance::default()));
    let _proxies = LoopbackProxies::start_with(&cluster.routes(), distance.clone()).await?;
    cluster.ids().for_each(|node| cluster.start(node));
    let testbed = Testbed::of(cluster).await?;
    let writers = Traffic::writes(std::slice::from_ref(&testbed.client), 4, 1_000, 256)?;
    let mut turns = [Vec::new(), Vec::new()];
    for is_far in [false, true].repeat(5) {
        distance.0.store(is_far, Ordering::Relaxed);
        sleep(PAUSE).await;
        turns[usize::from(is_far)]
            .push(writers.measure(Duration::from_secs(args.seconds) / 5).await);
    }
    let [near, far] = turns.each_ref().map(Figures::medians);
    verdicts.times("write with the witness at 50 ms, p50 ms", far.p50_ms, near.p50_ms, 1.25);
    verdicts.at_most(
        "write with the witness at 50 ms, p99 ms",
        far.p99_ms,
        Some(near.p99_ms),
        50.0,
    );
    writers.stop().await
}

/// Writes until the leader has the only full copy, takes that away, and brings it back.
async fn beyond_budget(
    testbed: &mut Testbed,
    args: &Args,
    verdicts: &mut Verdicts,
) -> anyhow::Result<()> {
    let (leader, behind) = (testbed.leader().await?, other_full(testbed).await?);
    testbed.end(behind, Signal::KILL).await?;
    fill(testbed, "fill", 2 * args.budget_mib).await?;
    put(&testbed.client, "last".to_owned(), "kept".into()).await?;
    sleep(PAUSE).await;
    let problem = testbed.status(leader).await?.problem.unwrap_or_default();
    ensure!(problem.contains("one full copy"), "the leader reports `{problem}`");
    let limit = (args.budget_mib + 64) as f64;
    verdicts.at_most("disk beyond the budget, MiB", disk_mib(testbed, WITNESS)?, None, limit);

    testbed.end(leader, Signal::KILL).await?;
    testbed.cluster.start(behind);
    let client =
        testbed.cluster.client_with(testbed.cluster.endpoints(), Retry::WhenSafe, 10 * PAUSE);
    let (read, write) =
        tokio::join!(client.get("last".into()), put(&client, "no".to_owned(), "".into()));
    testbed.status(behind).await.context("the outdated member does not run")?;
    let served = u8::from(read.is_ok()) + u8::from(write.is_ok());
    verdicts.at_most("requests served without the last copy", served.into(), None, 0.0);
    testbed.cluster.start(leader);
    ensure!(testbed.client.get("last".into()).await?.value.is_some(), "the last write is lost");
    Ok(())
}

/// Writes values that cannot be compressed.
async fn fill(testbed: &Testbed, prefix: &str, mib: usize) -> anyhow::Result<()> {
    let mut random = vec![0; 256 * VALUE_BYTES];
    fastrand::Rng::with_seed(1).fill(&mut random);
    let (random, clients) = (Bytes::from(random), std::slice::from_ref(&testbed.client));
    repeat(clients, 32, (mib << 20) / VALUE_BYTES, async |client, number| {
        let value = random.slice(number % 256 * VALUE_BYTES..).slice(..VALUE_BYTES);
        put(client, format!("{prefix}-{number:08}"), value).await
    })
    .await
}

async fn other_full(testbed: &Testbed) -> anyhow::Result<u64> {
    Ok(if testbed.leader().await? == 1 { 2 } else { 1 })
}

/// The blocks of the whole data directory, including those that files have reserved.
fn disk_mib(testbed: &Testbed, node: u64) -> anyhow::Result<f64> {
    let printed =
        Command::new("du").arg("-sk").arg(testbed.cluster.data_dir(node)).output()?.stdout;
    let printed = String::from_utf8(printed)?;
    Ok(printed.split_whitespace().next().context("du has failed")?.parse::<f64>()? / 1024.0)
}

impl Args {
    fn setup(&self, name: &str) -> anyhow::Result<Setup> {
        let (budget, kept) = (self.budget_mib, self.budget_mib / 4);
        let settings = format!(
            "compaction_follower_bytes = '{budget}MiB'\ncompaction_kept_bytes = '{kept}MiB'\n"
        );
        let directory = self.location.dir.as_ref().map(|it| it.join(name));
        Ok(Setup { settings, directory, ..self.location.setup()? })
    }
}

impl Verdicts {
    fn times(&mut self, name: &str, figure: f64, beside: f64, factor_max: f64) {
        self.at_most(name, figure, Some(beside), beside * factor_max);
    }

    fn at_most(&mut self, name: &str, figure: f64, beside: Option<f64>, limit: f64) {
        let is_met = figure <= limit;
        self.report.row(row![
            "figure" => name, "measured" => figure, "compared with" => beside, "limit" => limit, "met" => is_met,
        ]);
        self.missed.extend((!is_met).then(|| name.to_owned()));
    }
}

impl LinkConditions for Distance {
    fn deliveries(&self, from: usize, to: usize, _bytes: usize) -> Vec<Duration> {
        let is_far = self.0.load(Ordering::Relaxed) && from.max(to) as u64 + 1 == WITNESS;
        vec![if is_far { DELAY } else { Duration::ZERO }]
    }
}
