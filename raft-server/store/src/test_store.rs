//! Stores for unit tests.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use raft_core::ports::{DigestSink, StateDigest, StateMachine};
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_server_protocol::commands::{
    Command, DeleteRange, KeyRange, Op, Put, Revision, SessionId, SessionSerial,
};
use rocksdb::WriteBatch;
use tempfile::TempDir;

use crate::etcd_types::store;
use crate::format::layout;
use crate::format::layout::{STATE_KEY, State, Version};
use crate::format::value::Value;
use crate::machine::KvStateMachine;
use crate::options::KvOptions;
use crate::read::reader::KvReader;
use crate::storage::{Database, EMPTY, Family, StoreDirectory};

pub(crate) const IDENTITY: Identity = Identity {
    cluster: ClusterId(7),
    group: GroupId(1),
    node: NodeId(1),
    incarnation: Incarnation(1),
};
const OPTIONS: KvOptions = KvOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 1 << 20 };

/// A store that applies commands.
pub(crate) struct TestStore {
    pub(crate) machine: KvStateMachine,
    last: LogId,
    dir: TempDir,
}

impl TestStore {
    pub(crate) fn new() -> Self {
        let dir = raft_server_fixtures::scratch::directory();
        let machine = KvStateMachine::open(dir.path(), IDENTITY, &OPTIONS).unwrap();
        Self { machine, last: LogId::ORIGIN, dir }
    }

    /// Closes it and opens it again.
    pub(crate) fn reopened(self) -> Self {
        self.reopened_after(WriteBatch::default())
    }

    /// The same, with a change of its records in between.
    pub(crate) fn reopened_after(self, batch: WriteBatch) -> Self {
        let Self { machine, last, dir } = self;
        drop(machine);
        if !batch.is_empty() {
            let (_lock, directory) = StoreDirectory::open(dir.path(), &IDENTITY).unwrap();
            let (database, _) = Database::open(directory, &OPTIONS).unwrap();
            database.write_samples(batch).unwrap();
            database.flush().unwrap();
        }
        let machine = KvStateMachine::open(dir.path(), IDENTITY, &OPTIONS).unwrap();
        Self { machine, last, dir }
    }

    pub(crate) fn reader(&self) -> KvReader {
        self.machine.reader()
    }

    /// The digests that commands request from now on.
    pub(crate) fn digests(&mut self) -> Receiver<Option<StateDigest>> {
        let (sender, ends) = mpsc::channel();
        self.machine.defer_digests(Arc::new(Ends(sender)));
        ends
    }

    pub(crate) fn put(&mut self, key: &str, value: &str) {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        self.run(Op::Put(Put { key, value, prev_kv: false }));
    }

    /// Gives each key a value, with one revision for each and a flush for many.
    pub(crate) fn put_all(&mut self, keys: impl IntoIterator<Item = String>, value: &'static str) {
        for key in keys {
            let put = Put { key: key.into(), value: value.into(), prev_kv: false };
            self.stage(&Command::without_session(Op::Put(put)));
            if self.last.index.get().is_multiple_of(100) {
                self.machine.flush(self.last).unwrap();
            }
        }
        self.machine.flush(self.last).unwrap();
    }

    pub(crate) fn delete(&mut self, range: KeyRange) {
        self.run(Op::DeleteRange(DeleteRange { range, prev_kv: false }));
    }

    pub(crate) fn compact(&mut self, revision: Revision) {
        self.run(Op::Compact(revision));
    }

    pub(crate) fn run(&mut self, op: Op) {
        self.apply(&Command::without_session(op));
    }

    /// Opens a session for an operation, whose output the store keeps.
    pub(crate) fn run_in_session(&mut self, op: Op) {
        self.run(Op::OpenSession);
        let session = SessionSerial { session: SessionId(self.last.index.get()), serial: 1 };
        self.apply(&Command { session: Some(session), op });
    }

    /// Applies a command of version 3.
    pub(crate) fn run_etcd(&mut self, op: store::command::Op) {
        self.last = LogId::new(Term(1), LogIndex(self.last.index.get() + 1));
        let command = store::Command { account: None, op: Some(op) };
        self.machine.apply(self.last, &command.to_bytes()).unwrap();
        self.machine.flush(self.last).unwrap();
    }

    fn apply(&mut self, command: &Command) {
        self.stage(command);
        self.machine.flush(self.last).unwrap();
    }

    /// Applies a command without a flush.
    pub(crate) fn stage(&mut self, command: &Command) {
        self.last = LogId::new(Term(1), LogIndex(self.last.index.get() + 1));
        self.machine.apply(self.last, &command.encode()).unwrap();
    }
}

struct Ends(Sender<Option<StateDigest>>);

impl DigestSink for Ends {
    fn begin(&self, _: LogIndex) {}

    fn end(&self, _: LogIndex, digest: Option<StateDigest>) {
        let _ = self.0.send(digest);
    }
}

/// A database without background threads.
pub(crate) struct TestDatabase {
    database: Database,
    dir: TempDir,
}

impl TestDatabase {
    pub(crate) fn new() -> Self {
        Self::open(raft_server_fixtures::scratch::directory())
    }

    fn open(dir: TempDir) -> Self {
        let (_, directory) = StoreDirectory::open(dir.path(), &IDENTITY).unwrap();
        let (database, _) = Database::open(directory, &OPTIONS).unwrap();
        Self { database, dir }
    }

    /// Closes it and opens it again.
    pub(crate) fn reopened(self) -> Self {
        let Self { database, dir } = self;
        database.flush().unwrap();
        drop(database);
        Self::open(dir)
    }

    pub(crate) fn into_parts(self) -> (Database, TempDir) {
        (self.database, self.dir)
    }

    pub(crate) const fn database(&self) -> &Database {
        &self.database
    }

    /// Writes a key at a revision, which must rise.
    pub(crate) fn write(&self, key: &str, revision: u64) {
        let mut batch = WriteBatch::default();
        let at = Revision(revision);
        let mut record = Vec::new();
        Version { created: at, modified: at, version: 1, lease: None, value: Value::Inline(b"v") }
            .encode(&mut record);
        let versions = &self.database().family(Family::Versions);
        batch.put_cf_with_ts(versions, key, layout::timestamp(at), &record);
        self.write_state(batch, revision, 0);
    }

    /// Writes that the store is compacted at its newest revision.
    pub(crate) fn write_compaction(&self, revision: u64) {
        self.write_state(WriteBatch::default(), revision, revision);
    }

    fn write_state(&self, mut batch: WriteBatch, revision: u64, compact_revision: u64) {
        let state = State {
            applied: LogId::new(Term(1), LogIndex(revision)),
            revision: Revision(revision),
            compact_revision: Revision(compact_revision),
            ..State::default()
        };
        batch.put(STATE_KEY, state.encode());
        self.database().write(batch, &EMPTY, &state).unwrap();
    }
}
