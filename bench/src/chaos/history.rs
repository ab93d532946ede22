//! Writes the calls of a run for a checker of linearizability that knows nothing of revisions.
//!
//! Each line is a call of a register, as JSON. A value is the number of the call that has written it, and -1 at first.

use std::collections::HashMap;
use std::path::Path;

use anyhow::Context;
use raft_server::kv::state_machine::Revision;
use serde_json::{Value, json};

use crate::record::{Call, CallNumber, Outcome, Request, Version};

pub(crate) fn write(calls: &[Call], path: &Path) -> anyhow::Result<()> {
    let text: String = lines(calls).map(|line| format!("{line}\n")).collect();
    std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

fn lines(calls: &[Call]) -> impl Iterator<Item = Value> {
    // A client compares only with a version that it has written or read.
    let known = calls.iter().filter_map(|call| match call.outcome {
        Outcome::Written { at, .. } => Some((at, Some(call.number))),
        Outcome::Read { version, .. } => version.map(|it| (it.revision, it.writer)),
        Outcome::Refused | Outcome::Unknown => None,
    });
    let writers: HashMap<Revision, Option<CallNumber>> = known.collect();
    calls.iter().map(move |call| {
        let (outcome, seen) = match call.outcome {
            Outcome::Written { before, .. } => ("written", before),
            Outcome::Read { version, .. } => ("read", version),
            Outcome::Refused => ("refused", None),
            Outcome::Unknown => ("unknown", None),
        };
        let expected = match call.request {
            Request::PutIf(revision) => Some(value(writers.get(&revision).copied().flatten())),
            Request::Put | Request::Get => None,
        };
        json!({
            "key": String::from_utf8_lossy(&call.key),
            "value": (call.request != Request::Get).then_some(call.number.0),
            "expected": expected,
            "outcome": outcome,
            "seen": value(seen.and_then(|it: Version| it.writer)),
            "begun": call.begun.as_nanos(),
            "ended": call.ended.map(|it| it.as_nanos()),
        })
    })
}

fn value(writer: Option<CallNumber>) -> Value {
    writer.map_or_else(|| json!(-1), |number| json!(number.0))
}
