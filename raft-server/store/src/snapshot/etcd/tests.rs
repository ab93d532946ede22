//! Stores that are exported and imported again, and files that this store does not write.

use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;
use prost::Message;
use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, Term};
use raft_server_fixtures::etcd_requests::txn;
use raft_server_protocol::commands;
use raft_server_protocol::commands::{KeyRange, Revision};

use super::bolt::BoltWriter;
use super::schema::{self, Position};
use super::scratch::ScratchFile;
use super::{EtcdSnapshot, EtcdSnapshotError, ImportedState};
use crate::access::LOCKED;
use crate::etcd_types::Interval;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::{
    CompactionRequest, DeleteRangeRequest, Event, KeyValue, LeaseRequest, NameRequest, Permission,
    PutRequest, RoleGrantPermissionRequest, UserAddOptions, UserAddRequest, UserGrantRoleRequest,
};
use crate::etcd_types::store::auth_change::Change;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::store::{AuthChange, Command, Lease, Role};
use crate::test_store::TestStore;
use crate::{CapturedSummary, EventFilter, History, HistoryBytes, KvReader, Waiting};

const PAGE_BYTES: usize = 4096;
const LEASES: [i64; 4] = [-7, 1, 2, i64::MAX];

fn key(rng: &mut Rng) -> Bytes {
    (0..rng.usize(1..4)).map(|_| [0, 1, b'a', 0xff][rng.usize(..4)]).collect()
}

fn value(rng: &mut Rng) -> Bytes {
    let length = [0, 3, 200, 3_000, 3_000, 70_000][rng.usize(..5) + usize::from(rng.u8(..9) == 0)];
    vec![rng.u8(..); length].into()
}

fn old_command(rng: &mut Rng) -> Bytes {
    let op = if rng.u8(..5) == 0 {
        let range = KeyRange::Span { start: key(rng), end: key(rng) };
        commands::Op::DeleteRange(commands::DeleteRange { range, prev_kv: false })
    } else {
        commands::Op::Put(commands::Put { key: key(rng), value: value(rng), prev_kv: false })
    };
    commands::Command::without_session(op).encode()
}

fn command(rng: &mut Rng, newest: Revision) -> Bytes {
    let id = LEASES[rng.usize(..LEASES.len())];
    let lease = if rng.bool() { id } else { 0 };
    let put = PutRequest { key: key(rng), value: value(rng), lease, ..Default::default() };
    let delete = DeleteRangeRequest { key: put.key.clone(), ..Default::default() };
    let op = match rng.u8(..100) {
        0..8 => Op::Grant(Lease { id, ttl: rng.i64(2..99), ..Default::default() }),
        8 => Op::Revoke(LeaseRequest { id }),
        9..12 => Op::DeleteRange(DeleteRangeRequest { range_end: key(rng), ..delete }),
        12 => {
            let revision = newest.field() - rng.i64(0..2) * rng.i64(0..40);
            Op::Compact(CompactionRequest { revision, physical: false })
        }
        13..25 => Op::Auth(AuthChange { change: Some(auth_change(rng)) }),
        // One revision changes keys in any order, and one of them twice.
        25..45 => {
            let other = PutRequest { key: key(rng), ..Default::default() };
            let mut ops = [put, other].map(Request::RequestPut).to_vec();
            ops.insert(rng.usize(..3), Request::RequestDeleteRange(delete));
            Op::Txn(txn(ops))
        }
        _ => Op::Put(put),
    };
    Command { account: None, op: Some(op) }.to_bytes()
}

fn auth_change(rng: &mut Rng) -> Change {
    let [name, role] = [(); 2].map(|()| rng.u8(..3).to_string());
    match rng.u8(..4) {
        0 => {
            let hashed_password = ["", "h", LOCKED][rng.usize(..3)].to_owned();
            Change::AddUser(UserAddRequest { name, hashed_password, ..Default::default() })
        }
        1 => Change::AddRole(NameRequest { name }),
        2 => Change::GrantRole(UserGrantRoleRequest { user: name, role }),
        _ => {
            let perm = Permission { perm_type: rng.i32(0..3), key: key(rng), range_end: key(rng) };
            Change::GrantPermission(RoleGrantPermissionRequest { name, perm: Some(perm) })
        }
    }
}

