//! Measures how long writes pause when the leader is killed, or stopped in order.

use std::fs::{self, File};
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;
use bench_kit::report::Report;
use bench_kit::statistics::{maximum, median, percentile};
use bench_kit::{Testbed, Traffic, put, row};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

/// Clients that write meanwhile.
const WRITERS: u16 = 16;
/// The pause before each round.
const PAUSE: Duration = Duration::from_millis(500);
/// The log lines of a longer failover are printed.
const LONG: Duration = Duration::from_millis(800);

/// A log line: its milliseconds after a kill, its log, and its fields.
type Event = (f64, String, Value);

/// Kills the leader `rounds` times, and measures the time until a write that began afterwards is acknowledged.
pub(crate) async fn kills(
    testbed: &mut Testbed,
    rounds: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let log = Mutex::new(File::create(testbed.cluster.path("client.log"))?);
    let filter = "raft_server::kv::client=debug";
    tracing_subscriber::fmt().json().with_env_filter(filter).with_writer(log).init();
    let (_writers, mut pauses) = (writers(testbed)?, Vec::new());
    report.table("Failovers, in ms after SIGKILL of the leader");
    for round in 1..=rounds {
        sleep(PAUSE).await;
        let leader = testbed.leader().await?;
        let (killed, begun) = (SystemTime::now(), Instant::now());
        testbed.end(leader, Signal::KILL).await?;
        // Requested after the process has ended: only a new leader can acknowledge it.
        let written = put(&testbed.client, format!("round-{round}"), vec![b'v'; 256].into());
        written.await.context("no write after a failover")?;
        let elapsed = begun.elapsed();
        pauses.push(elapsed.as_secs_f64() * 1e3);
        show(report, round, elapsed, &events(testbed, killed, elapsed)?);
        testbed.restart(leader).await?;
    }
    summarize(report, "From SIGKILL of the leader to the next acknowledged write", &pauses);
    Ok(())
}

/// Stops the leader with SIGTERM `rounds` times, and measures the longest write until its process has ended.
pub(crate) async fn stops(
    testbed: &mut Testbed,
    rounds: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (writers, mut pauses) = (writers(testbed)?, Vec::new());
    for _ in 0..rounds {
        sleep(PAUSE).await;
        let leader = testbed.leader().await?;
        writers.begin();
        testbed.end(leader, Signal::TERM).await?;
        pauses.push(writers.figures().longest_ms);
        testbed.restart(leader).await?;
    }
    summarize(report, "The longest write during an orderly stop of the leader", &pauses);
    writers.stop().await
}

fn writers(testbed: &Testbed) -> anyhow::Result<Traffic> {
    Traffic::writes(std::slice::from_ref(&testbed.client), WRITERS.into(), WRITERS.into(), 256)
}

/// The log lines of the nodes and the client during a failover, in chronological order.
fn events(testbed: &Testbed, from: SystemTime, length: Duration) -> anyhow::Result<Vec<Event>> {
    let cluster = &testbed.cluster;
    let mut logs = vec![("client".to_owned(), fs::read_to_string(cluster.path("client.log"))?)];
    logs.extend(cluster.ids().map(|node| (format!("node {node}"), cluster.log(node))));
    let event = |source: &String, line| {
        // The last line is incomplete if its process was killed or is writing it.
        let mut line: Value = serde_json::from_str(line).ok()?;
        let at = humantime::parse_rfc3339(line["timestamp"].as_str()?).ok()?;
        let since = at.duration_since(from).ok().filter(|since| *since <= length)?;
        Some((since.as_secs_f64() * 1e3, source.clone(), line["fields"].take()))
    };
    let mut events: Vec<Event> = Vec::new();
    for (source, log) in &logs {
        events.extend(log.lines().filter_map(|line| event(source, line)));
    }
    events.sort_by(|a, b| a.0.total_cmp(&b.0));
    Ok(events)
}

fn show(report: &mut Report, round: usize, elapsed: Duration, events: &[Event]) {
    let changes = events.iter().filter(|(.., fields)| fields["message"] == "role changed");
    let roles = changes.map(|(at_ms, _, fields)| (at_ms, &fields["role"]));
    let is_loss = |it: &&Event| it.1 == "client" && it.2["message"] == "connection lost";
    report.row(row![
        "kill" => round,
        "first campaign" => roles.clone().find(|it| it.1 != "Follower").map(|it| it.0),
        "candidacies" => roles.clone().filter(|it| it.1 == "Candidate").count(),
        "elected" => roles.clone().rfind(|it| it.1 == "Leader").map(|it| it.0),
        "client loses its connection" => events.iter().find(is_loss).map(|it| it.0),
        "write acknowledged" => elapsed.as_secs_f64() * 1e3,
    ]);
    for (at_ms, source, fields) in events.iter().filter(|_| elapsed > LONG) {
        eprintln!("{at_ms:>9.1} ms  {source:<8}{fields}");
    }
    report.detail(json!({ "kill": round, "events": events }));
}

fn summarize(report: &mut Report, title: &str, pauses_ms: &[f64]) {
    let pauses = || pauses_ms.iter().copied();
    report.table(title);
    report.row(row![
        "rounds" => pauses_ms.len(),
        "median ms" => median(pauses()),
        "p99 ms" => percentile(pauses(), 99),
        "worst ms" => maximum(pauses()),
    ]);
}
