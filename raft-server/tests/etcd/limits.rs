//! What one client may hold, and how large a response of a watch is.

use raft_server::kv::state_machine::{DeleteRange, KeyRange};
use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::http_text::json_call;
use crate::process::keys::put_of;

#[test]
fn client_has_no_more_leases_and_watches_than_its_limits() {
    let nodes = Nodes::started_with(1, "limit_leases = 1\nlimit_watches = 2\n");
    let grant = |id| nodes.post(1, "lease/grant", &json!({ "ID": id, "TTL": 600 })).0;
    assert_eq!([grant(1), grant(2)], [200, 429]);
    nodes.ok(1, "lease/revoke", &json!({ "ID": 1 }));
    assert_eq!(grant(2), 200);
    // The stream counts as one.
    let create = json!({ "create_request": { "key": bytes("a") } }).to_string();
    let mut watch = nodes.send(1, &json_call("watch", "", &create.repeat(2)));
    assert_eq!((watch.status(), &watch.next()["result"]["canceled"]), (200, &Value::Null));
    let reason = watch.next()["result"]["cancel_reason"].to_string();
    assert!(reason.contains("raise limit_watches"), "{reason}");
}

/// Only the member that receives a request applies its limits.
#[test]
fn requests_may_be_as_large_as_the_settings_permit() {
    let limits = "etcd_request_bytes_max = \"3MiB\"\netcd_txn_operations_max = 9000\n";
    let nodes = Nodes::started_with(1, limits);
    let put = |length| {
        let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(length)) });
        nodes.post(1, "kv/put", &put).1["message"].take()
    };
    assert_eq!(
        [put(3_100_000), put(3_200_000)],
        [Value::Null, json!("etcdserver: request is too large")]
    );
    let txn = |length| {
        let put = |key: u32| json!({ "request_put": { "key": bytes(&key.to_string()) } });
        nodes.post(1, "kv/txn", &json!({ "success": Vec::from_iter((0..length).map(put)) })).0
    };
    assert_eq!([txn(9000), txn(9001)], [200, 400]);
}

/// A client may accept no message that is much larger than a request.
#[test]
fn large_revision_arrives_in_fragments_if_the_watch_requests_them() {
    let nodes = Nodes::started(1);
    let value = bytes(&"v".repeat(800_000));
    for key in ["k1", "k2", "k3"] {
        nodes.ok(1, "kv/put", &json!({ "key": bytes(key), "value": value }));
    }
    let (key, end) = (bytes("k"), bytes("l"));
    let create = json!({ "key": key, "range_end": end, "prev_kv": true, "fragment": true });
    let mut watch = nodes.watch(1, &create);
    nodes.ok(1, "kv/deleterange", &json!({ "key": key, "range_end": end }));
    let mut next = || {
        let result = watch.next()["result"].take();
        (result["events"].as_array().unwrap().len(), result["fragment"] == true)
    };
    assert_eq!(next(), (2, true));
    assert_eq!(next(), (1, false));
}

#[test]
fn alarm_stops_the_writes_of_both_ports_and_leaves_deletions() {
    let nodes = Nodes::started(1);
    let alarm = |action| json!({ "action": action, "memberID": 1, "alarm": "NOSPACE" });
    nodes.ok(1, "maintenance/alarm", &alarm("ACTIVATE"));
    assert_eq!(nodes.post(1, "kv/put", &json!({ "key": bytes("a") })).0, 429);
    nodes.cluster.call(async |client| {
        let put = put_of("a", "v");
        let refused = client.put(put.clone()).await.unwrap_err().to_string();
        assert!(refused.contains("alarm NOSPACE"), "{refused}");
        client.delete(DeleteRange { range: KeyRange::all(), prev_kv: false }).await.unwrap();
        nodes.ok(1, "maintenance/alarm", &alarm("DEACTIVATE"));
        client.put(put).await.unwrap();
    });
}