fn exported(reader: &KvReader) -> Vec<u8> {
    let (mut file, mut bytes) =
        (reader.export("3.6.0", 0, &Waiting::default()).unwrap(), Vec::new());
    while let Some((part, _)) = file.next_part().unwrap() {
        bytes.extend_from_slice(&part);
    }
    bytes
}

fn converted(file: &[u8]) -> Result<ImportedState, EtcdSnapshotError> {
    let directory = raft_server_fixtures::scratch::directory();
    let path = directory.path().join("snapshot");
    std::fs::write(&path, file).unwrap();
    EtcdSnapshot::open(&path, drop)?.convert(directory.path(), drop)
}

fn imported(file: &[u8]) -> TestStore {
    let (mut state, mut store) = (converted(file).unwrap(), TestStore::new());
    store.machine.import(state.summary().applied, &mut state).unwrap();
    store
}

fn events(reader: &KvReader, mut from: Revision) -> Vec<Event> {
    let keys = Interval { start: Bytes::new(), end: None };
    let filter = EventFilter { keys, has_puts: true, has_deletions: true, has_previous: true };
    let mut all = Vec::new();
    while from <= reader.revision() {
        let span = (from, reader.revision());
        let bytes = HistoryBytes { part: usize::MAX, revision_max: usize::MAX };
        match reader.history(&filter, span, bytes, &Waiting::default()).unwrap() {
            History::Events { events, up_to } => {
                all.extend(events);
                from = up_to.next();
            }
            other @ (History::Compacted(_) | History::TooLarge(_)) => panic!("{other:?}"),
        }
    }
    all
}

/// Everything but the history.
fn description(reader: &KvReader) -> String {
    let database = reader.database();
    let (state, tables) = (database.state(None).unwrap(), database.tables());
    let leases = LEASES.map(|id| {
        let keys = database.attached_keys(id, &[], usize::MAX, u64::MAX).unwrap();
        (tables.leases.get(id).map(|lease| lease.ttl), keys)
    });
    let users = tables.users.users.values().map(|it| (&it.name, &it.password_hash, &it.roles));
    let auth = (users.collect::<Vec<_>>(), &tables.users.roles, tables.users.revision);
    let hashes = [state.compact_revision, state.revision].map(|at| reader.hash(Some(at)).unwrap());
    format!("{:?}", (state.revision, state.compact_revision, state.keys, leases, auth, hashes))
}

#[test]
fn imported_store_is_the_exported_one() {
    for seed in 0..6 {
        println!("seed {seed}");
        let (mut rng, mut store) = (Rng::with_seed(seed), TestStore::new());
        // With the last seed the store is never upgraded.
        let (upgrade, commands) = (seed * 40, if seed % 2 == 0 { 400 } else { seed * 25 + 60 });
        for index in 1..=commands {
            let id = LogId::new(Term(1), LogIndex(index));
            let newest = store.reader().revision();
            let next =
                if index < upgrade { old_command(&mut rng) } else { command(&mut rng, newest) };
            store.machine.apply(id, &next).unwrap();
            store.machine.flush(id).unwrap();
        }
        let (original, file) = (store.reader(), exported(&store.reader()));
        let other = imported(&file);
        let copy = other.reader();
        assert_eq!(description(&copy), description(&original));
        let compacted = original.database().state(None).unwrap().compact_revision;
        let is_indexed = original.tables(|it| it.indexed_after.is_some_and(|it| it < compacted));
        let from = if is_indexed { compacted } else { compacted.next() };
        assert!(events(&copy, from) == events(&original, from), "the events differ");
        assert!(exported(&copy) == file, "the second export differs");
    }
}

/// `etcdutl snapshot status` prints it. A page has each value directly after its key.
#[test]
fn export_names_the_storage_version() {
    let mut store = TestStore::new();
    store.put("a", "1");
    let record = b"storageVersion3.6.0";
    assert!(exported(&store.reader()).windows(record.len()).any(|it| it == record));
}

fn temporary_directories(reader: &KvReader) -> usize {
    let database = reader.database();
    let entries = database.directory().path().parent().map(Path::read_dir).unwrap().unwrap();
    entries.flatten().filter(|it| it.file_name().to_string_lossy().starts_with("capture-")).count()
}

