//! Digests of the store, for which a command asks. They are read from the disk, so that they reveal a damaged or
//! altered file, and on a thread of their own.
//!
//! A digest covers what all members have alike at one entry: the revisions, every version that can be read, leases,
//! users and roles. It leaves out what they free at different times, and what an earlier release writes otherwise:
//! sessions, the index of changes, members, alarms and the retention.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::LogIndex;
use raft_core::ports::{DigestSink, StateDigest};
use rocksdb::{DBRawIteratorWithThreadMode, ErrorKind, ReadOptions};

use crate::error::ReadError;
use crate::etcd_types::store::Status;
use crate::format::engine::Db;
use crate::format::layout::State;
use crate::format::record_keys::{ATTACHED, LEASE, ROLE, STATUS, TABLES, USER};
use crate::read::hash::Hash;
use crate::read::reader::view;
use crate::storage::{Database, PinnedValues, Versions};
use crate::tables::table_set::decode;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::digests";

/// The digest of a store that fails its own checksums, or has a record that does not decode. No other has its value.
pub const DAMAGED_DIGEST: StateDigest = StateDigest { version: VERSION, value: u64::MAX };

/// Rises when the digest of a state changes, also by a new field in a record that an earlier release drops.
const VERSION: u32 = 1;
/// How fast the store is read at most.
const BYTES_PER_SECOND: u64 = 64 << 20;
/// What is read between two pauses.
const STEP_BYTES: u64 = 1 << 20;
/// What a record counts for in addition to its bytes: small ones cost processor time.
const RECORD_BYTES: u64 = 128;

/// How long the digest of a store of this size takes, approximately, if its disk is fast and its values are large.
#[must_use]
pub const fn digest_time(size_bytes: u64) -> Duration {
    Duration::from_millis(size_bytes / (BYTES_PER_SECOND / 1000))
}

/// Computes one digest at a time.
#[derive(Default)]
pub(crate) struct Digests {
    /// `None` outside of a node.
    pub(crate) sink: Option<Arc<dyn DigestSink>>,
    /// The thread ends early when the sender is dropped.
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Digests {
    /// Begins the digest of what is written, instead of an earlier one. Returns once later writes do not affect it.
    pub(crate) fn begin(&mut self, database: &Arc<Database>, index: LogIndex) {
        let Some(sink) = self.sink.clone() else { return };
        let earlier = self.running.take().map(|(_, thread)| thread);
        let ((wanted, is_wanted), (opened, is_open)) = (mpsc::channel(), mpsc::channel::<()>());
        sink.begin(index);
        let (database, own_sink) = (Arc::clone(database), Arc::clone(&sink));
        let compute = move || {
            let scan = Scan::open(&database);
            drop(opened);
            // Its panic was reported, and has only cost its digest.
            let _ = earlier.map(JoinHandle::join);
            let mut pace = Pace::new(is_wanted, BYTES_PER_SECOND);
            let hashed = scan.and_then(|scan| scan.hash(&mut pace));
            own_sink
                .end(index, digest_of(hashed.inspect_err(|error| database.damage().note(error))));
        };
        match thread::Builder::new().name("kv-digest".to_owned()).spawn(compute) {
            Ok(thread) => self.running = Some((wanted, thread)),
            Err(error) => {
                tracing::warn!(target: TARGET, %error, "this member is left out of a corruption check");
                sink.end(index, None);
            }
        }
        // It fails when the sender is dropped.
        let _ = is_open.recv();
    }

    /// Gives the digest up, and waits until its thread has released the database.
    pub(crate) fn stop(&mut self) {
        let thread = self.running.take().map(|(_, thread)| thread);
        let _ = thread.map(JoinHandle::join);
    }
}

/// A failure that says nothing about the data, such as a lack of file descriptors, gives no digest.
fn digest_of(hashed: Result<Option<u32>, ReadError>) -> Option<StateDigest> {
    let error = match hashed {
        Ok(hash) => return hash.map(|it| StateDigest { version: VERSION, value: it.into() }),
        Err(error) => error,
    };
    let is_damaged = match &error {
        ReadError::Io { source, .. } => source.kind() == ErrorKind::Corruption,
        ReadError::Corrupt { .. } => true,
    };
    tracing::error!(target: TARGET, %error, "a corruption check cannot read the store");
    is_damaged.then_some(DAMAGED_DIGEST)
}

/// The store at one moment. An iterator keeps the files that it began with, so no sweep affects it, and none waits.
struct Scan<'a> {
    state: State,
    versions: Versions<'a>,
    values: PinnedValues<'a>,
    tables: DBRawIteratorWithThreadMode<'a, Db>,
}

