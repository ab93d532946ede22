//! Opening a store: the identity of its data, its format and its lock.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::ports::{ApplyError, StateMachine};
use raft_core::{ClusterId, Identity, LogId, LogIndex, NodeId, Term};
use raft_server_fixtures::background::wait_until;
use raft_server_protocol::commands::{Command, Op, Put, Revision, SessionSerial};
use raft_server_store::{KvOptions, KvStateMachine, OpenError};

use super::store::{IDENTITY, OPTIONS, Store, bytes, put};

fn snapshot_of(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for directory in [dir.to_owned(), dir.join("db")] {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                files.push((path.clone(), fs::read(path).unwrap()));
            }
        }
    }
    files.sort();
    files
}

/// A clean restart finds everything and replays nothing.
#[test]
fn reopened_store_returns_its_applied_index() {
    let mut store = Store::new();
    store.run(put("a", "1"));
    assert_eq!(store.crash_and_replay(), 0);
    assert_eq!(store.applied(), LogIndex(1));
    assert_eq!(store.get("a").unwrap().value, bytes("1"));
    assert_eq!(store.machine().reader().revision(), Revision(1));
}

/// An entry without a command moves the applied index and nothing else.
#[test]
fn flush_alone_moves_the_applied_index() {
    let mut store = Store::new();
    store.machine().flush(LogId::new(Term(3), LogIndex(9))).unwrap();
    store.close();
    store.open();
    assert_eq!(store.applied(), LogIndex(9));
    assert_eq!(store.machine().applied_id(), LogId::new(Term(3), LogIndex(9)));
}

/// Data of another node or cluster is refused. The error contains both identities, and no byte is
/// changed.
#[test]
fn data_of_another_node_is_refused_and_not_changed() {
    let mut store = Store::new();
    store.run(put("a", "1"));
    store.close();
    let before = snapshot_of(store.dir.path());
    let others =
        [Identity { node: NodeId(2), ..IDENTITY }, Identity { cluster: ClusterId(8), ..IDENTITY }];
    for other in others {
        let error = KvStateMachine::open(store.dir.path(), other, &OPTIONS).unwrap_err();
        assert!(
            matches!(error, OpenError::OtherIdentity { found: IDENTITY, expected, .. } if expected == other)
        );
        let checked = KvStateMachine::check(store.dir.path(), &other).unwrap_err();
        assert_eq!(checked.to_string(), error.to_string());
        let message = error.to_string();
        let named = |identity: &Identity| {
            message.contains(&format!("node {} ", identity.node))
                && message.contains(&identity.cluster.to_string())
        };
        assert!(named(&IDENTITY) && named(&other), "{message}");
        assert_eq!(snapshot_of(store.dir.path()), before);
    }
    KvStateMachine::check(store.dir.path(), &IDENTITY).unwrap();
}

/// A release that does not support the format must not change the data.
#[test]
fn other_format_is_refused_and_not_changed() {
    let mut store = Store::new();
    store.close();
    let path = store.dir.path().join("IDENTITY");
    let supported = fs::read_to_string(&path).unwrap();
    for other in [2, 6] {
        let body = supported.replace("raft-kv 3", &format!("raft-kv {other}"));
        let body = &body[..body.find("crc32c").unwrap()];
        let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
        fs::write(&path, text).unwrap();
        let before = snapshot_of(store.dir.path());
        let error = KvStateMachine::open(store.dir.path(), IDENTITY, &OPTIONS).unwrap_err();
        assert!(
            matches!(error, OpenError::OtherFormat { found, supported: 5, .. } if found == other),
            "{error}"
        );
        assert_eq!(snapshot_of(store.dir.path()), before);
    }
}

/// Without the file the identity of the data is unknown.
#[test]
fn missing_or_damaged_identity_is_refused() {
    let mut store = Store::new();
    store.close();
    let path = store.dir.path().join("IDENTITY");
    for damage in [&b"nonsense"[..], b"", b"\xff\xfe"] {
        fs::write(&path, damage).unwrap();
        let error = KvStateMachine::open(store.dir.path(), IDENTITY, &OPTIONS).unwrap_err();
        assert!(matches!(error, OpenError::DamagedIdentity { .. }), "{error}");
    }
    fs::remove_file(&path).unwrap();
    let error = KvStateMachine::open(store.dir.path(), IDENTITY, &OPTIONS).unwrap_err();
    assert!(matches!(error, OpenError::DamagedIdentity { .. }), "{error}");
}

/// A start that continued would use an empty database, or one that a crash has left.
#[test]
fn file_that_cannot_be_read_or_removed_is_named() {
    for name in ["DATABASE", "capture-1"] {
        let mut store = Store::new();
        store.close();
        let path = store.dir.path().join(name);
        match name {
            "DATABASE" => fs::create_dir(&path).unwrap(),
            _ => fs::write(&path, "").unwrap(),
        }
        let error = KvStateMachine::open(store.dir.path(), IDENTITY, &OPTIONS).unwrap_err();
        assert!(matches!(&error, OpenError::File { path: found, .. } if *found == path), "{error}");
    }
}

