//! Random requests.

use bytes::Bytes;
use raft_core::{Incarnation, LogIndex, NodeId, Prng};
use raft_server_protocol::commands::{
    Compare, DeleteRange, Expected, KeyRange, Limits, Projection, Put, RangeRequest, Relation,
    Revision, Rules, SessionLimit, SessionLimitChange, Txn, TxnOp,
};
use raft_server_protocol::settings::{SettingChange, SettingValue};
use raft_server_protocol::wire::{Consistency, MemberChange};

/// Few, so that callers write to the same ones.
const HOT_KEYS: u64 = 3;
const OTHER_KEYS: u64 = 20;
/// Keys of the prefix that is deleted in steps, and written again.
pub(super) const MANY: &str = "many/";
/// More than a deletion in steps reads at a time.
pub(super) const MANY_KEYS: usize = 900;

/// A key that many callers write.
pub(super) fn hot_key(prng: &mut Prng) -> Bytes {
    format!("key {}", prng.below(HOT_KEYS)).into()
}

fn key(prng: &mut Prng) -> Bytes {
    if prng.one_in(2) { hot_key(prng) } else { format!("other {}", prng.below(OTHER_KEYS)).into() }
}

/// A value that contains a number, with the length of a class.
pub(super) fn value(prng: &mut Prng, number: u64) -> Bytes {
    let bound = *prng.pick(&[
        Rules::CURRENT.kept_output_bytes_max,
        512 << 10,
        Limits::default().value_bytes_max,
    ]);
    let length = bound - 1 + usize::try_from(prng.below(3)).unwrap_or_default();
    let mut value = number.to_string().into_bytes();
    value.resize(length, b' ');
    value.into()
}

/// A put that exceeds a limit, or is as large as it may be.
pub(super) fn put_at_a_limit(prng: &mut Prng, number: u64) -> Put {
    let longest = Limits::default().key_bytes_max;
    let (key, value) = match prng.below(8) {
        0 => (String::new(), number.to_string()),
        1 => ("k".repeat(longest + 1), number.to_string()),
        2 => ("k".repeat(longest), number.to_string()),
        // It has no number, and is not part of the history.
        3 => ("other 0".to_owned(), String::new()),
        _ => return Put { key: "large".into(), value: value(prng, number), prev_kv: false },
    };
    Put { key: key.into(), value: value.into(), prev_kv: false }
}

fn key_range(prng: &mut Prng) -> KeyRange {
    match prng.below(8) {
        0 => KeyRange::Key(key(prng)),
        1 => KeyRange::Prefix("other 1".into()),
        2 => KeyRange::Prefix("key ".into()),
        3 => KeyRange::Span { start: key(prng), end: "p".into() },
        4 => KeyRange::Span { start: "p".into(), end: key(prng) },
        5 => KeyRange::From(key(prng)),
        6 => KeyRange::Prefix(MANY.into()),
        _ => KeyRange::all(),
    }
}

/// A revision up to a known one, or one that does not exist.
pub(super) fn revision(prng: &mut Prng, newest: Revision) -> Revision {
    match prng.below(4) {
        0 => newest,
        1 => Revision(u64::MAX),
        _ => Revision(prng.below(newest.get() + 1)),
    }
}

pub(super) fn range(prng: &mut Prng, newest: Revision) -> RangeRequest {
    let revision = prng.one_in(2).then(|| revision(prng, newest));
    let limit = *prng.pick(&[None, None, Some(0), Some(1), Some(10), Some(1 << 20)]);
    let projection =
        *prng.pick(&[Projection::KeysAndValues, Projection::KeysOnly, Projection::CountOnly]);
    RangeRequest { range: key_range(prng), revision, limit, projection }
}

pub(super) fn consistency(prng: &mut Prng) -> Consistency {
    *prng.pick(&[
        Consistency::Linearizable,
        Consistency::Leased,
        Consistency::Serializable,
        Consistency::Bounded { staleness_ms_max: 1_000 },
    ])
}

