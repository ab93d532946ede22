//! Compares what the clients saw with what the nodes have stored.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use anyhow::{Context, bail};
use bytes::Bytes;
use raft_server::kv::state_machine::{
    HashResult, KeyRange, KvOptions, KvReader, KvStateMachine, QueryResultBody, RangeRequest,
    RangeResult, Revision,
};
use raft_storage::RocksLogStore;
use raft_testkit::history::{ContradictionKind, History, Operation, Seen};
use serde::{Deserialize, Serialize};

use crate::record::{Call, CallNumber, Outcome, Request, Version};

/// All versions of all keys that a node has stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredVersions {
    /// In the order in which they were written.
    by_key: BTreeMap<Vec<u8>, Vec<Version>>,
}

/// Something that no correct cluster does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Violation {
    pub(crate) text: String,
    /// Whether an acknowledged write is not stored.
    pub(crate) is_lost_write: bool,
    /// The calls that show it.
    pub(crate) calls: Vec<CallNumber>,
}

impl Violation {
    pub(crate) const fn new(text: String) -> Self {
        Self { text, is_lost_write: false, calls: Vec::new() }
    }
}

impl StoredVersions {
    /// Reads the data directory of a stopped node. Also returns the hash of its data, which is equal on all
    /// nodes with equal data.
    pub(crate) fn read(data_directory: &Path) -> anyhow::Result<(Self, HashResult)> {
        let identity = RocksLogStore::identity_of(data_directory.join("log"))?;
        let identity = identity.context("the log has no identity")?;
        let store = data_directory.join("store");
        let reader = KvStateMachine::open(&store, identity, &KvOptions::default())?.reader();
        let QueryResultBody::Hash(hash) = reader.hash(None)?.body else {
            bail!("the newest state has no hash")
        };
        let mut by_key = BTreeMap::new();
        for kv in range(&reader, KeyRange::all(), None)?.kvs {
            let versions = versions_of(&reader, &kv.key)?;
            by_key.insert(kv.key.into(), versions);
        }
        Ok((Self { by_key }, hash))
    }

    /// Adds the latest version of a key.
    pub(crate) fn push(&mut self, key: Vec<u8>, version: Version) {
        self.by_key.entry(key).or_default().push(version);
    }

    /// The version of a key at a revision of the store.
    pub(crate) fn at(&self, key: &[u8], revision: Revision) -> Option<Version> {
        let versions = self.by_key.get(key)?;
        let count = versions.partition_point(|version| version.revision <= revision);
        versions[..count].last().copied()
    }
}

/// The versions of a key that was never deleted.
fn versions_of(reader: &KvReader, key: &Bytes) -> anyhow::Result<Vec<Version>> {
    let (mut versions, mut at) = (Vec::new(), None);
    while let Some(kv) = range(reader, KeyRange::Key(key.clone()), at)?.kvs.pop() {
        let is_first = kv.version == 1;
        at = Some(Revision(kv.mod_revision.get() - 1));
        versions.push(kv.into());
        if is_first {
            break;
        }
    }
    versions.reverse();
    Ok(versions)
}

fn range(reader: &KvReader, range: KeyRange, at: Option<Revision>) -> anyhow::Result<RangeResult> {
    let mut request = RangeRequest::new(range);
    request.revision = at;
    let body = reader.range(&request)?.body;
    let QueryResultBody::Range(found) = body else { bail!("a range at {at:?} returned {body:?}") };
    Ok(found)
}

/// Checks that the stored versions explain all calls.
///
/// The revisions of the store are the order in which the writes took effect. In this order, each call has to
/// have seen what precedes it, and no call precedes one that had ended before it began: the history is
/// linearizable.
pub(crate) fn violations(calls: &[Call], stored: &StoredVersions) -> Vec<Violation> {
    let history = History::default();
    let mut call_of = HashMap::new();
    for call in calls {
        let mut record = |operation, seen| {
            let id = history.begin(operation, call.begun);
            call_of.insert(id, call.number);
            if let Some(ended) = call.ended {
                history.end(id, seen, ended);
            }
        };
        match call.outcome {
            Outcome::Written { at, .. } => {
                record(Operation::Append(call.number.0), Seen::Done(at.get()));
            }
            Outcome::Read { at, .. } => {
                record(Operation::Length, Seen::Done(at.get()));
                if call.request != Request::Get {
                    record(Operation::Append(call.number.0), Seen::Refused);
                }
            }
            // A read without a response shows nothing.
            Outcome::Refused | Outcome::Unknown if call.request == Request::Get => {}
            Outcome::Refused => record(Operation::Append(call.number.0), Seen::Refused),
            Outcome::Unknown => record(Operation::Append(call.number.0), Seen::Unknown),
        }
    }
    let versions = stored.by_key.values().flatten();
    let effects = versions.filter_map(|version| Some((version.revision.get(), version.writer?.0)));
    let contradictions = history.contradictions(effects, |number| number);
    let mut violations: Vec<Violation> = contradictions
        .iter()
        .map(|contradiction| Violation {
            text: contradiction.to_string(),
            is_lost_write: contradiction.kind == ContradictionKind::Lost,
            calls: contradiction.operations.iter().map(|id| call_of[id]).collect(),
        })
        .collect();
    violations.extend(calls.iter().filter_map(|call| contradicts(call, stored)));
    violations
}