impl<'a> Scan<'a> {
    /// No write may be in progress.
    fn open(database: &'a Database) -> Result<Self, ReadError> {
        let state = database.state(None)?;
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_upper_bound(TABLES[1]);
        let tables = database.db().raw_iterator_opt(options);
        let versions = view(database, None, state.compact_revision).versions_once(None);
        Ok(Self { state, versions, values: PinnedValues::new(database.db()), tables })
    }

    /// `None` if it is no longer wanted. It does not read ahead, which would exceed its pace.
    fn hash(self, pace: &mut Pace) -> Result<Option<u32>, ReadError> {
        let Self { state, mut versions, mut values, mut tables } = self;
        let mut hash = Hash::new(state.compact_revision, state.revision);
        hash.number(state.keys);
        versions.seek(&[]);
        while let Some(written) = versions.get()? {
            hash.written(&written, &mut values)?;
            if !pace.admits(written.key.len() + written.version.map_or(0, |it| it.value.len())) {
                return Ok(None);
            }
            versions.next()?;
        }
        tables.seek(TABLES[0]);
        while let Some((key, value)) = tables.item() {
            match key.get(TABLES[0].len()).copied() {
                Some(ATTACHED | LEASE | ROLE | USER) => {
                    hash.bytes(key);
                    hash.bytes(value);
                }
                Some(STATUS) => {
                    // Earlier releases drop the other fields when they write this record.
                    let Status { indexed_after, is_auth_enabled, auth_revision, .. } =
                        decode(value)?;
                    for number in [indexed_after, is_auth_enabled.into(), auth_revision] {
                        hash.number(number);
                    }
                }
                Some(_) | None => {}
            }
            if !pace.admits(key.len() + value.len()) {
                return Ok(None);
            }
            tables.next();
        }
        tables.status().map_err(|source| ReadError::io("reading the tables", source))?;
        Ok(Some(hash.finish()))
    }
}

/// Limits the rate of a scan. A step that was slow does not permit the next ones to be faster.
struct Pace {
    is_wanted: Receiver<()>,
    bytes_per_second: u64,
    step_began: Instant,
    step_bytes: u64,
}

impl Pace {
    fn new(is_wanted: Receiver<()>, bytes_per_second: u64) -> Self {
        Self { is_wanted, bytes_per_second, step_began: Instant::now(), step_bytes: 0 }
    }

