//! What a sweep reads and rewrites, as RocksDB counts it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::LogId;
use raft_server_protocol::commands::{self, DeleteRange, KeyRange, Put, Revision, Rules};
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use rocksdb::{WaitForCompactOptions, WriteBatch};
use tempfile::TempDir;

use crate::apply::context::Context;
use crate::apply::store::Store;
use crate::apply::{etcd, native};
use crate::etcd_types::etcd::{LeaseRequest, PutRequest};
use crate::etcd_types::store::command::Op;
use crate::etcd_types::store::{Command, Lease};
use crate::format::layout::VERSIONS;
use crate::format::sample::SAMPLES;
use crate::format::total::COMPLETE_KEY;
use crate::maintenance::sweep::Sweep;
use crate::options::KvOptions;
use crate::read::reader::view;
use crate::storage::{Database, Family, Rank, StoreDirectory};
use crate::test_store::IDENTITY;

const KEYS: usize = 4_000;
static VALUE: [u8; 4 << 10] = [b'v'; 4 << 10];
const BYTES: u64 = (KEYS * VALUE.len()) as u64;
/// A sixteenth of the store.
const STEP_BYTES: usize = 1 << 20;
/// Within the turn of the node.
const TIME: Duration = Duration::from_secs(10);

#[test]
fn compaction_of_a_hundredth_reads_less_than_a_tenth() {
    let mut store = Filled::new();
    store.put((0..KEYS).step_by(100));
    let read = store.compact();
    assert!(read < BYTES / 10, "{read} of {BYTES} bytes");
    let released = store.database().sweep_state().released_bytes();
    assert!((1..BYTES / 25).contains(&released), "{released}");
}

#[test]
fn only_ranges_with_many_released_versions_are_rewritten() {
    let mut store = Filled::new();
    (0..20).for_each(|_| store.put(2_000..2_040));
    let read = store.compact();
    assert!(read < BYTES * 2 / 3, "{read} of {BYTES} bytes");
    assert_eq!(store.versions(), KEYS as u64);
    assert!(store.compact() < BYTES / 100, "the range is due again");
}

#[test]
fn what_compactions_leave_adds_up_across_restarts() {
    let mut store = Filled::new();
    for round in 0..8 {
        store.put((round..KEYS).step_by(16));
        store = store.reopened();
        let read = store.compact();
        assert!(round > 0 || read < BYTES / 10, "{read} bytes after a restart");
        assert!(store.versions() < KEYS as u64 * 14 / 10, "{} versions", store.versions());
    }
}

#[test]
fn versions_that_can_be_read_make_no_range_due() {
    let mut store = Filled::new();
    let revision = store.store.state.revision;
    store.put(0..KEYS / 2);
    store.database().flush().unwrap();
    store.store.compact(revision).unwrap();
    store.store.write().unwrap();
    assert!(store.sweep(usize::MAX) < BYTES / 100);
}

#[test]
fn full_sweep_frees_what_others_have_left() {
    let mut store = Filled::new();
    store.put((0..KEYS).step_by(100));
    store.compact();
    assert!(store.versions() > KEYS as u64);
    drop(store.database().sweep_state().request());
    store.sweep(usize::MAX);
    let state = store.database().sweep_state();
    assert_eq!((store.versions(), state.released_bytes()), (KEYS as u64, 0));
    assert_eq!(state.open_request(), None);
}

#[test]
fn sweep_that_begins_again_forgets_a_deletion_that_rocksdb_has_freed() {
    let mut store = Filled::new();
    let range = KeyRange::Prefix("1".into());
    let delete = commands::Op::DeleteRange(DeleteRange { range, prev_kv: false });
    native::apply(&mut store.store, LogId::ORIGIN, &delete, Context::of(&Rules::CURRENT)).unwrap();
    let revision = store.store.state.revision;
    store.store.compact(revision).unwrap();
    store.store.write().unwrap();
    let (database, mut sweep) = (store.database(), Sweep::in_steps_of(STEP_BYTES, Rank::new(1)));
    while database.horizon().unwrap() <= revision {
        sweep.step(database, TIME).unwrap();
    }
    database.compact_versions(&[], None);
    drop(database.sweep_state().request());
    store.sweep(usize::MAX);
    assert_eq!(database.sweep_state().released_bytes(), 0);
}

