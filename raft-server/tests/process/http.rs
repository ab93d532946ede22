//! The HTTP port, with the requests of probes, scrapers and unknown clients.

use std::net::TcpStream;

use raft_core::LogIndex;
use serde_json::Value;

use super::cluster::Cluster;
use super::poll::{self, PATIENCE};
use crate::http_text::{exchange, request_to};

/// Sends a request to node 1 and returns the whole response.
pub(super) fn send(cluster: &Cluster, request: &str) -> String {
    send_to(cluster, 1, request)
}

fn send_to(cluster: &Cluster, node: u64, request: &str) -> String {
    let address = cluster.ports(node).http;
    // A process that has just been started has not bound the port yet.
    let stream = poll::until_blocking(
        || TcpStream::connect(address).ok(),
        || format!("node {node} does not accept connections at {address}"),
    );
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    exchange(stream, request)
}

pub(crate) fn get(cluster: &Cluster, path: &str) -> String {
    get_from(cluster, 1, path)
}

/// A page of one node, with its head.
pub(crate) fn get_from(cluster: &Cluster, node: u64, path: &str) -> String {
    send_to(cluster, node, &request_to("localhost", &format!("GET {path}"), &[], ""))
}

/// The body of a page in JSON; null while the node serves something else.
pub(crate) fn json_from(cluster: &Cluster, node: u64, path: &str) -> Value {
    let page = get_from(cluster, node, path);
    let body = page.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    serde_json::from_str(body).unwrap_or_default()
}

/// The value of a metric in a page. The name includes the labels.
pub(crate) fn metric_in(page: &str, name: &str) -> u64 {
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
}

#[test]
fn pages_distinguish_a_ready_node_from_one_without_a_leader() {
    let mut cluster = Cluster::led(3);
    // A node that has applied nothing is not ready, although it knows the leader.
    cluster
        .until_status(1, |report| report.leader.is_some() && report.applied_index > LogIndex::ZERO);
    assert!(get(&cluster, "/livez").starts_with("HTTP/1.1 200"));
    poll::until_contains(|| get(&cluster, "/readyz"), "HTTP/1.1 200");
    for line in [
        "etcd_server_has_leader 1",
        "# TYPE etcd_server_leader_changes_seen counter",
        "etcd_server_proposals_committed_total ",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}",
        "etcd_network_peer_sent_bytes_total{To=\"2\"}",
        "etcd_network_peer_received_bytes_total{From=\"2\"}",
        "raft_peer_port_handshakes_total ",
        "raft_client_response_waits_total ",
        "raft_client_request_waits_total ",
        "process_cpu_seconds_total ",
    ] {
        poll::until_contains(|| get(&cluster, "/metrics"), line);
    }
    let explained = get(&cluster, "/explain");
    assert!(explained.contains("\r\n\r\nnode 1: "), "{explained}");
    let explained = get(&cluster, "/v1/explain");
    assert!(explained.contains("{\"raft\":{\"node\":1,\"role\":"), "{explained}");
    let status = || json_from(&cluster, 1, "/v1/status");
    assert_eq!(status()["node_id"], 1);
    assert_eq!(status()["membership"]["voters"], serde_json::json!([1, 2, 3]));
    poll::until_true(|| status()["peers"]["2"]["connected"] == true, || status().to_string());

    cluster.kill(2);
    cluster.kill(3);
    cluster.until_status(1, |report| report.leader.is_none());
    assert!(get(&cluster, "/livez").starts_with("HTTP/1.1 200"));
    // A message that was on its way may name a leader once more, for an election timeout.
    let not_ready = poll::until_blocking(
        || Some(get(&cluster, "/readyz")).filter(|page| page.contains("no leader is known")),
        || format!("the node keeps its leader: {}", get(&cluster, "/readyz")),
    );
    assert!(not_ready.starts_with("HTTP/1.1 503"), "{not_ready}");
    // The last messages of the others are recent for some hundred milliseconds.
    for part in
        ["2 of 3 voters are needed, contact with 1 only", "peers: no connection to node 2: "]
    {
        poll::until_contains(|| get(&cluster, "/explain"), part);
    }
}

#[test]
fn invalid_requests_are_refused() {
    let mut cluster = Cluster::led(1);
    let foreign = request_to("evil.example", "GET /v1/status", &[], "");
    let refusal = send(&cluster, &foreign);
    assert!(refusal.starts_with("HTTP/1.1 403") && refusal.contains("use localhost"), "{refusal}");
    assert!(send(&cluster, &foreign.replace("/v1/status", "/livez")).starts_with("HTTP/1.1 200"));
    let post = request_to("localhost", "POST /v1/status", &[], "{}");
    assert!(send(&cluster, &post).starts_with("HTTP/1.1 405"));
    let long = format!("GET / HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n", "x".repeat(100_000));
    let refused = send(&cluster, &long);
    assert!(refused.starts_with("HTTP/1.1 431") || refused.is_empty(), "{refused}");
    assert!(send(&cluster, "\x16\x03\x01 this is no HTTP\r\n\r\n").starts_with("HTTP/1.1 400"));
    assert!(get(&cluster, "/../etc/passwd").starts_with("HTTP/1.1 404"));
    assert!(get(&cluster, "/livez").starts_with("HTTP/1.1 200"));
    cluster.stop();
}
