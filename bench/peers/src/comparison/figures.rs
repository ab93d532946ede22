//! What is measured, and the table of the medians.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use peers_bench::latencies::Latencies;
use serde_json::{Value, json};

use crate::{Subject, System};

pub(crate) const LARGE_VALUE_BYTES: usize = 1 << 20;

/// The figures of each turn.
pub(crate) type Measured = BTreeMap<Case, Vec<Figures>>;

/// One kind of load.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Case {
    pub(crate) work: Work,
    pub(crate) connections: usize,
    pub(crate) clients: usize,
}

/// What the clients do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Work {
    Writes,
    Reads,
    /// Writes of large values, beside small ones.
    LargeValues,
    /// They watch one key, each in a stream of its own.
    OwnStreams,
    /// They watch one key, in one stream for each connection.
    SharedStreams,
}

/// What was measured in one turn, or the medians of several.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Figures {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// What all nodes use for one request; 0 for watches.
    pub(crate) cpu_us: f64,
    pub(crate) written_bytes: f64,
    /// The most memory that a node has had.
    pub(crate) memory_mib: f64,
    /// That of the small writes beside large values.
    pub(crate) beside_p99_ms: f64,
}

impl Work {
    const fn name(self) -> &'static str {
        match self {
            Self::Writes => "writes",
            Self::Reads => "reads",
            Self::LargeValues => "1 MiB values",
            Self::OwnStreams => "watch, own streams",
            Self::SharedStreams => "watch, shared streams",
        }
    }
}

impl Figures {
    pub(crate) fn of(latencies: &Latencies, time: Duration) -> anyhow::Result<Self> {
        ensure!(latencies.count() > 0, "nothing has completed in {time:?}: raise --seconds");
        Ok(Self {
            per_second: latencies.count() as f64 / time.as_secs_f64(),
            p50_ms: latencies.quantile_ms(0.5),
            p99_ms: latencies.quantile_ms(0.99),
            ..Self::default()
        })
    }
}

/// Prints the medians and their ratios, and returns them as JSON.
pub(crate) fn report(
    subject: Subject,
    ours: &Measured,
    theirs: &Measured,
) -> anyhow::Result<Vec<Value>> {
    let Subject { system, is_baseline } = subject;
    println!("{} / etcd, medians", subject.title());
    println!(
        "{:21} {:>7} {:>11} {:>16} {:>6} {:>17} {:>6} {:>17} {:>6} {:>17}",
        "",
        "clients",
        "connections",
        "a second",
        "times",
        "p50 ms",
        "share",
        "p99 ms",
        "share",
        "CPU us"
    );
    let mut cases = Vec::new();
    for (case, measured) in ours {
        let Case { work, connections, clients } = case;
        let (own, other) = (medians(measured), medians(theirs.get(case).context("one side only")?));
        let times = own.per_second / other.per_second;
        let (p50_share, p99_share) = (own.p50_ms / other.p50_ms, own.p99_ms / other.p99_ms);
        let kind = work.name();
        println!(
            "{kind:21} {clients:7} {connections:11} {:7.0} / {:6.0} {times:6.2} \
             {:7.2} / {:7.2} {p50_share:6.2} {:7.2} / {:7.2} {p99_share:6.2} {:7.1} / {:7.1}",
            own.per_second,
            other.per_second,
            own.p50_ms,
            other.p50_ms,
            own.p99_ms,
            other.p99_ms,
            own.cpu_us,
            other.cpu_us,
        );
        if *work == Work::LargeValues {
            let each = |figures: Figures| figures.written_bytes / LARGE_VALUE_BYTES as f64;
            println!(
                "  bytes written for each one {:.2} / {:.2}; small writes beside them, p99 {:.0} / {:.0} ms; \
                 memory {:.0} / {:.0} MiB",
                each(own),
                each(other),
                own.beside_p99_ms,
                other.beside_p99_ms,
                own.memory_mib,
                other.memory_mib,
            );
        }
        cases.push(json!({
            "protocol": if system == System::Grpc { "grpc" } else { "quic" },
            "log_store": system.log_store(), "kind": kind, "clients": clients, "connections": connections,
            "raft_server_per_second": own.per_second, "etcd_per_second": other.per_second,
            "throughput_ratio": times,
            "raft_server_p50_ms": own.p50_ms, "etcd_p50_ms": other.p50_ms, "p50_ratio": p50_share,
            "raft_server_p99_ms": own.p99_ms, "etcd_p99_ms": other.p99_ms, "p99_ratio": p99_share,
            "is_baseline": is_baseline,
            "raft_server_cpu_us": own.cpu_us, "etcd_cpu_us": other.cpu_us,
            "raft_server_written_bytes": own.written_bytes, "etcd_written_bytes": other.written_bytes,
        }));
    }
    Ok(cases)
}

/// Prints the ratios to the baseline within each turn. Their range shows how much of a difference is noise.
pub(crate) fn report_change(subject: Subject, ours: &Measured, baseline: &Measured) {
    println!("{} / the baseline, ratios of the turns: median (least to most)", subject.title());
    println!("{:21} {:>7} {:>20} {:>20}", "", "clients", "a second", "CPU");
    for (case, turns) in ours {
        let Some(others) = baseline.get(case) else { continue };
        let ratios = |field: fn(&Figures) -> f64| {
            let all = turns.iter().zip(others).map(|(own, other)| field(own) / field(other));
            let mut all: Vec<f64> = all.filter(|ratio| ratio.is_finite()).collect();
            all.sort_by(f64::total_cmp);
            let (Some(least), Some(most)) = (all.first(), all.last()) else { return String::new() };
            format!("{:.2} ({least:.2} to {most:.2})", all[all.len() / 2])
        };
        let (rate, cpu) = (ratios(|it| it.per_second), ratios(|it| it.cpu_us));
        println!("{:21} {:7} {rate:>20} {cpu:>20}", case.work.name(), case.clients);
    }
}

fn medians(measured: &[Figures]) -> Figures {
    let median = |field: fn(&Figures) -> f64| {
        let mut values: Vec<f64> = measured.iter().map(field).collect();
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied().unwrap_or_default()
    };
    Figures {
        per_second: median(|figures| figures.per_second),
        p50_ms: median(|figures| figures.p50_ms),
        p99_ms: median(|figures| figures.p99_ms),
        cpu_us: median(|figures| figures.cpu_us),
        written_bytes: median(|figures| figures.written_bytes),
        memory_mib: median(|figures| figures.memory_mib),
        beside_p99_ms: median(|figures| figures.beside_p99_ms),
    }
}
