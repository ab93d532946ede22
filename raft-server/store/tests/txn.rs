//! Transactions.

use bytes::Bytes;
use raft_server_protocol::commands::{
    Command, Compare, DeleteRange, Expected, KeyRange, Op, Outcome, Put, RangeRequest, Relation,
    Revision, Rules, StoreRefusal, Txn, TxnOp, TxnOpResult, TxnResult,
};

use super::store::{Store, bytes, delete, key, prefix, put, txn};

const OUTPUT_BYTES_MAX: u64 = Rules::CURRENT.output_bytes_max;
const STAGED_BYTES_MAX: u64 = Rules::CURRENT.staged_bytes_max;

fn put_op(name: &str, value: &str) -> TxnOp {
    TxnOp::Put(Put { key: bytes(name), value: bytes(value), prev_kv: true })
}

fn succeeded(store: &mut Store, compare: Vec<Compare>) -> bool {
    match store.run(txn(Txn { compare, then: vec![], otherwise: vec![] })).outcome {
        Outcome::Txn(result) => result.succeeded,
        other => panic!("no transaction but {other:?}"),
    }
}

/// Every property with every relation, for a key that exists and one that does not.
#[test]
fn comparisons_hold_as_in_the_table() {
    use Relation::{Equal, Greater, Less, NotEqual};
    let mut store = Store::new();
    store.run(put("other", ""));
    store.run(put("key", "a"));
    store.run(put("key", "m")); // created at 2, changed at 3, version 2
    let modified = |revision| Expected::ModRevision(Revision(revision));
    let created = |revision| Expected::CreateRevision(Revision(revision));
    let value = |text| Expected::Value(bytes(text));
    #[rustfmt::skip]
    let table = [
        // key     expected              =      !=     <      >
        ("key",  value("m"),            [true,  false, false, false]),
        ("key",  value("z"),            [false, true,  true,  false]),
        ("key",  value("a"),            [false, true,  false, true ]),
        ("key",  value(""),             [false, true,  false, true ]),
        ("key",  Expected::Version(2),  [true,  false, false, false]),
        ("key",  Expected::Version(3),  [false, true,  true,  false]),
        ("key",  Expected::Version(0),  [false, true,  false, true ]),
        ("key",  created(2),            [true,  false, false, false]),
        ("key",  created(3),            [false, true,  true,  false]),
        ("key",  created(1),            [false, true,  false, true ]),
        ("key",  modified(3),           [true,  false, false, false]),
        ("key",  modified(4),           [false, true,  true,  false]),
        ("key",  modified(2),           [false, true,  false, true ]),
        ("none", value(""),             [false, false, false, false]),
        ("none", Expected::Version(0),  [true,  false, false, false]),
        ("none", Expected::Version(1),  [false, true,  true,  false]),
        ("none", created(0),            [true,  false, false, false]),
        ("none", modified(0),           [true,  false, false, false]),
        ("none", modified(1),           [false, true,  true,  false]),
    ];
    for (name, expected, holds) in table {
        for (relation, holds) in [Equal, NotEqual, Less, Greater].into_iter().zip(holds) {
            let compare = Compare { key: bytes(name), relation, expected: expected.clone() };
            assert_eq!(succeeded(&mut store, vec![compare.clone()]), holds, "{compare:?}");
        }
    }
}

/// `then` requires every comparison; an empty list holds.
#[test]
fn all_comparisons_must_hold() {
    let mut store = Store::new();
    store.run(put("key", "a"));
    let equals = |version| Compare {
        key: bytes("key"),
        relation: Relation::Equal,
        expected: Expected::Version(version),
    };
    assert!(succeeded(&mut store, vec![]));
    assert!(succeeded(&mut store, vec![equals(1), equals(1)]));
    assert!(!succeeded(&mut store, vec![equals(1), equals(2)]));
}

