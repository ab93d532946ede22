//! Measures `raft-server` and etcd side by side on this machine, in alternating turns, and prints the
//! medians and their ratios. Three nodes each, and clients in a closed loop that are spread over the members;
//! both sync each batch.
//!
//! The etcd port of `raft-server` is measured with the same flags and the same two clients as etcd. The native
//! protocol is measured as by `load`, over QUIC with mutual TLS.

mod case;
mod fan_out;
mod figures;
mod go;
mod plan;
mod plot;
mod quic;
mod report;
mod requests;

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, ensure};
use bench_kit::report::Report;
use bench_kit::statistics::order;
use bench_kit::{Figures, Meter, Setup};
use clap::Parser;
use peers_bench::cluster::Cluster;
use serde_json::json;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use case::{Case, Work};
use figures::{Measured, Rows};
use plan::{Args, Program, Subject, System};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (args, etcd) = (Args::parse(), etcd_version()?);
    if args.go_load.is_none() {
        eprintln!("without --go-load the system `go` is left out");
    }
    let mut measured = BTreeMap::<Subject, Measured>::new();
    let (subjects, mut failures) = (args.subjects(), Vec::new());
    for turn in 0..args.turns.get() {
        eprintln!("turn {} of {}", turn + 1, args.turns);
        for group in args.groups() {
            for subject in order(subjects.len(), turn).into_iter().map(|place| subjects[place]) {
                let mut cases = group.clone();
                cases.retain(|case| args.measures(subject, *case));
                let Some(first) = cases.first() else { continue };
                match LocalSet::new().run_until(measure(&args, subject, &cases)).await {
                    Ok(figures) => {
                        for (case, figures) in cases.iter().zip(figures) {
                            let turns = measured.entry(subject).or_default().entry(*case);
                            turns.or_default().insert(turn, figures);
                        }
                    }
                    Err(error) => {
                        let (title, work) = (subject.title(), first.name());
                        failures.push(format!("turn {}, {title}, {work}: {error:#}", turn + 1));
                        eprintln!("{}", failures[failures.len() - 1]);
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

/// Returns the figures of each case. All run on one new cluster.
async fn measure(args: &Args, subject: Subject, cases: &[Case]) -> anyhow::Result<Vec<Figures>> {
    let environment = cases[0].environment();
    let choose_log = |node: &mut Command| {
        node.envs(
            (subject.system == System::GoRocksdb).then_some(("RAFT_SERVER_LOG_STORE", "rocksdb")),
        );
    };
    let mut cluster = match (args.setup(subject.program)?, subject.system.log_store()) {
        (Some(setup), Some(store)) => return quic::measure(setup, store, cases).await,
        (Some(setup), None) if args.serve => Cluster::of_raft_server(setup, choose_log).await?,
        (Some(setup), None) => {
            Cluster::with_etcd_flags(setup, environment, |node| choose_log(node.arg("etcd")))
                .await?
        }
        (None, _) => {
            Cluster::with_etcd_flags(Setup::new("etcd".into()), environment, |_| ()).await?
        }
    };
    if !args.at_leader {
        cluster.spread();
    }
    let go_load = args.go_load.as_deref().filter(|_| subject.system.is_go());
    let mut all = Vec::new();
    for &case in cases {
        let figures = match (case.work, go_load) {
            (Work::Idle, _) => idle(case, &cluster).await,
            (_, Some(program)) => go::run(program, case, &cluster),
            (Work::OwnStreams | Work::SharedStreams, None) => fan_out::run(case, &cluster).await,
            (_, None) => requests::run(case, &cluster).await,
        };
        let mut figures =
            figures.with_context(|| format!("{}, {} clients", case.name(), case.clients))?;
        if case.work == Work::SmallStore {
            sleep(args.idle_seconds).await;
            let larger =
                |most: u64, node| cluster.footprint(node).map(|it| most.max(it.resident_bytes));
            figures.idle_memory_mib =
                Some((cluster.processes.ids().try_fold(0, larger)? >> 20) as f64);
        }
        all.push(figures);
    }
    Ok(all)
}

/// A second counts as a request.
async fn idle(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    sleep(case.work.shape().warm_up).await;
    let (meter, begun) = (Meter::start(&cluster.processes)?, Instant::now());
    sleep(case.measured).await;
    let (used, requests) = (meter.used()?, begun.elapsed().as_secs_f64());
    Figures { requests, per_second: 1.0, ..Figures::default() }.using(used)
}

/// Prints the tables, and writes the JSON and the plot.
fn show(args: &Args, measured: &BTreeMap<Subject, Measured>, etcd: &str) -> anyhow::Result<()> {
    let (mut report, mut compared) = (Report::default(), Vec::new());
    for (&subject, ours) in measured.iter().filter(|(it, _)| it.program != Program::Etcd) {
        let Some(theirs) = measured.get(&subject.of_etcd()) else { continue };
        let (rows, title) = (Rows::of(ours, theirs), format!("{}, beside {etcd}", subject.title()));
        for row in &rows.0 {
            report.detail(json!({
                "system": format!("{:?}", subject.system), "program": format!("{:?}", subject.program),
                "work": row.case.name(), "clients": row.case.clients,
                "condition": format!("{:?}", row.case.condition), "figures": row.ours, "etcd": row.etcd,
            }));
        }
        if subject.program == Program::Current {
            report::beside_etcd(
                &mut report,
                &format!("{title}, medians of {} turns", args.turns),
                &rows,
            );
            compared.push((title, rows));
        } else if let Some(current) =
            measured.get(&Subject { program: Program::Current, ..subject })
        {
            report.table(format!(
                "Ratios to {} in each turn: median (least to most)",
                subject.title()
            ));
            report::beside_baseline(&mut report, current, ours);
        }
    }
    for (title, rows) in &compared {
        report::behind_etcd(&mut report, title, rows);
    }
    report.write("peers", Some(args.json.clone()))?;
    compared
        .first()
        .map_or(Ok(()), |(title, rows)| plot::draw(&args.json.with_extension("svg"), title, rows))
}

fn etcd_version() -> anyhow::Result<String> {
    let output = Command::new("etcd").arg("--version").output().context("cannot run etcd")?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or("etcd").replace(" Version:", ""))
}