#[test]
fn compacted_versions_that_a_reader_holds_are_not_in_use() {
    let mut store = Filled::new();
    let _hold = store.database().holds().hold(store.store.state.revision).unwrap();
    store.put(0..KEYS);
    store.store.compact(store.store.state.revision).unwrap();
    store.store.write().unwrap();
    Sweep::new(Rank::new(1)).step(store.database(), TIME).unwrap();
    let released = store.database().sweep_state().released_bytes();
    assert!(released > BYTES / 2, "{released} of {BYTES} bytes");
}

/// There is always a reader of a compacted revision.
#[test]
fn sweep_goes_up_to_the_oldest_reader_and_on_when_that_ends() {
    let (mut store, mut sweep) = (Filled::new(), Sweep::in_steps_of(STEP_BYTES, Rank::new(1)));
    let mut reader = None;
    for _ in 0..3 {
        store.put(0..KEYS / 4);
        store.put([KEYS - 1]);
        let held = store.store.state.revision;
        reader = store.database().holds().hold(held);
        store.put(0..KEYS / 4);
        store.release_all();
        store.sweep_beside_a_reader(&mut sweep);
        assert_eq!(store.database().sweep_ended(), held);
        assert!(store.versions() < KEYS as u64 * 13 / 10, "{} versions", store.versions());
        let past = view(store.database(), None, held).get_on_disk(b"0000", Some(held)).unwrap();
        assert!(past.unwrap().version().unwrap().modified < held);
    }
    drop(reader);
    while sweep.step(store.database(), TIME).is_some() {}
    assert!(store.versions() < KEYS as u64 + 100, "{} versions", store.versions());
}

#[test]
fn full_sweep_waits_only_for_readers_of_what_was_compacted_before_it() {
    let (mut store, mut sweep) = (Filled::new(), Sweep::in_steps_of(STEP_BYTES, Rank::new(1)));
    store.put((0..KEYS).step_by(100));
    store.put([KEYS]);
    let earlier = store.database().holds().hold(store.store.state.revision);
    store.put([0]);
    store.release_all();
    drop(store.database().sweep_state().request());
    store.sweep_beside_a_reader(&mut sweep);
    assert_eq!(store.versions(), KEYS as u64 + 2);
    assert!(store.database().sweep_state().open_request().is_some());
    let _later = store.database().holds().hold(store.store.state.revision);
    drop(earlier);
    store.release_all();
    store.sweep_beside_a_reader(&mut sweep);
    assert_eq!(store.versions(), KEYS as u64 + 1);
    assert_eq!(store.database().sweep_state().open_request(), None);
}

/// As after an earlier release or a restore from a stream. The process ends in the middle of the first sweep.
#[test]
fn store_without_samples_is_read_once() {
    let mut store = Filled::new();
    store.put(KEYS - 1_000..KEYS - 500);
    store.put([0]);
    let revision = store.store.state.revision;
    store.put(500..1_000);
    store = store.without_samples();
    store.store.compact(revision).unwrap();
    store.put([1]);
    store.sweep(3);
    store = store.reopened();
    store.sweep(usize::MAX);
    assert!(store.versions() < KEYS as u64 + 600, "{} versions", store.versions());
    store = store.reopened();
    let read = store.compact();
    assert!(read < BYTES * 3 / 4, "{read} of {BYTES} bytes");
    assert!(store.versions() < KEYS as u64 + 100, "{} versions", store.versions());
}

/// The end of a lease does not read the values of its keys. After a start they cannot be looked up.
#[test]
fn keys_of_leases_that_have_ended_are_freed() {
    for is_restarted in [false, true] {
        let mut store = Filled::new();
        store.end_leases();
        store.release_all();
        if is_restarted {
            store = store.reopened();
        }
        store.sweep(usize::MAX);
        assert_eq!(store.versions(), KEYS as u64, "{is_restarted}");
    }
}

