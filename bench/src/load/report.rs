//! Prints figures as they are measured, and writes them as JSON.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};

use crate::failover::Failover;
use crate::measure::{Figures, Kind};
use crate::timeline::Event;

/// All figures so far.
#[derive(Debug, Default)]
pub(crate) struct Report {
    cases: Vec<Value>,
    failover: Value,
    stops: Value,
    idle: Value,
}

impl Report {
    pub(crate) fn head(&self) {
        show(
            "CPU time, voluntary switches and bytes written to disk are those of all nodes for each operation",
        );
        show(&format!(
            "{:<8}{:>8}{:>12}{:>11}{:>11}{:>10}{:>10}{:>10}{:>10}",
            "",
            "clients",
            "a second",
            "p50 ms",
            "p99 ms",
            "CPU us",
            "switches",
            "bytes",
            "stolen %"
        ));
    }

    pub(crate) fn case(&mut self, figures: Figures) {
        let Figures { clients, operations, elapsed, p50, p99, usage, stolen_percent, .. } = figures;
        let kind = match figures.kind {
            Kind::Writes => "writes",
            Kind::Reads => "reads",
        };
        let count = u32::try_from(operations).map_or(f64::MAX, f64::from);
        let rate = count / elapsed.as_secs_f64();
        let each = |sum: f64| sum / count.max(1.0);
        let cpu_micros = each(usage.cpu.as_secs_f64() * 1e6);
        let switches = each(usage.switches as f64);
        let written_bytes = each(usage.written_bytes as f64);
        let (p50, p99) = (millis(p50), millis(p99));
        show(&format!(
            "{kind:<8}{clients:>8}{rate:>12.0}{p50:>11.2}{p99:>11.2}{cpu_micros:>10.1}\
             {switches:>10.2}{written_bytes:>10.0}{stolen_percent:>10.1}"
        ));
        let beside_p99 = figures.beside_p99.map(millis);
        if let Some(p99) = beside_p99 {
            let mib = figures.memory_bytes >> 20;
            show(&format!(
                "small writes beside them: p99 {p99:.1} ms; a node has had up to {mib} MiB"
            ));
        }
        self.cases.push(json!({
            "kind": kind,
            "clients": clients,
            "operations": operations,
            "operations_per_second": rate,
            "p50_ms": p50,
            "p99_ms": p99,
            "beside_p99_ms": beside_p99,
            "nodes_cpu_us_per_operation": cpu_micros,
            "nodes_voluntary_switches_per_operation": switches,
            "syncs_per_operation": each(usage.syncs as f64),
            "packets_per_operation": each(usage.packets as f64),
            "nodes_written_bytes_per_operation": written_bytes,
            "largest_node_memory_bytes": figures.memory_bytes,
            "stolen_percent": stolen_percent,
        }));
    }

    pub(crate) fn failovers(&mut self, rounds: Vec<Failover>) {
        for (round, failover) in rounds.iter().enumerate() {
            show_failover(round, failover);
        }
        let elapsed = rounds.iter().map(|failover| failover.elapsed).collect();
        let Some([median, p99, worst]) = quantiles(elapsed) else { return };
        let count = rounds.len();
        show(&format!(
            "leader killed to next acknowledged write, {count} times: median {median:.0} ms, \
             p99 {p99:.0} ms, worst {worst:.0} ms"
        ));
        let details: Vec<Value> = rounds.iter().map(failover_json).collect();
        self.failover = json!({
            "median_ms": median, "p99_ms": p99, "worst_ms": worst, "rounds": details,
        });
    }

    /// The longest write during each orderly stop of the leader.
    pub(crate) fn stops(&mut self, longest: Vec<Duration>) {
        let count = longest.len();
        let Some([median, p99, worst]) = quantiles(longest) else { return };
        show(&format!(
            "leader stopped in order, {count} times: the longest write took {median:.0} ms at the \
             median, {p99:.0} ms at p99, {worst:.0} ms at worst"
        ));
        self.stops =
            json!({ "count": count, "median_ms": median, "p99_ms": p99, "worst_ms": worst });
    }

    /// The leader's memory before and after `count` idle connections were opened to it.
    pub(crate) fn idle(&mut self, count: usize, before_bytes: u64, after_bytes: u64) {
        let each = after_bytes.saturating_sub(before_bytes) / (count as u64).max(1);
        show(&format!(
            "{count} idle connections: the leader's resident memory goes from {} to {} MiB, {each} \
             bytes a connection",
            before_bytes >> 20,
            after_bytes >> 20,
        ));
        self.idle = json!({
            "connections": count,
            "resident_bytes_before": before_bytes,
            "resident_bytes_after": after_bytes,
        });
    }

    /// The number of idle connections that are open at the end.
    pub(crate) fn idle_left(&mut self, count: usize) {
        show(&format!("{count} idle connections are open at the end"));
        self.idle["connections_at_end"] = json!(count);
    }

    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let value = json!({
            "cases": self.cases, "failover": self.failover, "stops": self.stops, "idle": self.idle,
        });
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        fs::write(path, format!("{value:#}\n"))
            .with_context(|| format!("cannot write {}", path.display()))?;
        show(&format!("written to {}", path.display()));
        Ok(())
    }
}

/// Median, 99th percentile and maximum, in milliseconds; `None` without values.
fn quantiles(mut values: Vec<Duration>) -> Option<[f64; 3]> {
    values.sort_unstable();
    // The smallest value that this share of all values does not exceed.
    let quantile = |percent: usize| {
        let rank = (values.len() * percent).div_ceil(100).max(1);
        values.get(rank - 1).copied().map(millis)
    };
    Some([quantile(50)?, quantile(99)?, quantile(100)?])
}

/// Prints a failover in one line, and the events of a long one.
fn show_failover(round: usize, failover: &Failover) {
    /// The events of a longer failover are printed.
    const LONG: Duration = Duration::from_millis(800);
    let at =
        |at_ms: Option<f64>| at_ms.map_or_else(|| "-".to_owned(), |at_ms| format!("{at_ms:.0}"));
    show(&format!(
        "kill {:>3}: campaign after {:>4} ms, {} terms, elected after {:>4} ms, client lost the \
         connection after {:>4} ms, write acknowledged after {:>5.0} ms",
        round + 1,
        at(failover.noticed_ms()),
        failover.campaigns(),
        at(failover.elected_ms()),
        at(failover.client_noticed_ms()),
        millis(failover.elapsed),
    ));
    if failover.elapsed > LONG {
        for event in &failover.events {
            show(&event.line());
        }
    }
}

fn failover_json(failover: &Failover) -> Value {
    let events: Vec<String> = failover.events.iter().map(Event::line).collect();
    json!({
        "ms": millis(failover.elapsed),
        "campaign_ms": failover.noticed_ms(),
        "terms": failover.campaigns(),
        "elected_ms": failover.elected_ms(),
        "client_noticed_ms": failover.client_noticed_ms(),
        "events": events,
    })
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

#[allow(clippy::print_stdout, reason = "a benchmark prints its figures")]
fn show(line: &str) {
    println!("{line}");
}
