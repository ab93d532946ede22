//! The report of a run as JSON.

use raft_server_client::load::{Latencies, milliseconds};
use serde_json::{Map, Value, json};

use super::plan::LoadSize;
use super::report::{PERCENTILES, Report};
use super::verdict::{Criterion, Figure, word};

pub(super) fn report(report: &Report) -> Value {
    let Report { plan, measured, history, .. } = report;
    let verdict = report.verdict();
    json!({
        "verdict": verdict.map(|verdict| word(verdict.passes())),
        "criteria": verdict.map(|verdict| Map::from_iter(verdict.0.iter().map(criterion))),
        "hints": report.hints(),
        "complete": report.is_complete,
        "load": {
            "size": plan.check.map(LoadSize::name),
            "rate": plan.rate.per_second(),
            "duration_s": plan.duration.as_secs_f64(),
            "clients": plan.clients,
            "connections": plan.connections,
            "value_bytes": plan.value_bytes,
            "keys": plan.keys,
            "reads_percent": plan.reads_percent,
            "prefix": report.prefix,
        },
        "elapsed_s": measured.elapsed.as_secs_f64(),
        "succeeded": measured.succeeded,
        "errors": measured.errors,
        "unsent": measured.unsent,
        "per_second": measured.throughput(),
        "elections": report.observed.elections(),
        "writes": latencies(&measured.writes),
        "reads": latencies(&measured.reads),
        "history": {
            "versions": history.versions,
            "bytes": history.bytes,
            "unknown_writes": history.unknown_writes,
            "deleted_keys": history.deleted_keys,
            "compact_revision": report.are_keys_deleted.then_some(history.revision.get()),
        },
    })
}

fn criterion(criterion: &Criterion) -> (String, Value) {
    let name = match criterion.figure {
        Figure::Throughput => "per_second",
        Figure::P99 => "p99_ms",
        Figure::Slowest => "slowest_ms",
        Figure::Errors => "errors",
    };
    let Criterion { value, limit, .. } = criterion;
    (
        name.to_owned(),
        json!({ "verdict": word(criterion.passes()), "value": value, "limit": limit }),
    )
}

fn latencies(latencies: &Latencies) -> Option<Value> {
    let slowest = milliseconds(latencies.slowest());
    let mut value = json!({ "count": latencies.count(), "slowest_ms": slowest });
    for (name, percent) in PERCENTILES {
        value[format!("{name}_ms")] = milliseconds(latencies.percentile(percent)).into();
    }
    (latencies.count() > 0).then_some(value)
}