#[test]
fn keys_of_leases_that_have_ended_are_not_in_use_while_a_reader_holds_them() {
    let mut store = Filled::new();
    let _hold = store.database().holds().hold(store.store.state.revision).unwrap();
    store.end_leases();
    store.release_all();
    store.sweep_beside_a_reader(&mut Sweep::in_steps_of(STEP_BYTES / 8, Rank::new(1)));
    let released = store.database().sweep_state().released_bytes();
    assert!((190..200).contains(&(released / (40 << 10))), "{released}");
}

#[test]
fn versions_that_the_samples_miss_are_freed() {
    let mut store = Filled::new();
    store.put(0..KEYS);
    store.remove_records_from(SAMPLES[0]);
    store = store.reopened();
    store.compact();
    assert_eq!(store.versions(), KEYS as u64);
    assert!(store.compact() < BYTES / 100, "the store is read again");
}

/// An earlier release has ended its sweep, and no command follows.
#[test]
fn start_frees_what_an_earlier_release_has_left() {
    let mut store = Filled::new();
    store.end_leases();
    store.release_all();
    store.database().end_sweep(store.store.state.revision).unwrap();
    store = store.without_samples();
    store.sweep(usize::MAX);
    assert_eq!(store.versions(), KEYS as u64);
    store = store.reopened();
    assert!(store.sweep(usize::MAX) < BYTES / 100, "the store is read again");
}

#[test]
fn history_of_an_earlier_release_gets_totals() {
    let mut store = Filled::new();
    let revision = store.store.state.revision;
    store.put(0..KEYS);
    store.store.compact(revision).unwrap();
    store.store.write().unwrap();
    store = store.without_samples();
    store.sweep(usize::MAX);
    store.remove_records_from(SAMPLES[0]);
    store.compact();
    assert_eq!(store.versions(), KEYS as u64);
}

/// What the sweep has freed no longer counts for a read of the whole store.
#[test]
fn changes_of_a_few_keys_never_cause_a_read_of_the_others() {
    let mut store = Filled::new();
    for round in 0..12 {
        (0..10).for_each(|_| store.put(2_000..2_040));
        let read = store.compact();
        assert!(read < BYTES * 2 / 3, "{read} of {BYTES} bytes in round {round}");
    }
}

/// Their bytes are less than a fifth of their range. Earlier releases write no samples.
#[test]
fn many_small_keys_that_are_deleted_are_freed() {
    for has_samples in [true, false] {
        let mut store = Filled::new();
        let mut run = |op| {
            native::apply(&mut store.store, LogId::ORIGIN, &op, Context::of(&Rules::CURRENT))
                .unwrap();
        };
        for number in 0..2_000 {
            let key = format!("2000/{number}").into();
            run(commands::Op::Put(Put { key, value: Bytes::new(), prev_kv: false }));
        }
        let range = KeyRange::Prefix("2000/".into());
        run(commands::Op::DeleteRange(DeleteRange { range, prev_kv: false }));
        store.store.write().unwrap();
        if !has_samples {
            store = store.without_samples();
        }
        store.compact();
        assert_eq!(store.versions(), KEYS as u64, "{has_samples}");
    }
}

/// A store without background threads of its own.
struct Filled {
    store: Store,
    dir: TempDir,
}

impl Filled {
    fn new() -> Self {
        let mut filled = Self::open(raft_server_fixtures::scratch::directory());
        filled.put(0..KEYS);
        filled.database().compact_versions(&[], None);
        filled
    }

    fn open(dir: TempDir) -> Self {
        let (_, directory) = StoreDirectory::open(dir.path(), &IDENTITY).unwrap();
        let (database, state) = Database::open(directory, &KvOptions::default()).unwrap();
        // No number of new files makes RocksDB merge them: that is the cost of writes.
        let options =
            [("target_file_size_base", "500000"), ("level0_file_num_compaction_trigger", "20")];
        database.db().set_options_cf(&database.family(Family::Versions), &options).unwrap();
        Self { store: Store::of(database, state).unwrap(), dir }
    }

