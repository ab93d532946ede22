//! What etcd does against its own rules, and programs may rely on.

use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::http_text::request;

fn txn(nodes: &Nodes, ops: &[&Value]) -> (u16, Value) {
    nodes.post(1, "kv/txn", &json!({ "success": ops }))
}

#[test]
fn hash_of_a_revision_stays_the_same_after_a_compaction_at_that_revision() {
    let nodes = Nodes::started(1);
    for value in ["1", "2", "3"] {
        nodes.put(1, "a", value);
    }
    let hashed = |revision: u64| {
        let response = nodes.ok(1, "maintenance/hashkv", &json!({ "revision": revision }));
        [response["hash"].clone(), response["compact_revision"].clone()]
    };
    let before = hashed(3);
    nodes.ok(1, "kv/compaction", &json!({ "revision": 3, "physical": true }));
    assert_eq!(hashed(3), before);
    assert_eq!(hashed(4)[1], "3");
}

/// Programs replace all keys in this way.
#[test]
fn put_within_a_deletion_with_an_open_end_is_applied_in_its_order() {
    let nodes = Nodes::started(1);
    nodes.grant(1, 7);
    nodes.ok(1, "kv/put", &json!({ "key": bytes("b"), "value": bytes("old"), "lease": 7 }));
    let all = json!({ "key": bytes("a"), "range_end": bytes("\0") });
    let old = nodes.ok(1, "kv/range", &all)["kvs"][0].clone();
    let delete = json!({ "request_delete_range": all });
    for ignored in ["ignore_value", "ignore_lease"] {
        let keep = json!({ "request_put": { "key": bytes("b"), ignored: true } });
        assert_eq!(txn(&nodes, &[&delete, &keep]).1["error"], "etcdserver: key not found");
    }
    let put = json!({ "request_put": { "key": bytes("b"), "prev_kv": true } });
    let (_, replaced) = txn(&nodes, &[&delete, &put]);
    assert_eq!(replaced["responses"][1]["response_put"], json!({ "header": { "revision": "3" } }));
    let lease = nodes.ok(1, "lease/timetolive", &json!({ "ID": 7, "keys": true }));
    assert_eq!(lease["keys"], Value::Null);
    assert_eq!(txn(&nodes, &[&put, &delete]).0, 200);
    assert_eq!(nodes.ok(1, "kv/range", &all)["count"], Value::Null);

    let create = json!({ "key": bytes("b"), "start_revision": 3, "prev_kv": true });
    let mut watch = nodes.watch(1, &create);
    let kv = |at: &str, version: &str| json!({ "key": bytes("b"), "create_revision": "3", "mod_revision": at, "version": version });
    let deleted = |at: &str, before: Value| json!({ "type": "DELETE", "kv": { "key": bytes("b"), "mod_revision": at }, "prev_kv": before });
    assert_eq!(
        watch.next()["result"]["events"],
        json!([
            deleted("3", old),
            { "kv": kv("3", "1") },
            { "kv": kv("4", "2"), "prev_kv": kv("3", "1") },
            deleted("4", kv("3", "1")),
        ])
    );
}

#[test]
fn negative_revision_in_a_transaction_is_compacted_but_for_minus_one_before_a_compaction() {
    let nodes = Nodes::started(1);
    let put = json!({ "request_put": { "key": bytes("a") } });
    let range = |revision: i64| json!({ "key": bytes("a"), "revision": revision });
    let errors = |revision| {
        let read = json!({ "request_range": range(revision) });
        [txn(&nodes, &[&read]), txn(&nodes, &[&put, &read])].map(|(_, body)| body["error"].clone())
    };
    let compacted = ["etcdserver: mvcc: required revision has been compacted"; 2];
    assert_eq!(errors(-1), [Value::Null, Value::Null]);
    assert_eq!(errors(-2), compacted);
    nodes.ok(1, "kv/compaction", &json!({ "revision": 1 }));
    assert_eq!(errors(-1), compacted);
    assert_eq!(errors(0), [Value::Null, Value::Null]);
    assert_eq!(nodes.ok(1, "kv/range", &range(-2))["kvs"][0]["version"], "2");
}

#[test]
fn pages_and_errors_have_the_texts_and_codes_of_etcd() {
    let nodes = Nodes::started(1);
    let page = |target: &str| nodes.send(1, &request(target, &[], ""));
    for request in ["GET /absent", "POST /absent"] {
        assert_eq!(page(request).whole(), (404, json!("404 page not found\n")));
    }
    assert_eq!(page("POST /health").status(), 405);
    assert!(page("GET /health").text().contains("content-type: text/plain; charset=utf-8\r\n"));
    let error = |path: &str, request| {
        let (status, body) = nodes.post(1, path, &request);
        assert_eq!((status, &body["code"]), (500, &json!(2)), "{path}: {body}");
        body["error"].clone()
    };
    for path in ["lock/lock", "election/campaign"] {
        let request = json!({ "name": bytes("a"), "lease": 9 });
        assert_eq!(error(path, request), "etcdserver: requested lease not found");
    }
    assert_eq!(error("lock/unlock", json!({})), "etcdserver: key is not provided");
    nodes.enable_with_root(&json!({ "name": "root", "options": { "no_password": true } }));
    for path in ["defragment", "hash", "hashkv", "snapshot"].map(|it| format!("maintenance/{it}")) {
        let (status, body) = nodes.post(1, &path, &json!({}));
        assert_eq!((status, &body["message"]), (400, &json!("etcdserver: user name is empty")));
    }
    assert_eq!(
        error("auth/authenticate", json!({ "name": "root" })),
        "auth: authentication failed, password was given for no password user"
    );
}
