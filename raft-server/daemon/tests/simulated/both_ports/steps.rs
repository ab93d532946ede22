//! Random operations that both ports have, and their outcomes, in the types of the native protocol.

use bytes::Bytes;
use raft_core::Prng;
use raft_server_protocol::commands::{
    Compare, DeleteRange, Expected, KeyRange, Projection, Put, RangeRequest, Relation, Revision,
    Txn, TxnOp, TxnOpResult,
};
use raft_server_protocol::wire::{Event, LeaseId, WatchRequest};

const KEYS: [&str; 8] = ["a", "a/1", "a/2", "a/3", "b", "b/1", "b/2", "c"];
pub(super) const UNKNOWN_LEASE: LeaseId = LeaseId(7);

#[derive(PartialEq, Debug)]
pub(super) enum Step {
    Put(Put),
    Delete(DeleteRange),
    Range(RangeRequest),
    Txn(Txn),
    Compact(Revision),
    PutWithLease(Put),
    PutWithUnknownLease(Put),
    /// Revokes the lease of the run, and grants the next one.
    ReplaceLease,
    /// Reads the events since a past revision.
    Watch(WatchRequest),
}

#[derive(PartialEq, Debug)]
pub(super) enum Outcome {
    /// A plain operation counts as a transaction that has succeeded.
    Done {
        revision: Revision,
        succeeded: bool,
        results: Vec<TxnOpResult>,
    },
    Events(Vec<Event>),
    Refused(Refusal),
}

#[derive(PartialEq, Debug)]
pub(super) enum Refusal {
    Compacted,
    FutureRevision,
    NoSuchLease,
    WatchCompacted(Revision),
}

impl Outcome {
    pub(super) fn plain(revision: Revision, result: Option<TxnOpResult>) -> Self {
        Self::Done { revision, succeeded: true, results: Vec::from_iter(result) }
    }
}

impl Step {
    /// A step for a store at the revision `now`.
    pub(super) fn random(prng: &mut Prng, now: Revision) -> Self {
        match prng.below(24) {
            0..4 => Self::Put(put(prng)),
            4 => Self::Delete(delete(prng)),
            5..11 => Self::Range(read(prng, now)),
            11..17 => Self::Txn(Txn {
                compare: (0..prng.below(3)).map(|_| compare(prng, now)).collect(),
                then: branch(prng, now),
                otherwise: branch(prng, now),
            }),
            17 => Self::Compact(revision(prng, now)),
            18..21 if prng.one_in(6) => Self::PutWithUnknownLease(put(prng)),
            18..21 => Self::PutWithLease(put(prng)),
            21 => Self::ReplaceLease,
            _ => Self::Watch(WatchRequest {
                range: range(prng),
                from: Some(revision(prng, now).min(now)),
                prev_kv: prng.one_in(2),
            }),
        }
    }
}

fn branch(prng: &mut Prng, now: Revision) -> Vec<TxnOp> {
    let mut ops = Vec::new();
    for _ in 0..prng.below(6) {
        let op = match prng.below(6) {
            0 => TxnOp::DeleteRange(delete(prng)),
            1 | 2 => TxnOp::Range(read(prng, now)),
            _ => TxnOp::Put(put(prng)),
        };
        if !ops.iter().any(|other| overwrites(&op, other) || overwrites(other, &op)) {
            ops.push(op);
        }
    }
    ops
}

/// etcd refuses a branch that writes the key of a put a second time.
fn overwrites(op: &TxnOp, other: &TxnOp) -> bool {
    let TxnOp::Put(Put { key, .. }) = other else { return false };
    match op {
        TxnOp::Put(put) => put.key == key,
        TxnOp::DeleteRange(DeleteRange { range, .. }) => {
            range.start() <= key && range.end().is_none_or(|end| *key < end)
        }
        TxnOp::Range(_) => false,
    }
}

fn compare(prng: &mut Prng, now: Revision) -> Compare {
    let at = if prng.one_in(4) { Revision::ZERO } else { revision(prng, now) };
    let expected = match prng.below(4) {
        0 => Expected::Value(value(prng)),
        1 => Expected::Version(prng.below(4)),
        2 => Expected::CreateRevision(at),
        _ => Expected::ModRevision(at),
    };
    let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
    Compare { key: key(prng), relation: *prng.pick(&relations), expected }
}

fn put(prng: &mut Prng) -> Put {
    Put { key: key(prng), value: value(prng), prev_kv: !prng.one_in(3) }
}

fn delete(prng: &mut Prng) -> DeleteRange {
    DeleteRange { range: range(prng), prev_kv: !prng.one_in(3) }
}

fn read(prng: &mut Prng, now: Revision) -> RangeRequest {
    RangeRequest {
        range: range(prng),
        revision: prng.one_in(3).then(|| revision(prng, now)),
        limit: *prng.pick(&[None, Some(1), Some(2)]),
        projection: match prng.below(6) {
            0 => Projection::KeysOnly,
            1 => Projection::CountOnly,
            _ => Projection::KeysAndValues,
        },
    }
}

fn range(prng: &mut Prng) -> KeyRange {
    match prng.below(6) {
        0 => KeyRange::Key(key(prng)),
        1 => KeyRange::From(key(prng)),
        2 | 3 => KeyRange::Prefix((*prng.pick(&["", "a", "a/", "b", "b/"])).into()),
        _ => {
            let end = 1 + prng.index_below(KEYS.len() - 1);
            KeyRange::Span { start: KEYS[prng.index_below(end)].into(), end: KEYS[end].into() }
        }
    }
}

/// Mostly a recent revision. It may be compacted, or not exist yet.
fn revision(prng: &mut Prng, now: Revision) -> Revision {
    Revision((now.get() + 2).saturating_sub(prng.below(16)).max(1))
}

fn key(prng: &mut Prng) -> Bytes {
    (*prng.pick(&KEYS)).into()
}

fn value(prng: &mut Prng) -> Bytes {
    (*prng.pick(&["", "1", "2", "3"])).into()
}
