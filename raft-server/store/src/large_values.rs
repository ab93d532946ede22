//! What a store reads, writes and frees of the values that it keeps apart, and of keys that are deleted.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::path::{Path, PathBuf};

use raft_core::ports::StateMachine;
use raft_server_fixtures::background::wait_until;
use raft_server_protocol::commands::{self, Command, KeyRange, Put, QueryResultBody, RangeRequest};
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use rocksdb::{IteratorMode, Options};

use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::{self, Empty, RequestOp, TxnRequest};
use crate::etcd_types::store::command::Op;
use crate::format::engine::Db;
use crate::format::value::{self, Reference, VALUES};
use crate::maintenance::values::merge_small_files;
use crate::read::etcd_cost::CommandReads;
use crate::read::reader::view;
use crate::read::work::{Waiting, Work};
use crate::storage::{Caching, Database, Family, ReadAhead};
use crate::test_store::TestStore;

const VALUE_BYTES: usize = 64 << 10;

/// Sweeps fully. The values on disk are then those of the versions that can be read, and no others.
pub(crate) fn assert_only_needed_values_stay(store: &TestStore) {
    let (reader, database) = (store.reader(), store.reader().database());
    drop(reader.sweep_fully());
    wait_until(|| !reader.is_sweeping_fully());
    let (oldest, mut needed) = (reader.compact_revision(), BTreeSet::new());
    let (mut versions, mut leased) = (view(&database, None, oldest).versions(None), 0);
    versions.seek(&[]);
    while let Some(written) = versions.get().unwrap() {
        if let Some(version) =
            written.version.filter(|_| written.superseded.is_none_or(|at| at > oldest))
            && let Some(reference) = version.value.reference()
        {
            needed.insert(reference.number.get());
            leased += usize::from(version.lease.is_some() && written.superseded.is_none());
        }
        versions.next().unwrap();
    }
    let stored = database.db().iterator_cf(&database.family(Family::Values), IteratorMode::Start);
    assert_eq!(
        stored.map(|it| value::number_of(&it.unwrap().0).unwrap()).collect::<BTreeSet<_>>(),
        needed
    );
    let records = database.db().iterator(IteratorMode::Start).map(|it| it.unwrap().0);
    assert_eq!(records.filter(|key| key.starts_with(&value::leased_key(&[]))).count(), leased);
}

fn put_large(store: &mut TestStore, keys: impl IntoIterator<Item = usize>) {
    keys.into_iter().for_each(|key| store.put(&format!("k{key:03}"), &"v".repeat(VALUE_BYTES)));
    store.reader().database().flush().unwrap();
}

fn with_values(keys: usize) -> TestStore {
    let mut store = TestStore::new();
    store.reader().permit_values_apart();
    put_large(&mut store, 0..keys);
    store
}

fn files(database: &Database) -> BTreeSet<String> {
    let files = database.db().live_files().unwrap().into_iter();
    files.filter(|it| it.column_family_name == VALUES).map(|it| it.name).collect()
}

fn compact_and_sweep(store: &mut TestStore) {
    let reader = store.reader();
    store.compact(reader.revision());
    wait_until(|| reader.swept_revision() == reader.revision());
}

/// What this thread does in RocksDB.
fn count(metric: PerfMetric, work: impl FnOnce()) -> u64 {
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut context = PerfContext::default();
    context.reset();
    work();
    context.metric(metric)
}

/// Until then a node can return to an earlier release.
#[test]
fn format_changes_with_the_first_large_value_after_the_permission_and_never_falls() {
    let format = |store: &TestStore| {
        let path = store.reader().database().path().to_owned();
        let identity = std::fs::read_to_string(path.with_file_name("IDENTITY")).unwrap();
        let format = identity.chars().find(char::is_ascii_digit).unwrap();
        (format, Db::list_cf(&Options::default(), path).unwrap().len())
    };
    let mut store = TestStore::new();
    put_large(&mut store, [0]);
    store.reader().permit_values_apart();
    store.put("small", "v");
    assert_eq!(format(&store), ('3', 3));
    put_large(&mut store, [1]);
    store.run_etcd(Op::Begin(Empty {}));
    let store = store.reopened();
    assert_eq!(format(&store), ('5', 4));
    let read = store.reader().range(&RangeRequest::new(KeyRange::all())).unwrap();
    let QueryResultBody::Range(read) = read.body else { panic!("{read:?}") };
    assert!(read.kvs.iter().map(|kv| kv.value.len()).eq([VALUE_BYTES, VALUE_BYTES, 1]));
}