#[test]
fn export_that_ends_in_any_way_leaves_no_files() {
    let mut store = TestStore::new();
    store.put("a", "1");
    let (reader, waiting) = (store.reader(), Waiting::default());
    let file = reader.export("3.6.0", 0, &waiting).unwrap();
    assert_eq!(temporary_directories(&reader), 1);
    drop(file);
    assert!(matches!(
        reader.export("3.6.0", u64::MAX, &waiting),
        Err(EtcdSnapshotError::NoSpace { .. })
    ));
    waiting.end();
    assert!(matches!(reader.export("3.6.0", 0, &waiting), Err(EtcdSnapshotError::Abandoned)));
    assert_eq!(temporary_directories(&reader), 0);
}

pub(super) type Bucket = (&'static str, Vec<(Vec<u8>, Vec<u8>)>);

/// A database without a hash.
pub(super) fn database(buckets: Vec<Bucket>) -> Vec<u8> {
    let directory = raft_server_fixtures::scratch::directory();
    let path = directory.path().join("db");
    let mut writer = BoltWriter::new(ScratchFile::create(path.clone(), 0).unwrap()).unwrap();
    for (name, records) in buckets {
        records.into_iter().for_each(|(key, value)| writer.put(key, value).unwrap());
        writer.end_bucket(name).unwrap();
    }
    writer.finish().unwrap();
    std::fs::read(path).unwrap()
}

#[test]
fn members_of_etcd_are_read_with_and_without_a_name() {
    let records = [
        r#"{"id":1,"peerURLs":["http://a:1"],"name":"a","clientURLs":["http://a:2"]}"#,
        r#"{"id":2,"peerURLs":["http://b:1"],"isLearner":true}"#,
    ];
    let records = (1..).zip(records).map(|(id, record)| (vec![id], record.into())).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, database(vec![(schema::MEMBERS, records)])).unwrap();
    let expected = [("a", "http://a:1"), ("", "http://b:1")];
    let expected = expected.map(|(name, url)| (name.to_owned(), vec![url.to_owned()]));
    assert_eq!(EtcdSnapshot::members(file.path()).unwrap(), expected);
}

fn position(revision: u64) -> Vec<u8> {
    Position { revision: Revision(revision), ..Position::default() }.encode()
}

/// A version of a key that was created at revision 2.
fn version(key: &'static str, revision: u64, value_bytes: usize) -> (Vec<u8>, Vec<u8>) {
    let (mod_revision, value) = (Revision(revision).field(), vec![7; value_bytes].into());
    let (key, version) = (key.into(), mod_revision - 1);
    let version = KeyValue { key, create_revision: 2, mod_revision, version, value, lease: 0 };
    (position(revision), version.encode_to_vec())
}

/// etcd's tools write such a file when they skip revisions.
#[test]
fn compaction_that_has_only_begun_is_completed_and_a_revision_may_lack_a_key() {
    let [finished, scheduled] = schema::COMPACTIONS.map(Vec::from);
    let keys = vec![version("a", 2, 1), version("a", 3, 1), (position(900), Vec::new())];
    let meta = vec![(finished, position(2)), (scheduled, position(800))];
    let mut state = converted(&database(vec![(schema::KEYS, keys), (schema::META, meta)])).unwrap();
    assert_eq!(state.summary().compact_revision, Revision(800));
    let captured = CapturedSummary::read(&mut state).unwrap();
    assert_eq!((captured.revision, captured.keys, captured.superseded), (Revision(900), 1, 0));
}

#[test]
fn users_get_neither_more_nor_fewer_rights() {
    let options = Some(UserAddOptions { no_password: true });
    let (name, roles) = ("u".to_owned(), vec!["s".to_owned(), "r".to_owned()]);
    let user = schema::User { name, password_hash: "h".to_owned(), roles, options };
    let permission = |(perm_type, key): (i32, &'static str)| Permission {
        perm_type,
        key: key.into(),
        range_end: Bytes::new(),
    };
    let permissions = [(0, "b"), (0, "a"), (9, "a"), (2, ""), (1, "b")].map(permission).into();
    let role = Role { name: "r".to_owned(), permissions };
    let store = imported(&database(vec![
        (schema::KEYS, Vec::new()),
        (schema::AUTH, vec![(schema::AUTH_ENABLED.into(), vec![1])]),
        (schema::USERS, vec![("u".into(), user.encode_to_vec())]),
        (schema::ROLES, vec![("r".into(), role.encode_to_vec())]),
    ]));
    store.reader().tables(|tables| {
        assert!(tables.users.is_enabled);
        assert_eq!(tables.users.users["u"].password_hash, "");
        assert_eq!(tables.users.users["u"].roles, ["r", "s"]);
        assert_eq!(tables.users.roles["r"].permissions, [(0, "a"), (2, "b")].map(permission));
    });
}

