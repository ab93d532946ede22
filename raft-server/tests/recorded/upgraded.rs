//! The recording of an upgraded store: format 4, with commands of version 3.
//!
//! `tests/recorded/format-4` holds the data directory of a node (`leader`) and what it has responded to reads of all
//! its content (`expected.json`). The program of commit ba0c352 has written it, in this way:
//!
//! ```sh
//! RECORD=format-4 make test CRATE=server TEST=recorded::upgraded
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Once;

use bytes::Bytes;
use raft_core::Payload;
use raft_core::ports::{LogStore, SnapshotStore, StateMachine};
use raft_server::kv::state_machine::KvStateMachine;
use raft_storage::{FileSnapshotStore, RocksLogStore, RocksOptions};
use serde_json::{Value, json};

use super::{KV, copy, root};
use crate::etcd::nodes::{Nodes, PLAIN, bytes};
use crate::process::cluster::{Cluster, identity_in};
use crate::process::poll::until_blocking;

const NAME: &str = "format-4";
const COMPACT_REVISION: u64 = 3;

fn directory() -> PathBuf {
    root().join(NAME)
}

/// The recorded data directory. It is recorded first if that is requested.
fn recorded() -> PathBuf {
    static RECORDED: Once = Once::new();
    RECORDED.call_once(|| {
        if std::env::var_os("RECORD").is_some_and(|record| record == NAME) {
            fs::create_dir(directory()).expect("a recording is never replaced");
            record_in(&directory());
        }
    });
    directory().join("leader")
}