/// Compares what one call saw of its key with the version at that revision.
fn contradicts(call: &Call, stored: &StoredVersions) -> Option<Violation> {
    let (at, seen) = match call.outcome {
        Outcome::Written { at, before } => (Revision(at.get().saturating_sub(1)), before),
        Outcome::Read { at, version } => (at, version),
        Outcome::Refused | Outcome::Unknown => return None,
    };
    let Call { number: CallNumber(number), key, request, .. } = call;
    let violation = |text| Some(Violation { calls: vec![call.number], ..Violation::new(text) });
    let found = stored.at(key, at);
    if found != seen {
        return violation(format!("call {number} saw {seen:?} of {key:?} at {at}, not {found:?}"));
    }
    if let Request::PutIf(expected) = *request {
        let is_equal = seen.map_or(Revision::ZERO, |version| version.revision) == expected;
        if is_equal != matches!(call.outcome, Outcome::Written { .. }) {
            return violation(format!("call {number} compared {seen:?} with {expected} wrongly"));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn version(revision: u64, writer: u64) -> Option<Version> {
        Some(Version { revision: Revision(revision), writer: Some(CallNumber(writer)) })
    }

    /// Calls of one key, each after the end of the one before.
    fn calls(calls: &[(Request, Outcome)]) -> Vec<Call> {
        let call = |((request, outcome), number): (&(Request, Outcome), u64)| Call {
            number: CallNumber(number),
            key: Bytes::from_static(b"key"),
            request: *request,
            begun: Duration::from_secs(2 * number),
            ended: Some(Duration::from_secs(2 * number + 1)),
            outcome: *outcome,
        };
        calls.iter().zip(0..).map(call).collect()
    }

    fn stored(versions: &[Option<Version>]) -> StoredVersions {
        let versions = versions.iter().copied().flatten().collect();
        StoredVersions { by_key: [(b"key".to_vec(), versions)].into() }
    }

    const fn written(at: u64, before: Option<Version>) -> Outcome {
        Outcome::Written { at: Revision(at), before }
    }

    const fn read(at: u64, version: Option<Version>) -> Outcome {
        Outcome::Read { at: Revision(at), version }
    }

    #[test]
    fn stored_versions_explain_a_correct_history() {
        let calls = calls(&[
            (Request::Get, read(1, None)),
            (Request::Put, written(2, None)),
            (Request::PutIf(Revision(2)), written(3, version(2, 1))),
            (Request::PutIf(Revision(2)), read(3, version(3, 2))),
            (Request::Put, Outcome::Unknown),
            (Request::Put, Outcome::Refused),
            (Request::Get, read(4, version(4, 4))),
        ]);
        let stored = stored(&[version(2, 1), version(3, 2), version(4, 4)]);
        assert_eq!(violations(&calls, &stored), []);
    }

    #[test]
    fn every_kind_of_violation_is_found() {
        let found = |request, outcome, versions: &[_]| {
            let found = violations(&calls(&[(request, outcome)]), &stored(versions));
            assert_eq!(found.len(), 1, "{found:?}");
            (found[0].is_lost_write, found[0].text.clone())
        };
        let (is_lost, text) = found(Request::Put, written(1, None), &[]);
        assert!(is_lost && text.contains("missing"), "{text}");
        let (is_lost, text) = found(Request::Put, Outcome::Refused, &[version(1, 0)]);
        assert!(!is_lost && text.contains("was refused"), "{text}");
        // The write that the read did not see may be of a client that still waits.
        let (_, text) = found(Request::Get, read(1, None), &[version(1, 7)]);
        assert!(text.contains("saw None"), "{text}");
        let compared = Request::PutIf(Revision(1));
        let (_, text) = found(compared, written(2, None), &[version(2, 0)]);
        assert!(text.contains("wrongly"), "{text}");
        let (_, text) = found(compared, read(1, version(1, 7)), &[version(1, 7)]);
        assert!(text.contains("wrongly"), "{text}");
    }

    #[test]
    fn stale_read_is_a_violation() {
        let calls = calls(&[(Request::Put, written(1, None)), (Request::Get, read(0, None))]);
        let found = violations(&calls, &stored(&[version(1, 0)]));
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].calls, [CallNumber(0), CallNumber(1)]);
    }
}
