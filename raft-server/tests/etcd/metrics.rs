//! The metrics of watches, leases and requests.

use serde_json::json;

use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::http;
use crate::process::poll::until_blocking;

/// Waits until the pages of both ports have these lines.
fn until_shown(nodes: &Nodes, lines: &[&str]) {
    let pages = || {
        [nodes.send(1, "GET /metrics HTTP/1.0", "").text(), http::get(&nodes.cluster, "/metrics")]
    };
    let shows = |page: &String| lines.iter().all(|line| page.lines().any(|it| it == *line));
    until_blocking(
        || pages().iter().all(shows).then_some(()),
        || format!("{lines:?} are not all in {}", pages()[0]),
    );
}

#[test]
fn watches_leases_and_requests_are_counted() {
    let nodes = Nodes::started(1);
    let create = json!({ "create_request": { "key": bytes("a") } });
    let mut watch = nodes.send(1, "POST /v3/watch HTTP/1.0", &format!("{create}{create}"));
    let _created = (watch.status(), watch.next(), watch.next());
    for lease in 1..=3 {
        nodes.ok(1, "lease/grant", &json!({ "ID": lease, "TTL": 600 }));
    }
    nodes.ok(1, "lease/revoke", &json!({ "ID": 1 }));
    nodes.post(1, "lease/revoke", &json!({ "ID": 1 }));
    nodes.ok(1, "kv/put", &json!({ "key": bytes("a") }));
    nodes.ok(1, "lease/grant", &json!({ "TTL": 1 }));
    until_shown(
        &nodes,
        &[
            "etcd_debugging_mvcc_watcher_total 2",
            "etcd_debugging_mvcc_slow_watcher_total 0",
            "etcd_debugging_mvcc_watch_stream_total 1",
            "etcd_debugging_mvcc_events_total 2",
            "etcd_debugging_server_lease_expired_total 1",
            "raft_leases 2",
            "raft_etcd_requests_total{grpc_code=\"OK\"} 8",
            "raft_etcd_requests_total{grpc_code=\"NotFound\"} 1",
        ],
    );
    drop(watch);
    until_shown(
        &nodes,
        &["etcd_debugging_mvcc_watcher_total 0", "etcd_debugging_mvcc_watch_stream_total 0"],
    );
}

/// Its stream is not polled, so it cannot count itself.
#[test]
fn watch_whose_client_does_not_read_is_counted_as_slow() {
    let mut nodes = Nodes::new(1, &format!("{PLAIN}limit_event_bytes = \"1MiB\"\n"));
    nodes.cluster.start(1);
    nodes.wait_until_ready(1);
    let create = json!({ "create_request": { "key": bytes("a") } });
    let mut watch = nodes.call(1, "", "watch", &create);
    let _created = (watch.status(), watch.next());
    let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(256 << 10)) });
    let is_slow = || {
        nodes.ok(1, "kv/put", &put);
        let page = nodes.send(1, "GET /metrics HTTP/1.0", "").text();
        page.contains("\netcd_debugging_mvcc_slow_watcher_total 1\n").then_some(())
    };
    until_blocking(is_slow, || "the watch is not counted as slow".to_owned());
}
