//! Automatic compaction, the quota, and the figures of the store.

use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::process::cluster::{Cluster, SMALL_LOG};
use crate::process::http;
use crate::process::poll::{until_contains, until_true};
use crate::process::small_logs::{leave_behind, metric};

fn until_metric(cluster: &Cluster, name: &str, value: u64) {
    let page = || http::get(cluster, "/metrics");
    until_contains(page, &format!("\n{name} {value}\n"));
}

fn until_compacted(cluster: &Cluster, revision: u64) {
    until_metric(cluster, "etcd_debugging_mvcc_compact_revision", revision);
}

/// Release 0.1.0 could not read an upgraded store.
#[test]
fn node_compacts_by_its_configuration_without_an_upgrade_of_the_store() {
    let cluster = Cluster::led_with(1, "auto_compaction_retention = '100ms'\n");
    for key in ["a", "b", "a"] {
        cluster.succeed(&["put", key, "1"]);
    }
    until_compacted(&cluster, 3);
    until_metric(&cluster, "etcd_debugging_mvcc_keys_total", 2);
    let status = cluster.run(&["status", "-o", "json"]).json();
    let store = &status[0]["store"];
    assert_eq!([&store["keys"], &store["revision"], &store["compact_revision"]], [2, 3, 3]);
    assert!(store["size_bytes"].as_u64() > Some(0), "{store}");
    let identity = std::fs::read_to_string(cluster.data_dir(1).join("store/IDENTITY")).unwrap();
    assert!(identity.starts_with("raft-kv 3"), "{identity}");
}

#[test]
fn retention_of_the_cluster_replaces_that_of_the_node_and_survives_a_restart() {
    let mut nodes = Nodes::started_with(1, "auto_compaction_retention = 8\n");
    for _ in 0..9 {
        nodes.put(1, "a", "");
    }
    let shown = |cluster: &Cluster| {
        let settings = &cluster.run(&["settings", "get", "-o", "json"]).json()["settings"];
        ["period", "revisions"].map(|it| settings[format!("auto_compaction_{it}")]["value"].clone())
    };
    assert_eq!(shown(&nodes.cluster), [json!("28800s"), json!(0)]);
    nodes.cluster.succeed(&["settings", "set", "auto_compaction_revisions=3"]);
    until_compacted(&nodes.cluster, 7);
    nodes.cluster.kill(1);
    nodes.start(1);
    assert_eq!(shown(&nodes.cluster), [json!("0s"), json!(3)]);
    nodes.cluster.succeed(&["settings", "reset", "auto_compaction_revisions"]);
    assert_eq!(shown(&nodes.cluster), [json!("28800s"), json!(0)]);
}

/// With authentication, which the commands of the node must pass.
#[test]
fn quota_raises_the_alarm_until_the_store_is_compacted_and_the_alarm_is_disarmed() {
    let nodes = Nodes::started_with(1, "quota_bytes = '8MiB'\n");
    let root = json!({ "name": "root", "password": "secret" });
    nodes.enable_with_root(&root);
    let token = nodes.ok(1, "auth/authenticate", &root)["token"].take();
    let call = |path, body: &Value| nodes.call(1, token.as_str().unwrap(), path, body).whole().1;

    let large = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(512 << 10)) });
    let mut responses = (0..20).map(|_| call("kv/put", &large));
    let refusal = responses.find(|it| it["header"].is_null()).unwrap();
    assert_eq!(refusal["message"], "etcdserver: mvcc: database space exceeded");
    let status = call("maintenance/status", &json!({}));
    assert_eq!(status["errors"], json!(["memberID:1 alarm:NOSPACE "]));
    assert_eq!(status["dbSizeQuota"], (8 << 20).to_string());
    let table = nodes.cluster.succeed(&["status"]);
    assert!(table.contains("the alarm NOSPACE refuses writes"), "{table}");

    call("kv/compaction", &json!({ "revision": status["header"]["revision"] }));
    call("maintenance/defragment", &json!({}));
    let small = json!({ "key": bytes("a") });
    assert_eq!(call("kv/put", &small)["message"], refusal["message"]);
    call(
        "maintenance/alarm",
        &json!({ "action": "DEACTIVATE", "memberID": 1, "alarm": "NOSPACE" }),
    );
    assert!(call("kv/put", &large)["header"].is_object());
}

/// The memory of the write buffers alone is twenty times this quota.
#[test]
fn small_quota_holds_about_as_much_as_it_says_and_its_alarm_can_be_cleared() {
    let nodes = Nodes::started_with(1, "quota_bytes = '128KiB'\n");
    let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(4 << 10)) });
    let accepted = (0..64).take_while(|_| nodes.post(1, "kv/put", &put).0 == 200).count();
    assert!((16..=48).contains(&accepted), "{accepted}");
    let status = nodes.ok(1, "maintenance/status", &json!({}));
    assert_eq!(status["errors"], json!(["memberID:1 alarm:NOSPACE "]));

    nodes.ok(1, "kv/compaction", &json!({ "revision": status["header"]["revision"] }));
    nodes.ok(1, "maintenance/defragment", &json!({}));
    let disarm = json!({ "action": "DEACTIVATE", "memberID": 1, "alarm": "NOSPACE" });
    nodes.ok(1, "maintenance/alarm", &disarm);
    assert_eq!(nodes.post(1, "kv/put", &put).0, 200);
}

/// With etcd's flags no other command compacts the log.
#[test]
fn defragment_removes_a_snapshot_that_is_no_longer_needed() {
    let mut nodes = Nodes::started_with(3, SMALL_LOG);
    let (away, _) = leave_behind(&mut nodes.cluster);
    nodes.cluster.start(away);
    nodes.cluster.until_settled([away]);
    nodes.wait_until_ready(away);
    nodes.put(away, "a", "");
    let snapshots = || metric(&nodes.cluster, away, "raft_snapshots");
    assert_eq!(snapshots(), 1);
    nodes.ok(away, "maintenance/defragment", &json!({}));
    until_true(|| snapshots() == 0, || nodes.cluster.log(away));
}