#[test]
fn first_command_of_etcd_after_the_permission_changes_the_format() {
    let mut store = TestStore::new();
    for is_permitted in [false, true] {
        store.run_etcd(Op::Begin(Empty {}));
        assert_eq!(store.reader().database().value_numbers().is_enabled(), is_permitted);
        store.reader().permit_values_apart();
    }
}

#[test]
fn deletion_reads_no_value_and_its_compaction_frees_all() {
    let mut store = with_values(100).reopened();
    let read = count(PerfMetric::BlockReadByte, || store.delete(KeyRange::all()));
    assert!(read < VALUE_BYTES as u64, "{read} bytes");
    compact_and_sweep(&mut store);
    assert_eq!(files(&store.reader().database()), BTreeSet::new());
}

#[test]
fn values_are_rewritten_only_when_two_fifths_are_released() {
    const KEYS: usize = 200;
    let (mut store, live_bytes) = (with_values(KEYS), (KEYS * VALUE_BYTES) as u64);
    let (reader, database) = (store.reader(), store.reader().database());
    let before = files(&database);
    put_large(&mut store, (0..KEYS).step_by(4));
    compact_and_sweep(&mut store);
    assert!(files(&database).is_superset(&before));
    assert!(reader.figures().used_bytes < live_bytes / 10 * 11, "{:?}", reader.figures());
    assert!(reader.freeable_bytes_max() >= live_bytes / 4);
    put_large(&mut store, (1..KEYS).step_by(2));
    compact_and_sweep(&mut store);
    assert!(reader.size_bytes() < live_bytes / 3 * 5, "{:?}", reader.figures());
    assert_only_needed_values_stay(&store);
}

/// Followers that catch up apply the put and the deletion of a queue's item in one batch.
#[test]
fn value_that_is_deleted_in_the_batch_of_its_put_is_freed() {
    let mut store = with_values(1);
    let put = Put { key: "item".into(), value: vec![1; VALUE_BYTES].into(), prev_kv: false };
    store.stage(&Command::without_session(commands::Op::Put(put)));
    store.delete(KeyRange::Key("item".into()));
    compact_and_sweep(&mut store);
    assert_only_needed_values_stay(&store);
}

#[test]
fn many_small_files_are_merged_without_a_compaction() {
    let mut store = with_values(1);
    (1..60).for_each(|key| put_large(&mut store, [key]));
    let database = store.reader().database();
    wait_until(|| merge_small_files(&database).is_ok() && files(&database).len() < 30);
    assert_only_needed_values_stay(&store);
}

/// That flush could make a version durable without its value.
#[test]
fn family_is_not_added_while_a_flush_may_be_in_progress() {
    let mut store = with_values(0);
    let database = store.reader().database();
    let flush = database.same_families();
    put_large(&mut store, [0]);
    assert!(!database.value_numbers().is_enabled());
    drop(flush);
    put_large(&mut store, [1]);
    assert!(database.value_numbers().is_enabled());
}

/// A snapshot as files has the numbers of the node that captured it.
#[test]
fn store_that_is_restored_from_files_continues_their_numbers() {
    let (mut first, mut second) = (with_values(3), TestStore::new());
    (0..3).for_each(|_| second.put("other", "v"));
    let mut captured = first.machine.capture_files().unwrap();
    second.machine.restore(first.machine.applied_id(), &mut *captured).unwrap();
    for store in [&mut first, &mut second] {
        store.put("k001", &"w".repeat(VALUE_BYTES));
        compact_and_sweep(store);
    }
    assert_eq!(first.reader().hash(None).unwrap(), second.reader().hash(None).unwrap());
    assert_only_needed_values_stay(&second);
}

/// Each use of a mutex leaves a deleted key in the range that the next one reads.
#[test]
fn range_in_a_transaction_does_not_step_over_each_deleted_key() {
    const KEYS: u64 = 3_000;
    let mut store = TestStore::new();
    store.run_etcd(Op::Begin(Empty {}));
    store.put_all((0..KEYS).map(|key| format!("lock/{key:04}")), "");
    store.delete(KeyRange::all());
    store.put("lock/1500x", "");
    let (reader, database) = (store.reader(), store.reader().database());
    wait_until(|| {
        database
            .tallies()
            .nearest(reader.revision())
            .is_some_and(|it| it.revision >= reader.revision().previous())
    });
    let range =
        etcd::RangeRequest { key: "lock/".into(), range_end: "lock0".into(), ..Default::default() };
    let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
    let txn = TxnRequest { success, ..TxnRequest::default() };
    let work = Work { keys: KEYS / 10, bytes: u64::MAX, waiting: Waiting::default() };
    assert!(reader.output_bytes(&CommandReads::of_txn(&txn), &work).unwrap() > 0);
    let skipped = count(PerfMetric::InternalDeleteSkippedCount, || store.run_etcd(Op::Txn(txn)));
    assert!(skipped < KEYS / 10, "{skipped} deleted keys");
}

