//! The tables.

use bench_kit::report::Report;
use bench_kit::statistics::spread;
use bench_kit::{Figures, row};

use crate::case::Work;
use crate::figures::{Measured, Row, Rows};

type Cells = bench_kit::report::Row;

/// Prints the medians of both sides.
pub(crate) fn beside_etcd(report: &mut Report, title: &str, Rows(rows): &Rows) {
    let mut table = |name: &str, has: fn(Work) -> bool, cells: fn(&Row) -> Vec<Cells>| {
        report.table(format!("{title}: {name}"));
        for row in rows.iter().filter(|row| has(row.case.work)) {
            let label = row!["work" => row.case.name(), "clients" => row.case.clients];
            report.row([label, cells(row).concat()].concat());
        }
    };
    let is_busy = |work| work != Work::Idle;
    table("throughput and latency", is_busy, |row| {
        vec![
            both(row, "requests/s", |it| it.per_second),
            row!["ratio" => row.case.work.has_rate().then(|| row.times_the_rate())],
            both(row, "p50 ms", |it| it.p50_ms),
            both(row, "p99 ms", |it| it.p99_ms),
        ]
    });
    table("cost of a request", is_busy, |row| {
        vec![
            both(row, "CPU us", |it| it.cpu_us),
            both(row, "context switches", |it| it.switches),
            both(row, "syncs", |it| it.syncs),
            both(row, "written bytes", |it| it.written_bytes),
            both(row, "memory MiB", |it| it.memory_mib),
        ]
    });
    let is_large = |work: Work| work.shape().value_bytes >= 16 << 10;
    table("large values", is_large, |row| {
        vec![
            both(row, "write amplification", |it| {
                it.written_bytes / row.case.work.shape().value_bytes as f64
            }),
            both(row, "p99 ms of small writes", |it| it.beside_p99_ms.unwrap_or(f64::NAN)),
        ]
    });
    let is_small_store = |work| work == Work::SmallStore;
    table("memory of a small store", is_small_store, |row| {
        vec![
            both(row, "memory MiB", |it| it.memory_mib),
            both(row, "idle memory MiB", |it| it.idle_memory_mib.unwrap_or(f64::NAN)),
        ]
    });
    let is_idle = |work| work == Work::Idle;
    table("idle", is_idle, |row| {
        vec![
            both(row, "wake-ups/s", |it| it.switches),
            both(row, "% of a core", |it| it.cpu_us / 1e4),
        ]
    });
}

/// Prints each rate, p99 and amount of memory in which etcd is better.
pub(crate) fn behind_etcd(report: &mut Report, title: &str, Rows(rows): &Rows) {
    report.table(format!("{title}: behind etcd in rate, p99 or memory"));
    let mut behind: Vec<_> = rows.iter().flat_map(worse_figures).collect();
    if behind.is_empty() {
        behind.push(row!["work" => "none"]);
    }
    behind.into_iter().for_each(|cells| report.row(cells));
}

fn worse_figures(Row { case, ours, etcd }: &Row) -> impl Iterator<Item = Cells> {
    let is_slower = case.work.has_rate() && ours.per_second < etcd.per_second;
    let rate = is_slower.then_some(("requests/s", ours.per_second, etcd.per_second));
    let idle = |figures: &Figures| figures.idle_memory_mib.unwrap_or(0.0);
    let costs = [
        ("p99 ms", ours.p99_ms, etcd.p99_ms),
        ("memory MiB", ours.memory_mib, etcd.memory_mib),
        ("idle memory MiB", idle(ours), idle(etcd)),
    ];
    let worse = rate.into_iter().chain(costs.into_iter().filter(|(_, ours, etcd)| ours > etcd));
    worse.map(|(name, ours, etcd)| {
        row![
            "work" => case.name(), "clients" => case.clients,
            "figure" => name, "raft-server" => ours, "etcd" => etcd, "ratio" => ours / etcd,
        ]
    })
}

/// Prints the ratios to the baseline within each turn.
pub(crate) fn beside_baseline(report: &mut Report, ours: &Measured, baseline: &Measured) {
    for (case, turns) in ours {
        let Some(others) = baseline.get(case) else { continue };
        let ratios = |field: fn(&Figures) -> f64| {
            let ratio = |(turn, own)| Some(field(own) / field(others.get(turn)?));
            let all: Vec<f64> =
                turns.iter().filter_map(ratio).filter(|it| it.is_finite()).collect();
            (!all.is_empty()).then(|| spread(&all))
        };
        report.row(row![
            "work" => case.name(),
            "clients" => case.clients,
            "requests/s" => ratios(|it| it.per_second),
            "CPU time" => ratios(|it| it.cpu_us),
            "context switches" => ratios(|it| it.switches),
            "written bytes" => ratios(|it| it.written_bytes),
        ]);
    }
}

/// The cells of a figure of both sides.
fn both(row: &Row, name: &str, field: impl Fn(&Figures) -> f64) -> Cells {
    row![name => field(&row.ours), format!("etcd {name}") => field(&row.etcd)]
}
