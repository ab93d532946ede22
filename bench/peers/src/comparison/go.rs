//! Measures with the load generator on etcd's Go client, `scripts/etcd/go/load`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use peers_bench::cluster::Cluster;
use serde_json::Value;

use crate::figures::Figures;
use crate::plan::{Case, KEYS, Work};

pub(crate) fn run(program: &Path, case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let work = match case.work {
        Work::Reads => "get",
        Work::OwnStreams => "watch",
        Work::SharedStreams => "shared-watch",
        Work::Kubernetes => "kubernetes",
        _ => "put",
    };
    let keys = if case.work.creates_keys() { 0 } else { KEYS };
    let time = |time: Duration| format!("{}us", time.as_micros());
    let mut generator = Command::new(program)
        .args(["-endpoint", cluster.leader().url(), "-work", work, "-keys", &keys.to_string()])
        .args(["-clients", &case.clients.to_string()])
        .args(["-connections", &case.connections().to_string()])
        .args(["-value-bytes", &case.work.value_bytes().to_string()])
        .args(["-warm-up", &time(case.work.warm_up()), "-measured", &time(case.measured)])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", program.display()))?;
    let output = generator.stdout.take().expect("its output is a pipe");
    let figures = follow(BufReader::new(output), cluster);
    let status = generator.wait()?;
    ensure!(status.success(), "the load generator failed: {status}");
    figures
}

/// The generator prints a line before and after the measured time, and then its figures.
fn follow(output: impl BufRead, cluster: &Cluster) -> anyhow::Result<Figures> {
    let mut lines = output.lines();
    let mut line = || anyhow::Ok(lines.next().context("the load generator has ended")??);
    line()?;
    let meter = cluster.meter()?;
    line()?;
    let used = meter.used()?;
    let result: Value = serde_json::from_str(&line()?)?;
    let number = |name: &str| result[name].as_f64().with_context(|| format!("no {name}"));
    let figures = Figures {
        per_second: number("per_second")?,
        p50_ms: number("p50_ms")?,
        p99_ms: number("p99_ms")?,
        ..Figures::default()
    };
    Ok(figures.using(used, number("requests")?))
}
