//! The rules of a state machine on the store. A crash loses everything that is in memory only.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex};
use raft_server_protocol::commands::{
    Command, Compare, Expected, KeyRange, Op, Projection, Query, RangeRequest, Relation, Revision,
    SessionId, SessionSerial, Txn, TxnOp,
};
use raft_server_store::{KvOptions, KvStateMachine};
use raft_testkit::suite::state_machine::StateMachineFactory;
use tempfile::TempDir;

use super::crash_image;
use super::store::{IDENTITY, OPTIONS, bytes, delete, put};

/// RocksDB writes no table files on its own, so that a crash loses every write since the last flush.
const LARGE_BUFFERS: KvOptions = KvOptions { write_buffer_bytes: 8 << 20, ..OPTIONS };

/// A store that crashes when it is dropped.
struct CrashingStore {
    machine: Option<KvStateMachine>,
    directory: PathBuf,
    options: KvOptions,
}

impl CrashingStore {
    fn machine(&mut self) -> &mut KvStateMachine {
        self.machine.as_mut().expect("absent only while it is dropped")
    }
}

impl Drop for CrashingStore {
    fn drop(&mut self) {
        let crashed = crash_image::take(&self.directory, &self.options);
        // Closing writes what is in memory.
        self.machine = None;
        fs::remove_dir_all(&self.directory).unwrap();
        fs::rename(crashed.path(), &self.directory).unwrap();
    }
}

impl StateMachine for CrashingStore {
    raft_core::without! { replays_to apply_membership state_digest initial_digest defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.machine().applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.machine().durable_applied()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.machine().apply(id, command)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.machine().flush(applied)
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.as_ref().map_or(0, StateMachine::staged_bytes)
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.machine().query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.machine().capture()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.machine().capture_files()
    }

    fn state_check(&self) -> Option<StateCheck> {
        self.machine.as_ref()?.state_check()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.machine().restore(applied, source)
    }
}

struct Stores {
    directory: TempDir,
    options: KvOptions,
}

impl Stores {
    fn new(options: KvOptions) -> Self {
        Self { directory: raft_server_fixtures::scratch::directory(), options }
    }
}

impl StateMachineFactory for Stores {
    type Machine = CrashingStore;

    fn open(&mut self) -> CrashingStore {
        let directory = self.directory.path().to_owned();
        let machine = KvStateMachine::open(&directory, IDENTITY, &self.options).unwrap();
        CrashingStore { machine: Some(machine), directory, options: self.options }
    }

    fn command(&self, number: u64) -> Bytes {
        command(number).encode()
    }

    fn queries(&self) -> Vec<Bytes> {
        let at = |revision| {
            Query::Range(RangeRequest {
                revision: Some(Revision(revision)),
                projection: Projection::KeysAndValues,
                ..RangeRequest::new(KeyRange::all())
            })
        };
        let queries = [
            Query::Range(RangeRequest::new(KeyRange::all())),
            Query::Hash(None),
            at(10),
            at(50),
            at(80),
        ];
        queries.iter().map(Query::encode).collect()
    }
}

/// Commands of every kind. The session that command `n` opens has the id `n`, because the suite
/// puts it at index `n`.
fn command(number: u64) -> Command {
    let in_session = |session: u64, serial: u64| {
        let session = Some(SessionSerial { session: SessionId(session), serial });
        Command { session, op: put("session", &serial.to_string()) }
    };
    let key = |number: u64| format!("k{}", number % 13);
    let op = match number % 20 {
        1 => Op::OpenSession,
        2 => return in_session(number - 1, number),
        // A retry of a command that is twenty-one commands old, perhaps in a captured state.
        3 => return in_session(number.saturating_sub(22), number.saturating_sub(21)),
        7 => delete(KeyRange::Key(bytes(&key(number)))),
        10 => Op::Compact(Revision(number / 3)),
        14 => delete(KeyRange::Prefix(bytes("k1"))),
        17 => Op::Txn(Txn {
            compare: vec![Compare {
                key: bytes(&key(number)),
                relation: Relation::Greater,
                expected: Expected::Version(1),
            }],
            then: vec![
                txn_put(&key(number), "then"),
                TxnOp::Range(RangeRequest::new(KeyRange::all())),
            ],
            otherwise: vec![txn_put(&key(number + 1), "otherwise")],
        }),
        _ => put(&key(number * 7), &format!("value {number}")),
    };
    Command::without_session(op)
}

fn txn_put(key: &str, value: &str) -> TxnOp {
    match put(key, value) {
        Op::Put(put) => TxnOp::Put(put),
        other => panic!("no put but {other:?}"),
    }
}

raft_testkit::state_machine_suite!(Stores::new(LARGE_BUFFERS));

/// The same with commands of both versions. The state of the tables shows in the outputs.
mod upgraded {
    use raft_server_store::etcd_types::etcd::{AlarmRequest, LeaseRequest, NameRequest};
    use raft_server_store::etcd_types::store::auth_change::Change;
    use raft_server_store::etcd_types::store::command::Op;
    use raft_server_store::etcd_types::store::{Command, Lease, Member};

    use super::super::version3::{auth, put};
    use super::{Bytes, CrashingStore, LARGE_BUFFERS, StateMachineFactory, Stores};

    struct Upgraded(Stores);

    impl StateMachineFactory for Upgraded {
        type Machine = CrashingStore;

        fn open(&mut self) -> CrashingStore {
            self.0.open()
        }

        fn command(&self, number: u64) -> Bytes {
            let lease = i64::try_from(number / 20 % 3 + 1).unwrap();
            let op = match number % 20 {
                5 => Op::Grant(Lease { id: lease, ttl: 5, ..Lease::default() }),
                6 | 8 => put(&format!("k{}", number % 13), lease),
                9 => put("leased", lease % 3 + 1),
                11 => auth(Change::AddRole(NameRequest { name: format!("role{}", number % 3) })),
                12 => Op::Revoke(LeaseRequest { id: (lease + 1) % 3 + 1 }),
                15 => Op::Publish(Member { node: number % 3, ..Member::default() }),
                16 | 19 => Op::Alarm(AlarmRequest {
                    action: if number % 20 == 16 { 1 } else { 2 },
                    member_id: 1,
                    alarm: 1,
                }),
                18 => put("refused by the alarm", 0),
                _ => return self.0.command(number),
            };
            Command { account: None, op: Some(op) }.to_bytes()
        }

        fn queries(&self) -> Vec<Bytes> {
            self.0.queries()
        }
    }

    raft_testkit::state_machine_suite!(Upgraded(Stores::new(LARGE_BUFFERS)));
}
