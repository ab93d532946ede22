//! The JSON form, and the pages.

use raft_server::kv::state_machine::Put;
use serde_json::{Value, json};

use super::nodes::{Nodes, PLAIN, bytes};
use crate::http_text::request;
use crate::process::cluster::Cluster;
use crate::process::keys::put_of;
use crate::process::poll::{until_contains, until_equal};

#[test]
fn both_protocols_see_one_store_at_every_member() {
    let nodes = Nodes::started(3);
    let mut watch = nodes.call(
        3,
        "",
        "watch",
        &json!({ "create_request": { "key": bytes("a"), "prev_kv": true } }),
    );
    assert_eq!((watch.status(), &watch.next()["result"]["created"]), (200, &json!(true)));
    let put =
        nodes.ok(1, "kv/put", &json!({ "key": bytes("a"), "value": bytes("1"), "lease": null }));
    assert_eq!(put["header"]["revision"], "2");
    let put = Put { key: "a".into(), value: "2".into(), prev_kv: true };
    let put = nodes.cluster.call(async |client| client.put(put).await);
    assert_eq!(put.unwrap().value.unwrap().value, "1");
    let kv = |revision: &str, version: &str| json!({ "key": bytes("a"), "create_revision": "2", "mod_revision": revision, "version": version, "value": bytes(version) });
    assert_eq!(
        nodes.ok(2, "kv/range", &json!({ "key": bytes("a") }))["kvs"],
        json!([kv("3", "2")])
    );
    assert_eq!(watch.next()["result"]["events"], json!([{ "kv": kv("2", "1") }]));
    assert_eq!(
        watch.next()["result"]["events"],
        json!([{ "kv": kv("3", "2"), "prev_kv": kv("2", "1") }])
    );
}

#[test]
fn transactions_compare_the_state_before_and_change_nothing_if_they_fail() {
    let nodes = Nodes::started(1);
    let put = |key: &str| json!({ "request_put": { "key": bytes(key) } });
    let exists = json!([{ "key": bytes("a"), "range_end": bytes("c"), "target": "VERSION", "result": "GREATER", "version": 0 }]);
    let nested = json!({ "request_txn": { "compare": exists, "success": [put("yes")], "failure": [put("no")] } });
    let all = json!({ "request_range": { "key": bytes("a"), "range_end": bytes("z"), "count_only": true } });
    let response = nodes.ok(1, "kv/txn", &json!({ "success": [all, put("a"), nested, all] }));
    let responses = &response["responses"];
    assert_eq!(responses[0]["response_range"], json!({ "header": { "revision": "1" } }));
    assert_eq!(responses[2]["response_txn"]["succeeded"], Value::Null);
    let count = |key| nodes.ok(1, "kv/range", &json!({ "key": bytes(key) }))["count"].take();
    assert_eq!([count("yes"), count("no")], [Value::Null, json!("1")]);
    assert_eq!(
        responses[3]["response_range"],
        json!({ "header": { "revision": "2" }, "count": "2" })
    );
    let leased = json!({ "request_put": { "key": bytes("c"), "lease": "9" } });
    for (ops, status, text) in [
        (json!([put("b"), leased]), 404, "requested lease not found"),
        (json!([put("b"), put("b")]), 400, "duplicate key given in txn request"),
        (
            json!([put("b"), { "request_delete_range": { "key": bytes("a"), "range_end": bytes("c") } }]),
            400,
            "duplicate key given in txn request",
        ),
        (
            json!([put("b"), { "request_range": { "key": bytes("a"), "revision": 3 } }]),
            400,
            "mvcc: required revision is a future revision",
        ),
    ] {
        let (found, response) = nodes.post(1, "kv/txn", &json!({ "success": ops }));
        assert_eq!((found, &response["error"]), (status, &json!(format!("etcdserver: {text}"))));
    }
    assert_eq!(nodes.ok(1, "kv/range", &json!({ "key": bytes("b") }))["header"]["revision"], "2");
    nodes.put(1, "no", "");
    let first_only =
        json!([{ "key": bytes("a"), "range_end": bytes("z"), "target": "VERSION", "version": 1 }]);
    assert_eq!(nodes.ok(1, "kv/txn", &json!({ "compare": first_only }))["succeeded"], Value::Null);
}