/// Lookups in the order of the keys would take a read of the disk each.
#[test]
fn captured_files_verify_their_values_without_lookups() {
    let mut store = with_values(20);
    let mut captured = store.machine.capture_files().unwrap();
    let looked_up =
        count(PerfMetric::GetReadBytes, || drop(captured.read_to_end(usize::MAX).unwrap()));
    assert!(looked_up < VALUE_BYTES as u64, "{looked_up} bytes");

    damage_a_value(&store);
    let failure = store.machine.capture_files().unwrap().read_to_end(usize::MAX).unwrap_err();
    assert!(failure.reason.contains("checksum"), "{failure}");
}

/// Nothing else may ever read the value, and a node repairs only the damage that it knows of.
#[test]
fn each_kind_of_backup_reports_the_damage_that_it_meets() {
    let backups: [fn(&mut TestStore) -> bool; 3] = [
        |store| store.machine.capture().unwrap().read_to_end(usize::MAX).is_ok(),
        |store| store.machine.capture_files().unwrap().read_to_end(usize::MAX).is_ok(),
        |store| store.reader().export("3.6.0", 0, &Waiting::default()).is_ok(),
    ];
    let outcomes = backups.map(|back_up| {
        let mut store = with_values(3);
        damage_a_value(&store);
        (back_up(&mut store), store.reader().damage().is_some_and(|it| it.contains("checksum")))
    });
    assert_eq!(outcomes, [(false, true); 3]);
}

/// Somebody who frees disk space may remove them, and a node that repairs itself would give up a whole store.
#[test]
fn lost_files_of_a_capture_are_no_damage_of_the_store() {
    let mut store = with_values(3);
    let mut captured = store.machine.capture().unwrap();
    let entries = |path: &Path| path.read_dir().unwrap().map(|it| it.unwrap().path());
    let is_capture =
        |it: &PathBuf| it.file_name().unwrap().to_string_lossy().starts_with("capture-");
    let capture = entries(store.reader().database().path().parent().unwrap()).find(is_capture);
    let tables =
        entries(&capture.unwrap()).filter(|it| it.extension().is_some_and(|it| it == "sst"));
    tables.for_each(|table| std::fs::remove_file(table).unwrap());

    let failure = captured.read_to_end(usize::MAX).unwrap_err();
    assert!(failure.reason.contains("No such file"), "{failure}");
    assert!(store.reader().damage().is_none(), "{failure}");
}

fn damage_a_value(store: &TestStore) {
    let database = store.reader().database();
    let path = database.path().join(files(&database).first().unwrap().trim_start_matches('/'));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[VALUE_BYTES / 2] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

/// The keys are written in another order than they are captured in, and a later file begins with a large value.
#[test]
fn captured_state_reads_each_value_once() {
    const BYTES: usize = 16 << 10;
    let [(read, apart), (_, inline)] = [true, false].map(|is_apart| {
        let mut store = TestStore::new();
        if is_apart {
            store.reader().permit_values_apart();
        }
        for key in (0..200).map(|it| it * 7 % 200) {
            store.put(&format!("k{key:03}"), &format!("{key:04}").repeat(BYTES / 4));
        }
        store.reader().database().flush().unwrap();
        store.put("last", &"v".repeat(32 * BYTES));
        let (mut captured, mut bytes) = (store.machine.capture().unwrap(), Vec::new());
        let read = || bytes = captured.read_to_end(usize::MAX).unwrap().to_vec();
        (count(PerfMetric::BlockReadByte, read), bytes)
    });
    assert!(apart == inline, "the captured state depends on where its values are");
    assert!(read < apart.len() as u64 / 10 * 11, "{read} bytes for {}", apart.len());
}

#[test]
fn batch_of_values_is_read_in_the_order_of_the_store() {
    let store = with_values(5);
    let database = store.reader().database();
    let reference =
        |number| Reference { number: NonZero::new(number).unwrap(), bytes: VALUE_BYTES };
    let (batch, mut read) = ([4, 1, 5, 3].map(|it| (reference(it), it)), Vec::new());
    let (values, read_ahead) = (database.values(Caching::Once), &mut ReadAhead::default());
    values.read_batch(batch.into(), read_ahead, |number, _| read.push(number)).unwrap();
    assert_eq!(read, [1, 3, 4, 5]);
}