/// All changes have one revision; each operation reads the effects of those before it.
#[test]
fn operations_share_a_revision_and_read_earlier_effects() {
    let mut store = Store::new();
    store.run(put("a", "old"));
    let read = || TxnOp::Range(RangeRequest::new(KeyRange::all()));
    let output = store.run(txn(Txn {
        compare: vec![],
        then: vec![
            put_op("b", "1"),
            read(),
            TxnOp::DeleteRange(DeleteRange { range: key("a"), prev_kv: true }),
            put_op("a", "new"),
            put_op("a", "newer"),
            read(),
        ],
        otherwise: vec![],
    }));
    assert_eq!(output.revision, Revision(2));
    let Outcome::Txn(TxnResult { succeeded: true, results }) = output.outcome else { panic!() };
    let seen = |result: &TxnOpResult| match result {
        TxnOpResult::Range(result) => {
            result.kvs.iter().map(|kv| (kv.key.clone(), kv.value.clone())).collect::<Vec<_>>()
        }
        other => panic!("no range but {other:?}"),
    };
    assert_eq!(seen(&results[1]), [(bytes("a"), bytes("old")), (bytes("b"), bytes("1"))]);
    assert_eq!(seen(&results[5]), [(bytes("a"), bytes("newer")), (bytes("b"), bytes("1"))]);
    let a = store.get("a").unwrap();
    // It was deleted before: it is a new key with two puts.
    assert_eq!((a.create_revision, a.mod_revision, a.version), (Revision(2), Revision(2), 2));
    let before = store.all(Some(Revision(1))).unwrap();
    assert_eq!(before.len(), 1);
    assert_eq!(before[0].value, bytes("old"));
}

/// A transaction that only reads creates no revision.
#[test]
fn transaction_without_changes_keeps_the_revision() {
    let mut store = Store::new();
    store.run(put("a", ""));
    let output = store.run(txn(Txn {
        compare: vec![],
        then: vec![
            TxnOp::Range(RangeRequest::new(KeyRange::all())),
            TxnOp::DeleteRange(DeleteRange { range: key("nothing"), prev_kv: false }),
        ],
        otherwise: vec![],
    }));
    assert_eq!(output.revision, Revision(1));
    assert_eq!(store.run(delete(key("nothing"))).revision, Revision(1));
}

/// The last operation is refused: those before it must leave no effect, neither in the newest state
/// nor in past revisions.
#[test]
fn refused_operation_rolls_the_whole_transaction_back() {
    let mut store = Store::new();
    store.run(put("a", "1"));
    store.run(put("b", "1"));
    let hash = store.hash(None).unwrap();
    let ahead = RangeRequest { revision: Some(Revision(3)), ..RangeRequest::new(key("a")) };
    let output = store.run(txn(Txn {
        compare: vec![],
        then: vec![
            put_op("a", "2"),
            put_op("c", "2"),
            TxnOp::DeleteRange(DeleteRange { range: key("b"), prev_kv: false }),
            put_op("a", "3"),
            TxnOp::Range(ahead),
        ],
        otherwise: vec![],
    }));
    let refused = StoreRefusal::FutureRevision { revision: Revision(2) };
    assert_eq!(output.outcome, Outcome::Refused(refused));
    assert_eq!(output.revision, Revision(2));
    assert_eq!(store.hash(None).unwrap(), hash);
    // The refused changes would have had this revision.
    assert_eq!(store.run(put("d", "")).revision, Revision(3));
    assert_eq!(values(&mut store), [("a", "1"), ("b", "1"), ("d", "")].map(pair));
}

fn pair((key, value): (&str, &str)) -> (Bytes, Bytes) {
    (bytes(key), bytes(value))
}

fn values(store: &mut Store) -> Vec<(Bytes, Bytes)> {
    store.all(None).unwrap().into_iter().map(|kv| (kv.key, kv.value)).collect()
}

/// Applies a command without a flush.
fn apply(store: &mut Store, op: Op) -> Outcome {
    store.apply(&Command::without_session(op)).outcome
}