/// etcd lets such a user have a password again, and one that was added without a password never.
#[test]
fn emptied_password_is_imported_and_exported_as_etcd_stores_it() {
    let options = Some(UserAddOptions { no_password: false });
    let user = schema::User { name: "emptied".to_owned(), options, ..Default::default() };
    let user = user.encode_to_vec();
    let users = (schema::USERS, vec![("emptied".into(), user.clone())]);
    let store = imported(&database(vec![(schema::KEYS, Vec::new()), users]));
    store.reader().tables(|tables| assert_eq!(tables.users.users["emptied"].password_hash, LOCKED));
    assert!(exported(&store.reader()).windows(user.len()).any(|bytes| bytes == user));
}

#[test]
fn wrong_hash_and_truncation_are_reported() {
    let mut store = TestStore::new();
    store.put("a", "1");
    let mut file = exported(&store.reader());
    let refusal = |file: &[u8]| converted(file).unwrap_err().to_string();
    let end = file.len() - 32;
    assert_eq!(converted(&file[..end]).unwrap().summary().keys, 1);
    for (length, text) in [
        (0, "neither a file of"),
        (PAGE_BYTES, "truncated"),
        (end - PAGE_BYTES, "truncated"),
        (end - PAGE_BYTES + 32, "truncated"),
        (end + 31, "ends neither"),
    ] {
        assert!(refusal(&file[..length]).contains(text), "{length}: {}", refusal(&file[..length]));
    }
    file[end - 1] ^= 1;
    assert!(refusal(&file).contains("SHA-256"));
    assert!(refusal(&[7; 2 * PAGE_BYTES]).contains("neither a file of"));
    assert!(refusal(&database(Vec::new())).contains("neither a file of"));
}

/// Three leaves in pages 3 to 5, their branch in page 6, and the buckets in page 7.
fn small_tree() -> Vec<u8> {
    let file = database(vec![(schema::KEYS, (2..8).map(|at| version("a", at, 1_500)).collect())]);
    assert_eq!(file.len(), 8 * PAGE_BYTES);
    file
}

#[test]
fn cycles_and_huge_lengths_are_reported() {
    let original = small_tree();
    let changes: [(usize, usize, &[u8], &str); 10] = [
        (1, 60, &[9], "meta page"),
        (6, 24, &[6], "more than once"),
        (6, 40, &[3], "out of order"),
        (6, 24, &[0xff; 8], "refers to page"),
        (6, 10, &[0], "neither a branch nor a leaf"),
        (3, 0, &[4], "wrong number or length"),
        (3, 12, &[0xff; 4], "wrong number or length"),
        (3, 10, &[0xff; 2], "more elements"),
        (3, 28, &[0xff; 4], "wrong place"),
        (3, 36, &[16, 0], "wrong place"),
    ];
    for (page, offset, bytes, text) in changes {
        let mut file = original.clone();
        file[page * PAGE_BYTES + offset..][..bytes.len()].copy_from_slice(bytes);
        let refusal = converted(&file).unwrap_err().to_string();
        assert!(refusal.contains(text), "byte {offset} of page {page}: {refusal}");
    }
}

/// Without a hash a change may go unnoticed, but the state is then one that a node can restore.
#[test]
fn file_with_any_changed_byte_is_refused_or_gives_a_valid_state() {
    let (seed, original) = (1, small_tree());
    println!("seed {seed}");
    let (mut rng, mut refused) = (Rng::with_seed(seed), 0);
    for _ in 0..600 {
        let mut file = original.clone();
        for _ in 0..rng.usize(1..3) {
            file[rng.usize(3..8) * PAGE_BYTES + rng.usize(..80)] = rng.u8(..) >> rng.u8(..8);
        }
        match converted(&file) {
            Ok(mut state) => _ = CapturedSummary::read(&mut state).unwrap(),
            Err(_) => refused += 1,
        }
    }
    assert!((200..600).contains(&refused), "{refused} were refused");
}
