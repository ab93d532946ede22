//! The data that the released program 0.1.2, and programs on its library, have written.
//!
//! | in `0.1.2-final` | content |
//! | --- | --- |
//! | `native` | a node with a snapshot as files. The log after it has a put with a lease in a session, a retention, and a recovery |
//! | `etcd` | a node under etcd's flags, with the files of its flight recorder |
//! | `following` | a node that follows that one, and was killed before its store had made the last revisions durable |
//! | `NAME.json` | requests to each of these, with the responses of release 0.1.2 |
//! | `in-memory`, `on-disk-*`, `groups` | see [`library`](super::library) |
//! | `flight` | files of the flight recorder, for the tests of raft-core and raft-testkit |

use std::fs;
use std::path::PathBuf;

use raft_testkit::replay::Replay;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::upgraded::commands_that_rebuild;
use super::{copy, root};
use crate::etcd::flags::Members;
use crate::etcd::nodes::{Nodes, PLAIN, bytes};
use crate::process::cluster::{Cluster, identity_in};
use crate::process::poll::until_blocking;

fn directory() -> PathBuf {
    root().join("0.1.2-final")
}

pub(super) fn copied(name: &str) -> TempDir {
    let data = tempfile::tempdir().unwrap();
    copy(&directory().join(name), data.path());
    data
}

/// Whether a response has all that was recorded. It may have further fields.
fn has(found: &Value, recorded: &Value) -> bool {
    match (found, recorded) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, it)| has(&found[name], it)),
        (Value::Array(found), Value::Array(recorded)) => {
            found.len() == recorded.len() && found.iter().zip(recorded).all(|(a, b)| has(a, b))
        }
        _ => found == recorded,
    }
}

/// Keys, history, leases, users, the hash of the store, and the ids of cluster and member.
fn assert_responds_as_recorded(name: &str, post: impl Fn(&str, &Value) -> Value) {
    let calls = fs::read(directory().join(format!("{name}.json"))).unwrap();
    for call in serde_json::from_slice::<Vec<Value>>(&calls).unwrap() {
        let found = post(call["path"].as_str().unwrap(), &call["request"]);
        assert!(has(&found, &call["response"]), "{name}: {call}\nfound {found}");
    }
}

fn started(name: &str) -> (Nodes, u64) {
    let identity = identity_in(copied(name).path());
    let node = identity.node.get();
    let cluster = Cluster::with_id(identity.cluster, usize::try_from(node).unwrap());
    cluster.list_members(node, &[node]);
    let mut nodes = Nodes::of(cluster, PLAIN);
    copy(&directory().join(name), &nodes.cluster.data_dir(node));
    nodes.start(node);
    assert_responds_as_recorded(name, |path, request| nodes.post(node, path, request).1);
    (nodes, node)
}

#[test]
fn recovered_node_has_its_data_and_its_retention() {
    let (nodes, _) = started("native");
    let settings = nodes.cluster.run(&["settings", "get"]).stdout;
    let is_kept =
        |line: &str| line.split_whitespace().eq(["auto_compaction_revisions", "1000", "cluster"]);
    assert!(settings.lines().any(is_kept), "{settings}");
}

#[test]
fn snapshot_as_files_and_commands_of_rules_4_give_the_recorded_store() {
    let commands = commands_that_rebuild(&directory().join("native"));
    let kinds: Vec<_> = commands.iter().filter(|it| it[0] == 4).map(|it| it[1]).collect();
    assert_eq!(kinds, [1, 40, 0]);
}

#[test]
fn node_that_follows_a_source_applies_its_log_and_still_refuses_writes() {
    started("following");
}

#[test]
fn node_under_the_flags_of_etcd_continues_and_rotates_the_earlier_recordings() {
    let mut members = Members::new(1);
    let (data, recordings) = (members.path("data"), members.path("data/recordings"));
    copy(&directory().join("etcd"), &data);
    let names = || {
        let files = fs::read_dir(&recordings).unwrap();
        let mut names: Vec<_> =
            files.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    };
    // The directory is full.
    let [first, last] = <[String; 2]>::try_from(names()).unwrap();
    for number in 3..=200 {
        let name = format!("{number:06}{}", &last[6..]);
        fs::hard_link(recordings.join(&last), recordings.join(name)).unwrap();
    }
    members.start(0, &format!("--data-dir data --initial-cluster {}", members.list(&[0])));
    members.ok(0, "", "kv/range", &json!({ "key": bytes("a") }));
    assert_responds_as_recorded("etcd", |path, request| members.post(0, "", path, request).1);
    members.ok(0, "", "kv/put", &json!({ "key": bytes("a") }));

    let is_saved = || names().iter().any(|name| name.starts_with("000201-")).then_some(());
    until_blocking(is_saved, || members.log(0));
    members.kill(0);
    assert!(names().len() <= 200 && !names().contains(&first), "{:?}", names());
    let replay = Replay::open(&[data]).unwrap();
    assert!(replay.defect().is_none(), "{:?}", replay.defect());
    assert!(replay.summary().contains("recorded by release 0.1.2"), "{}", replay.summary());
    replay.election(2).unwrap();
}
