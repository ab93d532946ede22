//! The tables, in Markdown, and the JSON.

use serde_json::{Value, json};

use crate::figures::{Figures, Measured, Row, Rows, median};
use crate::plan::{Program, Subject, System, Work};

/// Prints the medians of both sides.
pub(crate) fn beside_etcd(Rows(rows): &Rows) {
    let busy = || rows.iter().filter(|row| row.case.work != Work::Idle);
    table(
        "work | clients | per second | etcd | times etcd | p50 ms | etcd | p99 ms | etcd | CPU us | etcd | times less",
        busy().map(|row| {
            let (rate, cpu) = (both(row, |it| it.per_second), both(row, |it| it.cpu_us));
            let (p50, p99) = (both(row, |it| it.p50_ms), both(row, |it| it.p99_ms));
            let (times, less) = (row.times_the_rate(), row.times_less_cpu());
            format!("{} | {rate} | {times:.2} | {p50} | {p99} | {cpu} | {less:.2}", label(row))
        }),
    );
    table(
        "work | clients | switches | etcd | syncs | etcd | written bytes | etcd | memory MiB | etcd",
        busy().map(|row| {
            let (switches, syncs) = (both(row, |it| it.switches), both(row, |it| it.syncs));
            let (bytes, memory) = (both(row, |it| it.written_bytes), both(row, |it| it.memory_mib));
            format!("{} | {switches} | {syncs} | {bytes} | {memory}", label(row))
        }),
    );
    let is_large = |row: &&Row| matches!(row.case.work, Work::MediumValues | Work::LargeValues);
    table(
        "work | clients | times that a value is written | etcd | p99 ms of small writes beside them | etcd",
        rows.iter().filter(is_large).map(|row| {
            let times = both(row, |it| it.written_bytes / row.case.work.value_bytes() as f64);
            let beside = (row.ours.beside_p99_ms > 0.0).then(|| both(row, |it| it.beside_p99_ms));
            format!("{} | {times} | {}", label(row), beside.as_deref().unwrap_or("|"))
        }),
    );
    table(
        "work | wake-ups a second | etcd | % of a core | etcd",
        rows.iter().filter(|row| row.case.work == Work::Idle).map(|row| {
            format!("idle | {} | {}", both(row, |it| it.switches), both(row, |it| it.cpu_us / 1e4))
        }),
    );
}

/// Prints the ratios to the baseline within each turn. Their range shows how much of a difference is noise.
pub(crate) fn beside_baseline(ours: &Measured, baseline: &Measured) {
    let rows = ours.iter().filter_map(|(case, turns)| {
        let others = baseline.get(case)?;
        let ratios = |field: fn(&Figures) -> f64| {
            let ratio = |(turn, own)| Some(field(own) / field(others.get(turn)?));
            let mut all: Vec<f64> = turns.iter().filter_map(ratio).collect();
            all.retain(|ratio| ratio.is_finite());
            if all.is_empty() {
                return String::new();
            }
            let middle = median(&mut all);
            format!("{middle:.2} ({:.2} to {:.2})", all[0], all[all.len() - 1])
        };
        let (rate, cpu) = (ratios(|it| it.per_second), ratios(|it| it.cpu_us));
        let (switches, bytes) = (ratios(|it| it.switches), ratios(|it| it.written_bytes));
        let (work, clients) = (case.work.name(), grouped(case.clients as f64));
        Some(format!("{work} | {clients} | {rate} | {cpu} | {switches} | {bytes}"))
    });
    table("work | clients | per second | CPU | switches | written bytes", rows);
}

pub(crate) fn as_json(subject: Subject, Rows(rows): &Rows) -> impl Iterator<Item = Value> {
    let (protocol, client) = match subject.system {
        System::Go => ("grpc", "go"),
        System::Grpc => ("grpc", "h2"),
        System::QuicRocksdb | System::QuicFiles => ("quic", "load"),
    };
    rows.iter().map(move |row @ Row { case, ours, etcd }| {
        let mut object = json!({
            "protocol": protocol, "client": client, "log_store": subject.system.log_store(),
            "is_baseline": subject.program == Program::Baseline,
            "kind": case.work.name(), "clients": case.clients, "connections": case.connections(),
            "throughput_ratio": row.times_the_rate(),
            "p50_ratio": ours.p50_ms / etcd.p50_ms, "p99_ratio": ours.p99_ms / etcd.p99_ms,
        });
        for (side, figures) in [("raft_server", ours), ("etcd", etcd)] {
            for (name, figure) in figures.named() {
                object[format!("{side}_{name}")] = figure.into();
            }
        }
        object
    })
}

/// Prints nothing if there is no row.
fn table(head: &str, rows: impl Iterator<Item = String>) {
    for (place, row) in rows.enumerate() {
        if place == 0 {
            println!("\n| {head} |\n|{}", " --- |".repeat(head.split('|').count()));
        }
        println!("| {row} |");
    }
}

fn label(row: &Row) -> String {
    format!("{} | {}", row.case.work.name(), grouped(row.case.clients as f64))
}

/// The cells of a figure of both sides.
fn both(row: &Row, field: impl Fn(&Figures) -> f64) -> String {
    let cell = |figures| match field(figures) {
        0.0 => "0".to_owned(),
        figure @ ..1.0 => format!("{figure:.2}"),
        figure @ ..100.0 => format!("{figure:.1}"),
        figure => grouped(figure),
    };
    format!("{} | {}", cell(&row.ours), cell(&row.etcd))
}

/// Rounded, with commas between thousands.
pub(crate) fn grouped(figure: f64) -> String {
    let mut digits = format!("{figure:.0}");
    for place in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(place, ',');
    }
    digits
}