#[test]
fn lock_passes_to_the_next_contender_when_its_lease_ends() {
    let nodes = Nodes::started(3);
    let contender = |lease| {
        nodes.grant(2, lease);
        json!({ "name": bytes("job"), "lease": lease })
    };
    assert_eq!(nodes.ok(1, "lock/lock", &contender(10))["key"], bytes("job/a"));
    let count = || {
        nodes.ok(1, "kv/range", &json!({ "key": bytes("job/"), "range_end": bytes("job0") }))["count"].clone()
    };
    let until_count = |expected: &str| until_equal(count, &json!(expected));
    let leaves = nodes.call(2, "", "lock/lock", &contender(11));
    until_count("2");
    let waits = nodes.call(3, "", "lock/lock", &contender(12));
    until_count("3");
    drop(leaves);
    until_count("2");
    let revoked = nodes.ok(3, "lease/revoke", &json!({ "ID": 10 }));
    let (_, locked) = waits.whole();
    assert_eq!(
        (&locked["key"], &locked["header"]["revision"]),
        (&json!(bytes("job/c")), &revoked["header"]["revision"])
    );
}

#[test]
fn web_pages_are_refused() {
    let nodes = Nodes::started(1);
    let status = |header: &str| {
        nodes.send(1, &request("POST /v3/maintenance/status", &[header], "")).status()
    };
    for header in [
        "Origin: https://example.org",
        "Host: example.org:2379",
        "Content-Type: text/plain",
        "Content-Type: multipart/form-data",
    ] {
        assert_eq!(status(header), 403, "{header}");
    }
    for header in [
        "Host: localhost:2379",
        "Host: [::1]:2379",
        "Content-Type: application/x-www-form-urlencoded",
    ] {
        assert_eq!(status(header), 200, "{header}");
    }
    let get = |path: &str| nodes.get(1, path).whole();
    assert_eq!(get("/health"), (200, json!({ "health": "true", "reason": "" })));
    assert_eq!(
        [get("/version").0, get("/metrics").0, get("/v3/kv/put").0, get("/v3/other").0],
        [200, 200, 405, 404]
    );
}

#[test]
fn probes_may_name_any_host_and_other_requests_the_machine() {
    let nodes = Nodes::started(1);
    let status = |path: &str, host: &str| {
        nodes.send(1, &request(&format!("GET {path}"), &[&format!("Host: {host}")], "")).status()
    };
    for path in ["/livez", "/readyz", "/health", "/version"] {
        assert_eq!(status(path, "other.example"), 200, "{path}");
    }
    let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
    assert_eq!([status("/metrics", "other.example"), status("/metrics", &machine)], [403, 200]);
}

/// The missing member may run a release that stops at the first new command.
#[test]
fn store_is_upgraded_only_once_every_member_has_responded() {
    // Otherwise the members agree on their rules at once.
    let mut nodes = Nodes { cluster: Cluster::started_with(3, "allow_rollback = true\n") };
    nodes.cluster.call(async |client| client.put(put_of("a", "old")).await).unwrap();
    nodes.cluster.stop();
    nodes.configure(1, PLAIN);
    [1, 2].into_iter().for_each(|node| nodes.cluster.start(node));
    nodes.wait_until_open(1);
    let refusal = || nodes.post(1, "kv/put", &json!({ "key": bytes("b") })).1["error"].to_string();
    until_contains(refusal, "node 3 does not respond");
    let identity =
        std::fs::read_to_string(nodes.cluster.data_dir(1).join("store/IDENTITY")).unwrap();
    assert!(identity.starts_with("raft-kv 3"), "{identity}");
    nodes.cluster.start(3);
    nodes.wait_until_ready(1);
    let mut watch = nodes.watch(1, &json!({ "key": bytes("a"), "start_revision": 1 }));
    assert_eq!(watch.next()["result"]["events"][0]["kv"]["value"], bytes("old"));
}