    fn reopened(self) -> Self {
        let Self { store, dir } = self;
        store.database.flush().unwrap();
        drop(store);
        Self::open(dir)
    }

    fn without_samples(self) -> Self {
        self.remove_records_from(COMPLETE_KEY);
        self.reopened()
    }

    /// Up to the last sample. The totals are before the samples.
    fn remove_records_from(&self, key: &[u8]) {
        let mut batch = WriteBatch::default();
        batch.delete_range(key, SAMPLES[1]);
        self.database().write_samples(batch).unwrap();
    }

    /// Ends leases with a short key that sorts first, and others of 40 KiB. Together they have half of the store.
    fn end_leases(&mut self) {
        self.store.upgrade();
        let mut run = |op| {
            let command = Command { account: None, op: Some(op) };
            etcd::apply(&mut self.store, LogId::ORIGIN, command, Context::of(&Rules::V3)).unwrap();
        };
        for lease in 1..=10 {
            run(Op::Grant(Lease { id: lease, ttl: 60, ..Lease::default() }));
            for number in 0..20 {
                let value = VALUE.repeat(if number == 0 { 0 } else { 10 }).into();
                let key = format!("2000/{lease}/{number}").into();
                run(Op::Put(PutRequest { key, value, lease, ..PutRequest::default() }));
            }
            run(Op::Revoke(LeaseRequest { id: lease }));
        }
        self.store.write().unwrap();
    }

    fn database(&self) -> &Arc<Database> {
        &self.store.database
    }

    fn put(&mut self, keys: impl IntoIterator<Item = usize>) {
        for key in keys {
            let (key, value) = (format!("{key:04}").into(), Bytes::from_static(&VALUE));
            let put = commands::Op::Put(Put { key, value, prev_kv: false });
            native::apply(&mut self.store, LogId::ORIGIN, &put, Context::of(&Rules::CURRENT))
                .unwrap();
        }
        self.store.write().unwrap();
    }

    /// Releases everything that is superseded. Returns what the sweep has read.
    fn compact(&mut self) -> u64 {
        self.release_all();
        self.sweep(usize::MAX)
    }

    fn release_all(&mut self) {
        self.store.state.revision = self.store.state.revision.next();
        self.store.compact(self.store.state.revision).unwrap();
        self.store.write().unwrap();
    }

    /// More steps than a sweep has, with its pauses. It asks for another one after each.
    fn sweep_beside_a_reader(&self, sweep: &mut Sweep) {
        for _ in 0..200 {
            sweep.step(self.database(), TIME).unwrap();
        }
    }

    /// The bytes that this thread reads, and those of the files that RocksDB replaces.
    fn sweep(&self, steps_max: usize) -> u64 {
        let (database, mut sweep) = (self.database(), Sweep::in_steps_of(STEP_BYTES, Rank::new(1)));
        let before = self.files();
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut context = PerfContext::default();
        context.reset();
        for pause in std::iter::from_fn(|| sweep.step(database, TIME)).take(steps_max) {
            assert_eq!(pause, Duration::ZERO);
        }
        // RocksDB looks for work of its own when a reader ends, and when a file is added.
        drop(database.db().snapshot());
        database.flush().unwrap();
        database.db().wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        let after = self.files();
        let replaced = before.iter().filter(|(name, _)| !after.contains_key(*name));
        context.metric(PerfMetric::BlockReadByte) + replaced.map(|(_, bytes)| bytes).sum::<u64>()
    }

    /// The bytes of each table file.
    fn files(&self) -> BTreeMap<String, u64> {
        let files = self.database().db().live_files().unwrap().into_iter();
        let files = files.filter(|file| file.column_family_name == VERSIONS);
        files.map(|file| (file.name, file.size as u64)).collect()
    }

    fn versions(&self) -> u64 {
        let (mut versions, mut count) =
            (view(self.database(), None, Revision::ZERO).versions_once(None), 0);
        versions.seek(&[]);
        while versions.get().unwrap().is_some() {
            versions.next().unwrap();
            count += 1;
        }
        count
    }
}
