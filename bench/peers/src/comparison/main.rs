//! Measures `raft-server` and etcd side by side on this machine, in alternating turns, and prints the
//! medians and their ratios. Three nodes each, and clients in a closed loop that are connected to the leader;
//! both sync each batch.
//!
//! The etcd port of `raft-server` is measured with the same two clients as etcd, without TLS. The native
//! protocol is measured with `load`, over QUIC with mutual TLS.

mod fan_out;
mod figures;
mod go;
mod large_values;
mod plan;
mod plot;
mod quic;
mod report;
mod requests;

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Parser;
use peers_bench::cluster::Cluster;
use serde_json::Value;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use figures::{Figures, Measured, Rows};
use plan::{Args, Case, Program, Subject, System, Work};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (args, etcd) = (Args::parse(), etcd_version()?);
    if args.go_load.is_none() {
        println!("without --go-load the system `go` is left out");
    }
    let mut measured = BTreeMap::<Subject, Measured>::new();
    let mut failures = Vec::new();
    for turn in 0..args.turns.get() {
        println!("turn {} of {}", turn + 1, args.turns);
        for group in args.groups() {
            for subject in order(args.subjects(), turn) {
                let mut cases = group.clone();
                cases.retain(|case| args.measures(subject, case.work));
                let Some(first) = cases.first() else { continue };
                match LocalSet::new().run_until(measure(&args, subject, &cases)).await {
                    Ok(figures) => {
                        for (case, figures) in cases.iter().zip(figures) {
                            let turns = measured.entry(subject).or_default().entry(*case);
                            turns.or_default().insert(turn, figures);
                        }
                    }
                    Err(error) => {
                        let (title, work) = (subject.title(), first.work.name());
                        failures.push(format!("turn {}, {title}, {work}: {error:#}", turn + 1));
                        println!("{}", failures[failures.len() - 1]);
                    }
                }
            }
        }
    }
    show(&args, &measured, &etcd)?;
    ensure!(failures.is_empty(), "the medians lack cases that failed:\n{}", failures.join("\n"));
    ensure!(!measured.is_empty(), "none of these systems has one of these works");
    Ok(())
}

/// None always goes first or follows the same one, whose writes may still occupy the disk.
fn order(mut subjects: Vec<Subject>, turn: usize) -> Vec<Subject> {
    let first = turn / 2 % subjects.len().max(1);
    subjects.rotate_left(first);
    if turn % 2 == 1 {
        subjects.reverse();
    }
    subjects
}

/// Returns the figures of each case. All run on one new cluster.
async fn measure(args: &Args, subject: Subject, cases: &[Case]) -> anyhow::Result<Vec<Figures>> {
    let cluster = match (args.server(subject.program), subject.system.log_store()) {
        (Some(server), Some(store)) => return quic::measure(&args.load, &server, store, cases),
        (Some(server), None) => Cluster::of_raft_server(Command::new(server)).await?,
        (None, _) => Cluster::of_etcd().await?,
    };
    let go_load = args.go_load.as_deref().filter(|_| subject.system == System::Go);
    let mut all = Vec::new();
    for &case in cases {
        let figures = match (case.work, go_load) {
            (Work::Idle, _) => idle(case, &cluster).await,
            (_, Some(program)) => go::run(program, case, &cluster),
            (Work::OwnStreams | Work::SharedStreams, None) => fan_out::run(case, &cluster).await,
            (Work::LargeValues, None) => large_values::run(case, &cluster).await,
            (_, None) => requests::run(case, &cluster).await,
        };
        let mut figures =
            figures.with_context(|| format!("{}, {} clients", case.work.name(), case.clients))?;
        figures.memory_mib = cluster.peak_memory_mib()? as f64;
        all.push(figures);
    }
    Ok(all)
}

/// A second counts as a request.
async fn idle(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    sleep(case.work.warm_up()).await;
    let (meter, begun) = (cluster.meter()?, Instant::now());
    sleep(case.measured).await;
    let figures = Figures { per_second: 1.0, ..Figures::default() };
    Ok(figures.using(meter.used()?, begun.elapsed().as_secs_f64()))
}

/// Prints the tables, and writes the JSON and the plot.
fn show(args: &Args, measured: &BTreeMap<Subject, Measured>, etcd: &str) -> anyhow::Result<()> {
    if let Some(directory) = args.json.parent() {
        std::fs::create_dir_all(directory)?;
    }
    let (mut json, mut plotted) = (Vec::new(), None);
    for (&subject, ours) in measured.iter().filter(|(it, _)| it.program != Program::Etcd) {
        let Some(theirs) = measured.get(&subject.of_etcd()) else { continue };
        let rows = Rows::of(ours, theirs);
        json.extend(report::as_json(subject, &rows));
        if subject.program == Program::Current {
            println!("\n{} beside {etcd}, medians of {} turns:", subject.title(), args.turns);
            report::beside_etcd(&rows);
            plotted.get_or_insert((subject, rows));
        } else if let Some(current) =
            measured.get(&Subject { program: Program::Current, ..subject })
        {
            println!("\nRatios to {} in each turn: median (least to most)", subject.title());
            report::beside_baseline(current, ours);
        }
    }
    std::fs::write(&args.json, format!("{:#}\n", Value::Array(json)))?;
    println!("\nwritten to {}", args.json.display());
    if let Some((subject, rows)) = plotted {
        let file = args.json.with_extension("svg");
        plot::draw(&file, &format!("{}, beside {etcd}", subject.title()), &rows)?;
        println!("drawn in {}", file.display());
    }
    Ok(())
}

fn etcd_version() -> anyhow::Result<String> {
    let output = Command::new("etcd").arg("--version").output().context("cannot run etcd")?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or("etcd").replace(" Version:", ""))
}