/// Every kind of record is in the snapshot, which a learner has requested, and in the log after it.
fn record_in(directory: &Path) {
    let cluster = Cluster::new(2);
    cluster.list_members(1, &[1]);
    let mut nodes = Nodes::of(cluster, PLAIN);
    nodes.start(1);
    write(&nodes, "first", 1);
    nodes.ok(1, "kv/compaction", &json!({ "revision": COMPACT_REVISION, "physical": true }));
    let own = nodes.cluster.endpoint(1);
    nodes.cluster.call(async |client| client.compact_log(&own).await).unwrap();
    nodes.cluster.start_with(2, false);
    nodes.cluster.succeed(&["members", "add", &nodes.cluster.member(2)]);
    nodes.wait_until_ready(2);
    nodes.cluster.succeed(&["members", "remove", "2"]);
    nodes.cluster.kill(2);
    write(&nodes, "second", 3);
    nodes.ok(1, "auth/user/add", &json!({ "name": "root", "password": "secret" }));
    nodes.ok(1, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    let alarm = json!({ "action": "ACTIVATE", "memberID": 9, "alarm": "NOSPACE" });
    nodes.ok(1, "maintenance/alarm", &alarm);
    nodes.ok(1, "auth/enable", &json!({}));
    fs::write(directory.join("expected.json"), lines(&content(&nodes))).unwrap();
    nodes.cluster.stop();
    copy(&nodes.cluster.data_dir(1), &directory.join("leader"));
}

/// Keys of both protocols, a lease that stays and one that ends, and a user with a role.
fn write(nodes: &Nodes, name: &str, lease: i64) {
    let key = |suffix| bytes(&format!("{name}/{suffix}"));
    for (lease, key) in [(lease, key("leased")), (lease + 1, key("revoked"))] {
        nodes.ok(1, "lease/grant", &json!({ "ID": lease, "TTL": 1_000_000 }));
        nodes.ok(1, "kv/put", &json!({ "key": key, "value": bytes("v"), "lease": lease }));
    }
    nodes.ok(1, "lease/revoke", &json!({ "ID": lease + 1 }));
    nodes.cluster.succeed(&["put", "shared", name]);
    // The index of changes has the version that the same revision deletes.
    let nested = |op: Value| json!({ "request_txn": { "success": [op] } });
    let ops = [
        json!({ "request_put": { "key": key("leased"), "ignore_lease": true } }),
        nested(json!({ "request_put": { "key": key("brief"), "value": bytes("v") } })),
        nested(json!({ "request_delete_range": { "key": key("brief") } })),
    ];
    nodes.ok(1, "kv/txn", &json!({ "success": ops }));
    let perm = json!({ "permType": "READWRITE", "key": key(""), "range_end": key("z") });
    nodes.ok(1, "auth/role/add", &json!({ "name": name }));
    nodes.ok(1, "auth/role/grant", &json!({ "name": name, "perm": perm }));
    nodes.ok(1, "auth/user/add", &json!({ "name": name, "options": { "no_password": true } }));
    nodes.ok(1, "auth/user/grant", &json!({ "user": name, "role": name }));
}

/// The responses to reads of everything, without headers, the times that leases have left, and fields that the
/// recorded release lacks.
fn content(nodes: &Nodes) -> Vec<Value> {
    let log_in = || {
        std::net::TcpStream::connect(nodes.address(1)).ok()?;
        let root = json!({ "name": "root", "password": "secret" });
        Some(nodes.post(1, "auth/authenticate", &root).1["token"].as_str()?.to_owned())
    };
    let token = until_blocking(log_in, || nodes.cluster.log(1));
    let read = |path: &str, request: Value| nodes.call(1, &token, path, &request).whole().1;
    let all = |field: &str, revision: u64| json!({ "key": "AA==", "range_end": "AA==", "prev_kv": true, field: revision });
    let newest = read("kv/range", all("revision", 0))["header"]["revision"].clone();
    let revisions = COMPACT_REVISION - 1..=newest.as_str().unwrap().parse().unwrap();
    let mut content: Vec<_> = revisions.map(|it| read("kv/range", all("revision", it))).collect();
    content.extend((1..=4).map(|id| read("lease/timetolive", json!({ "ID": id, "keys": true }))));
    for name in ["first", "second", "root"] {
        content.push(read("auth/user/get", json!({ "name": name })));
        content.push(read("auth/role/get", json!({ "role": name })));
    }
    let lists = ["lease/leases", "auth/status", "maintenance/alarm", "maintenance/hashkv"];
    content.extend(lists.map(|path| read(path, json!({}))));
    let left_out = ["header", "TTL", "hash_revision"];
    for response in &mut content {
        response.as_object_mut().unwrap().retain(|field, _| !left_out.contains(&field.as_str()));
    }
    let create = json!({ "create_request": all("start_revision", COMPACT_REVISION) });
    let mut watch = nodes.call(1, &token, "watch", &create);
    let _created = (watch.status(), watch.next());
    while content.last().unwrap()["kv"]["mod_revision"] != newest {
        content.extend_from_slice(watch.next()["result"]["events"].as_array().unwrap());
    }
    content
}

/// An array with one element on each line.
fn lines(values: &[Value]) -> String {
    format!("[\n{}\n]\n", values.iter().map(Value::to_string).collect::<Vec<_>>().join(",\n"))
}

#[test]
fn node_has_all_keys_history_leases_users_and_alarms() {
    let recorded = recorded();
    let identity = fs::read_to_string(recorded.join("store/IDENTITY")).unwrap();
    assert!(identity.starts_with("raft-kv 4\n"), "{identity}");
    let mut nodes = Nodes::of(Cluster::with_id(identity_in(&recorded).cluster, 1), PLAIN);
    copy(&recorded, &nodes.cluster.data_dir(1));
    nodes.cluster.start(1);
    let expected = fs::read(directory().join("expected.json")).unwrap();
    assert_eq!(content(&nodes), serde_json::from_slice::<Vec<Value>>(&expected).unwrap());
    nodes.cluster.stop();
}

/// Otherwise the states of the members would differ while a cluster is upgraded.
#[test]
fn snapshot_and_the_log_after_it_give_the_recorded_store() {
    let versions: Vec<_> = commands_that_rebuild(&recorded()).iter().map(|it| it[0]).collect();
    assert!(versions.contains(&2) && versions.contains(&3), "{versions:?}");
}

/// Builds the store of a data directory again, compares both, and returns the commands after the snapshot.
pub(super) fn commands_that_rebuild(recorded: &Path) -> Vec<Bytes> {
    let temporary = tempfile::tempdir().unwrap();
    let data = temporary.path().join("data");
    copy(recorded, &data);
    let identity = identity_in(&data);
    let open = |name| KvStateMachine::open(&data.join(name), identity, &KV).unwrap();
    let (mut store, mut rebuilt) = (open("store"), open("rebuilt"));
    let snapshots = FileSnapshotStore::open(data.join("snapshots"), identity).unwrap();
    let (first, last) = (snapshots.list()[0].last, store.applied_id());
    rebuilt.restore(first, &mut *snapshots.open(first).unwrap().unwrap()).unwrap();
    assert!(rebuilt.reader().is_upgraded());
    let mut log = RocksLogStore::open(data.join("log"), identity, RocksOptions::default()).unwrap();
    log.recover().unwrap();
    let mut commands = Vec::new();
    for entry in log.reader().read(first.index.next(), last.index, u64::MAX).unwrap() {
        if let Payload::Command(command) = &entry.payload {
            rebuilt.apply(entry.id, command).unwrap();
            commands.push(command.clone());
        }
    }
    rebuilt.flush(last).unwrap();
    let captured = |store: &mut KvStateMachine| store.capture().unwrap().read_to_end(1 << 20);
    assert_eq!(captured(&mut rebuilt).unwrap(), captured(&mut store).unwrap());
    commands
}
