//! Measures with the load generator on etcd's Go client, `scripts/etcd/go/load`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use bench_kit::{Figures, Meter, PATIENCE, Process};
use peers_bench::cluster::Cluster;

use crate::plan::{Case, KEYS, Work};

pub(crate) fn run(program: &Path, case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let work = match case.work {
        Work::Reads => "get",
        Work::OwnStreams => "watch",
        Work::SharedStreams => "shared-watch",
        Work::Kubernetes => "kubernetes",
        Work::Idle | Work::Writes | Work::NewKeys | Work::MediumValues | Work::LargeValues => "put",
    };
    let keys = if case.work.creates_keys() { 0 } else { KEYS };
    let time = |time: Duration| format!("{}us", time.as_micros());
    let mut command = Command::new(program);
    command
        .args([
            "-endpoint",
            &cluster.url(cluster.leader),
            "-work",
            work,
            "-keys",
            &keys.to_string(),
        ])
        .args(["-clients", &case.clients.to_string()])
        .args(["-connections", &case.connections().to_string()])
        .args(["-value-bytes", &case.work.value_bytes().to_string()])
        .args(["-warm-up", &time(case.work.warm_up()), "-measured", &time(case.measured)])
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut generator = Process::start(&mut command)?;
    let output = generator.stdout.take().expect("its output is a pipe");
    let figures = follow(BufReader::new(output), cluster)?;
    ensure!(generator.wait(PATIENCE).is_some_and(|it| it.success()), "the load generator failed");
    Ok(figures)
}

/// The generator prints a line before and after the measured time, and then its figures.
fn follow(output: impl BufRead, cluster: &Cluster) -> anyhow::Result<Figures> {
    let mut lines = output.lines();
    let mut line = || anyhow::Ok(lines.next().context("the load generator has ended")??);
    line()?;
    let meter = Meter::start(&cluster.processes)?;
    line()?;
    let used = meter.used()?;
    serde_json::from_str::<Figures>(&line()?)?.using(used)
}
