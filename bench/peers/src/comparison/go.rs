//! Measures with the load generator on etcd's Go client, `scripts/etcd/go/load`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use bench_kit::{Figures, Meter, PATIENCE, Process};
use peers_bench::cluster::Cluster;

use crate::case::{Case, Shape, Work};

pub(crate) fn run(program: &Path, case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let Shape { go_work, keys, value_bytes, warm_up, .. } = case.work.shape();
    let nodes =
        if case.work == Work::FollowerEvent { &cluster.members() } else { &cluster.targets };
    let urls: Vec<_> = nodes.iter().map(|&node| cluster.load_url(node)).collect();
    let time = |time: Duration| format!("{}us", time.as_micros());
    let mut command = Command::new(program);
    command
        .args(["-endpoint", &urls.join(","), "-work", go_work, "-keys", &keys.to_string()])
        .args(["-clients", &case.clients.to_string()])
        .args(["-connections", &case.connections().to_string()])
        .args(["-value-bytes", &value_bytes.to_string()])
        .args(["-warm-up", &time(warm_up), "-measured", &time(case.measured)])
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    for (flag, file) in ["-cacert", "-cert", "-key"].iter().zip(cluster.tls.iter().flatten()) {
        command.arg(flag).arg(file);
    }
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