/// A refused transaction must not undo what earlier commands of the same batch have changed.
#[test]
fn changes_of_the_same_batch_survive_a_refused_transaction() {
    let mut store = Store::new();
    let large = "x".repeat(1 << 20);
    apply(&mut store, put("large", &large));
    apply(&mut store, put("a", "1"));
    apply(&mut store, put("b", "1"));
    let read_all = TxnOp::Range(RangeRequest::new(KeyRange::all()));
    let delete_b = TxnOp::DeleteRange(DeleteRange { range: key("b"), prev_kv: false });
    let changes = [put_op("a", "2"), put_op("a", "3"), delete_b, put_op("c", "2")];
    let reads = vec![read_all; usize::try_from(OUTPUT_BYTES_MAX >> 20).unwrap()];
    let then = [&changes[..], &reads].concat();
    let refused = Outcome::Refused(StoreRefusal::TooLarge { bytes_max: OUTPUT_BYTES_MAX });
    assert_eq!(apply(&mut store, txn(Txn { compare: vec![], then, otherwise: vec![] })), refused);
    apply(&mut store, put("d", ""));
    store.flush();
    let expected = [("a", "1"), ("b", "1"), ("d", ""), ("large", &large)].map(pair);
    assert_eq!(values(&mut store), expected);
}

/// Past revisions are read from the disk, so the store writes what earlier commands of the batch have
/// changed.
#[test]
fn past_revision_of_the_same_batch_can_be_read() {
    let mut store = Store::new();
    apply(&mut store, put("a", "1"));
    apply(&mut store, put("a", "2"));
    let past = RangeRequest { revision: Some(Revision(1)), ..RangeRequest::new(key("a")) };
    let read = Txn { compare: vec![], then: vec![TxnOp::Range(past)], otherwise: vec![] };
    let Outcome::Txn(TxnResult { results, .. }) = apply(&mut store, txn(read)) else { panic!() };
    let [TxnOpResult::Range(found)] = &results[..] else { panic!("{results:?}") };
    assert_eq!(found.kvs[0].value, bytes("1"));
}

/// A deletion is a change, like a put.
#[test]
fn transaction_that_deletes_creates_a_revision() {
    let mut store = Store::new();
    store.run(put("a", ""));
    let delete_a = TxnOp::DeleteRange(DeleteRange { range: key("a"), prev_kv: false });
    let then = vec![delete_a.clone(), delete_a];
    let output = store.run(txn(Txn { compare: vec![], then, otherwise: vec![] }));
    assert_eq!(output.revision, Revision(2));
    assert!(store.get("a").is_none());
}

fn fill(store: &mut Store, keys: u64, value_bytes: usize) {
    let value = "x".repeat(value_bytes);
    for number in 0..keys {
        store.run(put(&format!("key/{number:04}"), &value));
    }
}

/// The output of a command is bounded; a larger one is refused before anything changes.
#[test]
fn command_with_too_large_an_output_changes_nothing() {
    let mut store = Store::new();
    fill(&mut store, OUTPUT_BYTES_MAX >> 20, 1 << 20);
    let hash = store.hash(None).unwrap();
    let refused = Outcome::Refused(StoreRefusal::TooLarge { bytes_max: OUTPUT_BYTES_MAX });
    assert_eq!(store.run(delete(prefix("key/"))).outcome, refused);
    let op = TxnOp::DeleteRange(DeleteRange { range: prefix("key/"), prev_kv: true });
    let output = store.run(txn(Txn {
        compare: vec![],
        then: vec![put_op("key/0000", "changed"), put_op("key/0001", "changed"), op],
        otherwise: vec![],
    }));
    assert_eq!(output.outcome, refused);
    assert_eq!(store.hash(None).unwrap(), hash);
    // Without the values the output is small enough.
    let op = Op::DeleteRange(DeleteRange { range: prefix("key/"), prev_kv: false });
    let Outcome::DeleteRange(deleted) = store.run(op).outcome else { panic!() };
    assert_eq!(deleted.count, OUTPUT_BYTES_MAX >> 20);
}

/// A deletion holds keys in memory, not their values.
#[test]
fn deletion_is_not_bounded_by_the_size_of_the_values() {
    let mut store = Store::new();
    let keys = STAGED_BYTES_MAX >> 20;
    fill(&mut store, keys, 1 << 20);
    assert_eq!(store.machine().reader().keys().unwrap(), keys);
    let op = Op::DeleteRange(DeleteRange { range: prefix("key/"), prev_kv: false });
    let Outcome::DeleteRange(deleted) = store.run(op).outcome else { panic!() };
    assert_eq!((deleted.count, store.machine().reader().keys().unwrap()), (keys, 0));
}