/// Two writers would corrupt the state.
#[test]
fn open_store_is_locked() {
    let mut store = Store::new();
    let error = KvStateMachine::open(store.dir.path(), IDENTITY, &OPTIONS).unwrap_err();
    assert!(matches!(error, OpenError::Locked { .. }), "{error}");
    store.close();
    store.open();
}

/// The node never passes an entry twice. The machine must not apply it a second time.
#[test]
#[should_panic(expected = "which is applied")]
fn applying_an_applied_entry_panics() {
    let mut store = Store::new();
    store.run(put("a", "1"));
    let command = store.commands().remove(0);
    let _ = store.machine().apply(LogId::new(Term(1), LogIndex(1)), &command);
}

/// A machine whose state is damaged must not continue with what it has in memory: the other nodes have
/// applied the command that failed.
#[test]
fn nothing_is_applied_or_written_after_a_failure_of_the_storage() {
    let mut store = Store::new();
    store.run(put("a", "damaged value"));
    store.close();
    damage(&store.dir.path().join("db"), b"damaged value");
    store.open();
    let id = |index| LogId::new(Term(1), LogIndex(index));
    let command = |name| Command::without_session(put(name, "")).encode();
    let failure = store.machine().apply(id(2), &command("a")).unwrap_err();
    assert!(matches!(failure, ApplyError::Storage(_)), "{failure}");
    let again = store.machine().apply(id(2), &command("b")).unwrap_err().to_string();
    assert!(again.contains("earlier failure"), "{again}");
    let machine = store.machine();
    machine.flush(id(2)).unwrap_err();
    machine.durable_applied().unwrap_err();
    assert!(machine.capture().is_err());
    assert_eq!(store.applied(), LogIndex(1));
}

/// Kept outputs can have gigabytes together. One is read for a retry only.
#[test]
fn start_does_not_read_kept_outputs() {
    let mut store = Store::new();
    let session = store.open_session();
    store.run(put("a", "value in an output"));
    let replace = Op::Put(Put { key: bytes("a"), value: bytes(""), prev_kv: true });
    store.run_in(session, 1, replace.clone());
    store.close();
    damage(&store.dir.path().join("db"), b"value in an output");
    store.open();
    let retry = Command { session: Some(SessionSerial { session, serial: 1 }), op: replace };
    let next = LogId::new(Term(1), LogIndex(4));
    let failure = store.machine().apply(next, &retry.encode()).unwrap_err();
    assert!(matches!(failure, ApplyError::Storage(_)), "{failure}");
}

/// The log is compacted up to what is in table files: without an error it would only grow.
#[test]
fn failed_flush_in_the_background_is_reported() {
    let mut store = Store::with_options(KvOptions { write_buffer_bytes: 128 << 20, ..OPTIONS });
    fs::remove_dir_all(store.dir.path().join("db")).unwrap();
    // The thread that writes table files begins after 56 MiB.
    let value = "v".repeat(1 << 20);
    for _ in 0..56 {
        store.run(put("a", &value));
    }
    wait_until(|| store.machine().durable_applied().is_err());
    assert!(store.machine().flush(LogId::new(Term(1), LogIndex(65))).is_err());
}

/// RocksDB deletes the table files that it does not know when it is closed.
#[cfg(target_os = "linux")]
#[test]
fn database_that_takes_the_place_of_the_open_one_is_not_touched() {
    let (mut store, mut other) = (Store::new(), Store::new());
    for (store, count) in [(&mut other, 2), (&mut store, 6)] {
        for number in 0..count {
            store.run(put(&format!("key {number}"), "value"));
            store.flush();
            store.machine().capture().unwrap();
        }
    }
    other.close();
    let (database, volume) = (store.dir.path().join("db"), other.dir.path().join("db"));
    fs::rename(&database, other.dir.path().join("hidden")).unwrap();
    fs::rename(volume, &database).unwrap();
    let before = snapshot_of(store.dir.path());
    store.run(put("later", "value"));
    store.flush();
    store.machine().capture().unwrap();
    store.close();
    assert!(snapshot_of(store.dir.path()) == before);
}

/// Changes one byte of a value in each table file of a closed database that contains it.
fn damage(database: &Path, value: &[u8]) {
    let mut files = 0;
    for entry in fs::read_dir(database).unwrap() {
        let path = entry.unwrap().path();
        let mut content = fs::read(&path).unwrap();
        if let Some(at) = content.windows(value.len()).position(|part| part == value) {
            content[at] ^= 1;
            fs::write(&path, content).unwrap();
            files += 1;
        }
    }
    assert!(files > 0, "no file contains the value");
}
