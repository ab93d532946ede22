//! Snapshots for etcd, and `raft-server import`.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::nodes::{Nodes, PLAIN, Reply, bytes};
use crate::process::poll::{until_blocking, until_true};
use crate::process::program::{Finished, finish};

fn begin(nodes: &Nodes, token: &str) -> (u16, Reply) {
    let mut reply = nodes.call(1, token, "maintenance/snapshot", &json!({}));
    (reply.status(), reply)
}

pub(super) fn save(nodes: &Nodes, token: &str) -> Vec<u8> {
    let ((status, mut reply), mut file) = (begin(nodes, token), Vec::new());
    assert_eq!(status, 200);
    while file.len() % 512 != 32 {
        let part = reply.next();
        file.extend(BASE64_STANDARD.decode(part["result"]["blob"].as_str().unwrap()).unwrap());
    }
    file
}

/// Keeps the revisions.
fn import(nodes: &Nodes, file: &Path) -> Finished {
    let arguments = ["import", file.to_str().unwrap(), "--bump-revision=0"];
    finish(&mut nodes.cluster.command_on(1, &arguments))
}

#[test]
fn only_root_saves_a_snapshot_and_a_new_cluster_continues_from_it() {
    let nodes = Nodes::started(1);
    nodes.grant(1, 7);
    nodes.put(1, "a", "1");
    nodes.ok(1, "kv/put", &json!({ "key": bytes("a"), "value": bytes("2"), "lease": 7 }));
    nodes.ok(1, "auth/user/add", &json!({ "name": "other", "password": "other" }));
    nodes.enable_with_root(&json!({ "name": "root", "password": "root" }));
    for (token, text) in [("", "user name is empty"), (&nodes.log_in("other"), "denied")] {
        let refusal = begin(&nodes, token).1.next().to_string();
        assert!(refusal.contains(text), "{refusal:.200}");
    }
    let (file, path) = (save(&nodes, &nodes.log_in("root")), nodes.cluster.path("etcd.db"));

    let mut imported = Nodes::new(1, PLAIN);
    std::fs::write(&path, &file[..file.len() - 1]).unwrap();
    import(&imported, &path).expect(74, &["is damaged"]);
    std::fs::write(&path, file).unwrap();
    import(&imported, &path).expect(0, &["1 keys, 1 leases, 2 users"]);
    import(&imported, &path).expect(78, &[]);
    imported.cluster.start(1);
    let refuses = || {
        std::net::TcpStream::connect(imported.address(1)).ok()?;
        (imported.post(1, "kv/range", &json!({ "key": bytes("a") })).0 == 400).then_some(())
    };
    until_blocking(refuses, || imported.cluster.log(1));
    let root = imported.log_in("root");
    let call = |path, body| imported.call(1, &root, path, &body).whole().1;
    let value = |revision: u64| {
        call("kv/range", json!({ "key": bytes("a"), "revision": revision }))["kvs"][0]["value"]
            .clone()
    };
    assert_eq!([value(2), value(3)], [bytes("1"), bytes("2")]);
    assert_eq!(call("lease/revoke", json!({ "ID": 7 }))["header"]["revision"], "4");
    assert_eq!(value(4), Value::Null);
    let term = call("kv/range", json!({ "key": bytes("a") }))["header"]["raft_term"].clone();
    assert!(term.as_str().unwrap().parse::<u64>().unwrap() > 1 << 40, "{term} is below the floor");
}

/// etcd 3.6 does not start on a later storage version.
#[test]
fn only_a_cluster_that_began_empty_with_an_identity_saves_the_newest_storage_version() {
    let saved = |nodes: &Nodes, version: &str| {
        nodes.put(1, "a", "1");
        let (file, record) = (save(nodes, ""), format!("storageVersion{version}"));
        assert!(file.windows(record.len()).any(|it| it == record.as_bytes()), "no {record}");
        file
    };
    let (founded, mut imported) = (Nodes::started(1), Nodes::new(1, PLAIN));
    let path = founded.cluster.path("etcd.db");
    std::fs::write(&path, saved(&founded, "3.7.0")).unwrap();
    import(&imported, &path).success();
    imported.start(1);
    saved(&imported, "3.6.0");
    // Its log is like one of release 0.1.2.
    saved(&Nodes::started_with(1, "allow_rollback = true\n"), "3.6.0");
}

#[test]
fn clients_that_leave_free_their_places_and_their_files() {
    let nodes = Nodes::started(1);
    // More than the buffers of a connection hold, so that no snapshot ends by itself.
    let value = bytes(&"v".repeat(1 << 20));
    for _ in 0..12 {
        nodes.ok(1, "kv/put", &json!({ "key": bytes("a"), "value": value }));
    }
    let files = || {
        let entries = nodes.cluster.data_dir(1).join("store").read_dir().unwrap().flatten();
        entries.filter(|it| it.file_name().to_string_lossy().starts_with("capture-etcd")).count()
    };
    let clients = [(); 2].map(|()| {
        let (_, mut reply) = begin(&nodes, "");
        assert!(reply.next()["result"]["blob"].is_string());
        reply
    });
    let mut third = nodes.call(1, "", "maintenance/snapshot", &json!({}));
    nodes.put(1, "b", "");
    assert_eq!(files(), 2, "the third one waits");
    drop(clients);
    assert_eq!(third.status(), 200);
    drop(third);
    until_true(|| files() == 0, || nodes.cluster.log(1));
}
