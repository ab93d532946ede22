//! The spans of requests, in the JSON form of OpenTelemetry's protocol (OTLP).
//!
//! The node that has served a request makes all of its spans afterwards, also those of the other members. So it can
//! trace a request because it was slow, and entries carry no context.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use raft_core::{Identity, LogIndex, NodeId};
use raft_server_service::timing::{MemberTimes, RequestReport};
use serde_json::{Value, json};

const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

/// The spans of one request.
struct Trace {
    id: u128,
    root: u64,
}

/// The body of a request to a collector: the spans of these requests at the node `own`, and those of their entries.
pub(super) fn export_request(
    own: Identity,
    reports: &[RequestReport],
    times: &[MemberTimes],
) -> Value {
    let mut entries = BTreeMap::<LogIndex, Vec<&MemberTimes>>::new();
    times.iter().for_each(|times| entries.entry(times.entry).or_default().push(times));
    let mut spans = BTreeMap::<NodeId, Vec<Value>>::new();
    for report in reports {
        let id = report.parent.map_or_else(|| fastrand::u128(1..), |parent| parent.trace);
        let trace = Trace { id, root: fastrand::u64(1..) };
        spans.entry(own.node).or_default().extend(trace.of_request(report));
        for times in report.entry.and_then(|entry| entries.get(&entry)).into_iter().flatten() {
            spans.entry(times.node).or_default().extend(trace.of_entry(times));
        }
    }
    let resource = |(node, spans): (NodeId, Vec<Value>)| {
        let attributes = [
            text("service.name", "raft-server"),
            text("service.namespace", &own.cluster.to_string()),
            text("service.instance.id", &format!("node-{node}")),
        ];
        let scope = json!({ "name": "raft-server", "version": env!("CARGO_PKG_VERSION") });
        json!({ "resource": { "attributes": attributes }, "scopeSpans": [{ "scope": scope, "spans": spans }] })
    };
    json!({ "resourceSpans": spans.into_iter().map(resource).collect::<Vec<_>>() })
}

impl Trace {
    /// The request, and its stages below it.
    fn of_request(&self, report: &RequestReport) -> Vec<Value> {
        let mut root = self.span(report.method, report.began, report.began + report.time);
        root["spanId"] = format!("{:016x}", self.root).into();
        let parent = report.parent.map(|parent| format!("{:016x}", parent.span));
        root["parentSpanId"] = parent.unwrap_or_default().into();
        root["kind"] = KIND_SERVER.into();
        let mut attributes = vec![
            text("rpc.method", report.method),
            text("raft.client", &report.client),
            flag("raft.slow", report.is_slow),
        ];
        attributes.extend(report.entry.map(|entry| number("raft.index", entry.get())));
        root["attributes"] = attributes.into();
        // The reason may name a key.
        if report.failure.is_some() {
            root["status"] = json!({ "code": STATUS_ERROR });
        }
        let (mut spans, mut began) = (vec![root], report.began);
        for stage in &report.stages {
            spans.push(self.span(stage.stage.name(), began, began + stage.time));
            began += stage.time;
        }
        spans
    }

    /// What one member has done with the entry. Work that goes on ends when the member reported it.
    fn of_entry(&self, times: &MemberTimes) -> impl Iterator<Item = Value> {
        let span = |name: &str, began: Option<SystemTime>, ended: Option<SystemTime>| {
            let name = format!("node {}: {name}", times.node);
            let mut span = self.span(&name, began?, ended.unwrap_or(times.reported));
            let node = number("raft.node", times.node.get());
            span["attributes"] = json!([node, flag("raft.unfinished", ended.is_none())]);
            Some(span)
        };
        let write = span("write log", times.appended, times.durable);
        write.into_iter().chain(span("apply", times.committed, times.applied))
    }

    /// A span below the request.
    fn span(&self, name: &str, began: SystemTime, ended: SystemTime) -> Value {
        let nanos = |time: SystemTime| {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
        };
        json!({
            "traceId": format!("{:032x}", self.id),
            "spanId": format!("{:016x}", fastrand::u64(1..)),
            "parentSpanId": format!("{:016x}", self.root),
            "name": name,
            "kind": KIND_INTERNAL,
            "startTimeUnixNano": nanos(began),
            "endTimeUnixNano": nanos(ended),
        })
    }
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

/// The protocol has signed numbers.
fn number(key: &str, value: u64) -> Value {
    match i64::try_from(value) {
        Ok(value) => json!({ "key": key, "value": { "intValue": value.to_string() } }),
        Err(_) => text(key, &value.to_string()),
    }
}

fn flag(key: &str, value: bool) -> Value {
    json!({ "key": key, "value": { "boolValue": value } })
}