    /// Counts a record, and pauses at the end of a step. Returns whether the scan goes on.
    fn admits(&mut self, bytes: usize) -> bool {
        self.step_bytes += bytes as u64 + RECORD_BYTES;
        if self.step_bytes < STEP_BYTES {
            return true;
        }
        let due = Duration::from_micros(self.step_bytes * 1_000_000 / self.bytes_per_second);
        let waited = self.is_wanted.recv_timeout(due.saturating_sub(self.step_began.elapsed()));
        (self.step_began, self.step_bytes) = (Instant::now(), 0);
        waited == Err(RecvTimeoutError::Timeout)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::ports::StateMachine;
    use raft_server_protocol::commands::{self, Command, KeyRange, Put, Revision};
    use raft_server_protocol::settings::Retention;

    use super::*;
    use crate::etcd_types::etcd::Empty;
    use crate::etcd_types::follow::Following;
    use crate::etcd_types::store::command::Op;
    use crate::etcd_types::store::{Lease, Member};
    use crate::format::layout::{self, Version};
    use crate::format::record_keys;
    use crate::format::value::Value;
    use crate::storage::Family;
    use crate::test_store::TestStore;

    fn request(store: &mut TestStore) -> Receiver<Option<StateDigest>> {
        let ends = store.digests();
        store.run_etcd(Op::Check(Empty {}));
        ends
    }

    fn digest(store: &mut TestStore) -> StateDigest {
        request(store).recv().unwrap().unwrap()
    }

    fn database(store: &mut TestStore) -> Arc<Database> {
        Arc::clone(&store.machine.store_mut().database)
    }

    /// `kept` is written at revision 2.
    fn with_history() -> TestStore {
        let mut store = TestStore::new();
        store.run_etcd(Op::Grant(Lease { id: 5, ttl: 9, ..Lease::default() }));
        for (key, value) in [("kept", "right"), ("a", "1"), ("gone", "1"), ("a", "2")] {
            store.put(key, value);
        }
        store.delete(KeyRange::Key("gone".into()));
        store.put("a", "3");
        store
    }

    /// The next sweep, and the next write, begin while the digest is computed.
    #[test]
    fn digest_depends_on_no_sweep_restore_later_write_or_member() {
        let [mut store, mut other] = [with_history(), with_history()];
        store.compact(Revision(6));
        let expected = digest(&mut store);
        other.compact(Revision(6));
        other.run_etcd(Op::Publish(Member { node: 2, ..Member::default() }));
        let swept = database(&mut other);
        let scan = Scan::open(&swept).unwrap();
        assert_eq!(digest(&mut other), expected);

        let mut restored = TestStore::new();
        let mut captured = store.machine.capture().unwrap();
        restored.machine.restore(store.machine.applied_id(), &mut *captured).unwrap();
        let (_wanted, is_wanted) = mpsc::channel();
        let mut pace = Pace::new(is_wanted, BYTES_PER_SECOND);
        let of_restored = Scan::open(&database(&mut restored)).unwrap().hash(&mut pace);
        assert_eq!(digest_of(of_restored), Some(expected));

        let ends = request(&mut other);
        other.put("a", "4");
        other.compact(Revision(8));
        // The sweep of the store may have done that.
        let _ = swept.release_versions(Revision(8));
        swept.compact_versions(b"", None);
        assert_eq!(ends.recv().unwrap(), Some(expected));
        assert_eq!(digest_of(scan.hash(&mut pace)), Some(expected));
        assert_ne!(digest(&mut other), expected);
    }

    /// Members write their batches after different commands.
    #[test]
    fn store_that_follows_a_source_is_checked_with_its_staged_changes_and_can_be_named() {
        let [mut written, mut staged] = [with_history(), with_history()];
        let put = Put { key: "b".into(), value: "1".into(), prev_kv: false };
        written.run(commands::Op::Put(put.clone()));
        staged.stage(&Command::without_session(commands::Op::Put(put)));
        for store in [&mut written, &mut staged] {
            database(store).tables_mut().following = Some(Following::default());
        }
        assert_eq!(digest(&mut staged), digest(&mut written));
        staged.run_etcd(Op::Differs(2));
        assert!(staged.reader().tables(|tables| tables.differs(2)));
    }

    /// A member that has run release 0.1.1 for a while may have lost it.
    #[test]
    fn digest_leaves_out_the_retention_but_not_the_rest_of_its_record() {
        let mut store = with_history();
        let without = digest(&mut store);
        store.machine.store_mut().retain(Some(Retention::Revisions(5)));
        assert_eq!(digest(&mut store), without);
        database(&mut store).tables_mut().users.is_enabled = true;
        store.machine.store_mut().retain(None);
        assert_ne!(digest(&mut store), without);
    }

    #[test]
    fn digest_reveals_an_altered_value_a_lost_lease_and_a_damaged_file() {
        let mut store = with_history();
        let (database, right) = (database(&mut store), digest(&mut store));
        let (db, at) = (database.db(), Revision(2));
        let alter = |value| {
            let mut record = Vec::new();
            Version {
                created: at,
                modified: at,
                version: 1,
                lease: None,
                value: Value::Inline(value),
            }
            .encode(&mut record);
            let versions = &database.family(Family::Versions);
            db.put_cf_with_ts(versions, "kept", layout::timestamp(at), record).unwrap();
        };
        alter(b"wrong");
        let altered = digest(&mut store);
        assert_ne!(altered, right);
        db.delete(record_keys::table(LEASE, &5_i64.to_be_bytes())).unwrap();
        assert_ne!(digest(&mut store), altered);

        database.flush().unwrap();
        let files = db.live_files().unwrap();
        let file = files.iter().find(|it| it.column_family_name == layout::VERSIONS).unwrap();
        let path = db.path().join(file.name.trim_start_matches('/'));
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[10] ^= 1;
        std::fs::write(path, bytes).unwrap();
        assert_eq!(digest(&mut store), DAMAGED_DIGEST);
    }

    #[test]
    fn member_stays_named_in_its_cluster_and_not_in_one_that_begins_with_its_state() {
        let mut store = with_history();
        store.run_etcd(Op::Differs(2));
        assert_eq!(store.machine.durable_applied(), Ok(store.machine.applied_id().index));
        store.run_etcd(Op::Publish(Member { node: 2, ..Member::default() }));
        let (last, mut other) = (store.machine.applied_id(), TestStore::new());
        other.machine.restore(last, &mut *store.machine.capture().unwrap()).unwrap();
        assert!(other.reader().tables(|tables| tables.differs(2)));
        other.machine.import(last, &mut *store.machine.capture().unwrap()).unwrap();
        assert!(!other.reopened().reader().tables(|tables| tables.differs(2)));
    }

    #[test]
    fn scan_pauses_after_each_step_and_ends_when_it_is_not_wanted() {
        let ((wanted, is_wanted), began) = (mpsc::channel(), Instant::now());
        let (mut pace, step) = (Pace::new(is_wanted, 50 * STEP_BYTES), 1 << 20);
        assert!(pace.admits(step));
        assert!(began.elapsed() >= Duration::from_millis(20));
        drop(wanted);
        assert!(!pace.admits(step));
    }
}