pub(super) fn delete(prng: &mut Prng) -> DeleteRange {
    DeleteRange { range: key_range(prng), prev_kv: prng.one_in(2) }
}

/// A transaction without a number.
pub(super) fn txn(prng: &mut Prng, newest: Revision) -> Txn {
    let length = if prng.one_in(20) { Limits::default().txn_ops_max + 1 } else { 3 };
    let length = if prng.one_in(4) { 0 } else { length };
    let compare = (0..length).map(|_| compare(prng, newest)).collect();
    Txn { compare, then: txn_ops(prng), otherwise: txn_ops(prng) }
}

fn compare(prng: &mut Prng, newest: Revision) -> Compare {
    let number = Revision(prng.below(newest.get() + 1));
    let expected = match prng.below(4) {
        0 => Expected::Value(number.to_string().into()),
        1 => Expected::Version(prng.below(5)),
        2 => Expected::CreateRevision(number),
        _ => Expected::ModRevision(number),
    };
    let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
    Compare { key: key(prng), relation: *prng.pick(&relations), expected }
}

fn txn_ops(prng: &mut Prng) -> Vec<TxnOp> {
    let op = |prng: &mut Prng| match prng.below(4) {
        0 => TxnOp::DeleteRange(DeleteRange { range: KeyRange::Key(key(prng)), prev_kv: true }),
        1 => {
            let range = KeyRange::Prefix("other 1".into());
            TxnOp::Range(RangeRequest { limit: Some(2), ..RangeRequest::new(range) })
        }
        _ => TxnOp::Put(Put { key: key(prng), value: "x".into(), prev_kv: prng.one_in(2) }),
    };
    (0..prng.below(4)).map(|_| op(prng)).collect()
}

/// Transactions that write all keys of [`MANY`].
pub(super) fn many() -> Vec<Txn> {
    let put = |number: &usize| {
        TxnOp::Put(Put {
            key: format!("{MANY}{number:03}").into(),
            value: "x".into(),
            prev_kv: false,
        })
    };
    let numbers: Vec<usize> = (0..MANY_KEYS).collect();
    let parts = numbers.chunks(Limits::default().txn_ops_max);
    let txn = |part: &[usize]| Txn {
        compare: vec![],
        then: part.iter().map(put).collect(),
        otherwise: vec![],
    };
    parts.map(txn).collect()
}

/// Limits that evict no session in use.
pub(super) fn session_limits(prng: &mut Prng) -> Vec<SessionLimitChange> {
    let (limit, value) = match prng.below(2) {
        0 => (SessionLimit::Sessions, 5_000),
        _ => (SessionLimit::IdleEntries, 1_000_000),
    };
    vec![SessionLimitChange { limit, value: prng.one_in(2).then_some(value) }]
}

pub(super) fn setting(prng: &mut Prng) -> Vec<SettingChange> {
    let value = prng.one_in(2).then_some(SettingValue::Boolean(true));
    vec![SettingChange { name: "commit_at_once".to_owned(), value }]
}

/// A change of the membership that nodes refuse: it names a member that does not exist, or a version that the
/// membership does not have.
pub(super) fn refused_change(prng: &mut Prng) -> (MemberChange, Option<LogIndex>) {
    let node = NodeId(9);
    let (peer_address, client_address) = (String::new(), String::new());
    let change = match prng.below(7) {
        0 => {
            let change =
                MemberChange::Add { node, peer_address, client_address, incarnation: None };
            return (change, Some(LogIndex(u64::MAX)));
        }
        1 => MemberChange::Promote { node },
        2 => MemberChange::Demote { node },
        3 => MemberChange::Remove { node },
        4 => MemberChange::Replace { node, incarnation: Incarnation(2) },
        5 => MemberChange::Update { node, peer_address, client_address },
        _ => MemberChange::SetPriority { node, priority: 1 },
    };
    (change, prng.one_in(2).then_some(LogIndex(u64::MAX)))
}
