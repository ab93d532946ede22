//! The tables.

use bench_kit::report::Report;
use bench_kit::statistics::spread;
use bench_kit::{Figures, row};

use crate::figures::{Measured, Row, Rows};
use crate::plan::Work;

type Cells = bench_kit::report::Row;

/// Prints the medians of both sides.
pub(crate) fn beside_etcd(report: &mut Report, title: &str, Rows(rows): &Rows) {
    let mut table = |name: &str, has: fn(Work) -> bool, cells: fn(&Row) -> Vec<Cells>| {
        report.table(format!("{title}: {name}"));
        for row in rows.iter().filter(|row| has(row.case.work)) {
            let label = row!["work" => row.case.work.name(), "clients" => row.case.clients];
            report.row([label, cells(row).concat()].concat());
        }
    };
    let is_busy = |work| work != Work::Idle;
    table("throughput and latency", is_busy, |row| {
        vec![
            both(row, "requests/s", |it| it.per_second),
            row!["ratio" => row.times_the_rate()],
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
    let is_large = |work| matches!(work, Work::MediumValues | Work::LargeValues);
    table("large values", is_large, |row| {
        vec![
            both(row, "write amplification", |it| {
                it.written_bytes / row.case.work.value_bytes() as f64
            }),
            both(row, "p99 ms of small writes", |it| it.beside_p99_ms.unwrap_or(f64::NAN)),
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
            "work" => case.work.name(),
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
