//! Slow requests in the log, and traces at a collector.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Instant;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::http_text::request;
use crate::process::cluster::Cluster;
use crate::process::http::get_from;
use crate::process::keys::put_of;
use crate::process::poll::{PATIENCE, until_blocking, until_contains, until_true};

const ROLES: &str = "roles = [{ clients = [\"*\"], read = [\"\"], write = [\"a\"] }]\n";
const CLIENT_SPAN: &str = "00000000000000aa";

/// A collector that keeps the spans that it has received, each with its node as `instance`.
struct Collector {
    listener: TcpListener,
    spans: Vec<Value>,
}

impl Collector {
    fn new() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self { listener, spans: Vec::new() }
    }

    fn setting(&self) -> String {
        format!("trace_endpoint = \"http://{}\"\n", self.listener.local_addr().unwrap())
    }

    /// Serves one request.
    fn receive(&mut self, status: &str) {
        let (mut stream, _) =
            until_blocking(|| self.listener.accept().ok(), || "no trace".to_owned());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut reader = BufReader::new(&stream);
        let head = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty());
        let head: Vec<_> = head.collect();
        assert_eq!(head[0], "POST /v1/traces HTTP/1.1");
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let body: Value = serde_json::from_reader(reader.take(length.parse().unwrap())).unwrap();
        write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\n{{}}").unwrap();
        for resource in body["resourceSpans"].as_array().unwrap() {
            for mut span in resource["scopeSpans"][0]["spans"].as_array().unwrap().clone() {
                span["instance"] =
                    resource["resource"]["attributes"][2]["value"]["stringValue"].clone();
                self.spans.push(span);
            }
        }
    }

    /// Waits for a span, and returns all spans of its trace.
    fn trace_with(&mut self, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        let began = Instant::now();
        loop {
            assert!(began.elapsed() < PATIENCE, "{:?}", names(&self.spans));
            if let Some(found) = self.spans.iter().find(|span| wanted(span)) {
                let trace = self.spans.iter().filter(|span| span["traceId"] == found["traceId"]);
                return trace.cloned().collect();
            }
            self.receive("200 OK");
        }
    }
}

fn names(trace: &[Value]) -> Vec<&str> {
    trace.iter().map(|span| span["name"].as_str().unwrap()).collect()
}

/// The fields of the lines about slow requests.
fn slow_lines(cluster: &Cluster, node: u64) -> Vec<Value> {
    let log = cluster.log(node);
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let slow = lines.filter(|line| line["target"] == "raft_server::slow_requests");
    slow.map(|line| line["fields"].clone()).collect()
}

/// Waits until each slow request has a line, or is counted in one.
fn until_all_are_logged(cluster: &Cluster, node: u64) {
    let is_complete = || {
        let lines = slow_lines(cluster, node);
        assert!(lines.iter().all(|line| line["kind"] == "request stats"), "{lines:?}");
        let logged: u64 = lines.iter().map(|line| 1 + line["suppressed"].as_u64().unwrap()).sum();
        let metric = format!("raft_slow_requests_total {logged}\n");
        get_from(cluster, node, "/metrics").contains(&metric).then_some(())
    };
    until_blocking(is_complete, || cluster.log(node));
}

#[test]
fn the_trace_of_a_client_continues_through_every_node() {
    let mut collector = Collector::new();
    let nodes = Nodes::started_with(3, &collector.setting());
    let follower = nodes.cluster.elected() % 3 + 1;
    let is_write = |span: &&Value| span["name"].as_str().unwrap().ends_with("write log");
    let mut ids = (1..).map(|id: u128| format!("{id:032x}"));
    // A node that the machine delays is left out.
    let complete_trace = || {
        let id = ids.next()?;
        let parent = format!("traceparent: 00-{id}-{CLIENT_SPAN}-01");
        let put = json!({ "key": bytes("secret"), "value": bytes("secret") });
        let put = request("POST /v3/kv/put", &[&parent], &put.to_string());
        assert_eq!(nodes.send(follower, &put).status(), 200);
        let trace = collector.trace_with(|span| span["traceId"] == id);
        let writers = trace.iter().filter(is_write).map(|span| span["instance"].to_string());
        (writers.collect::<BTreeSet<_>>().len() == 3).then_some(trace)
    };
    let trace = until_blocking(complete_trace, || "no trace has spans of every node".to_owned());

    let root = trace.iter().find(|span| span["parentSpanId"] == CLIENT_SPAN).unwrap();
    assert_eq!([&root["name"], &root["instance"]], ["Put", &format!("node-{follower}")]);
    let children = trace.iter().filter(|span| span["parentSpanId"] == root["spanId"]);
    assert_eq!(children.count(), trace.len() - 1);
    for stage in ["admit", "append", "commit", "apply", "respond"] {
        assert!(names(&trace).contains(&stage), "{stage}: {trace:?}");
    }
    let time = |span: &Value, key: &str| span[key].as_str().unwrap().parse::<u64>().unwrap();
    for span in trace.iter().filter(is_write) {
        assert!(time(root, "startTimeUnixNano") < time(span, "startTimeUnixNano"), "{trace:?}");
    }
    assert!(!json!(trace).to_string().contains("secret"));
}

#[test]
fn requests_of_the_client_port_are_traced_and_a_collector_that_fails_is_logged() {
    let mut collector = Collector::new();
    let cluster =
        Cluster::led_with(1, &format!("trace_one_in = 1\n{ROLES}{}", collector.setting()));
    cluster.run(&["get", "a"]);
    collector.receive("503 Service Unavailable");
    cluster.call(async |client| client.put(put_of("a", "1")).await).unwrap();
    let put = collector.trace_with(|span| span["name"] == "Put");
    let stages = ["admit", "append", "commit", "apply", "respond"];
    assert_eq!(names(&put)[1..], [&stages[..], &["node 1: write log", "node 1: apply"]].concat());
    cluster.succeed(&["get", "a"]);
    let read = collector.trace_with(|span| span["name"] == "read");
    assert_eq!(names(&read)[..2], ["Range", "admit"]);
    assert_ne!(cluster.run(&["put", "secret", "1"]).code, Some(0));
    let refused = collector.trace_with(|span| span["name"] == "Put" && span["status"]["code"] == 2);
    assert!(!json!(refused).to_string().contains("secret"), "{refused:?}");
    cluster.succeed(&["lease", "grant", "60"]);
    assert!(names(&collector.trace_with(|span| span["name"] == "LeaseGrant")).contains(&"commit"));
    let log = until_contains(|| cluster.log(1), "accepts traces again");
    assert!(log.contains("it responds with 503"), "{log}");
}

#[test]
fn a_slow_write_is_logged_with_the_stage_that_it_waited_in() {
    let settings =
        "log_format = 'json'\nslow_request_time = '20ms'\ncheck_quorum = false\nlog_keys = true\n";
    // A follower alone cannot elect another leader after its pause.
    let nodes = Nodes::started_with(2, settings);
    // The nodes write their own records, which must not be taken for the put.
    let members = || nodes.ok(1, "cluster/member/list", &json!({ "linearizable": true }));
    let is_listed = |at: usize| members()["members"][at]["clientURLs"].is_array();
    until_true(|| (0..2).all(is_listed), || members().to_string());
    let leader = nodes.leader();
    until_all_are_logged(&nodes.cluster, leader);
    nodes.cluster.signal(3 - leader, Signal::STOP);
    let mut put = nodes.call(leader, "", "kv/put", &json!({ "key": bytes("held\n") }));
    let explanation = || get_from(&nodes.cluster, leader, "/explain");
    let waits = format!("is durable at {leader}, not at");
    until_contains(explanation, &waits);
    let held = Instant::now();
    until_true(|| held.elapsed().as_millis() > 50, String::new);
    nodes.cluster.signal(3 - leader, Signal::CONT);
    assert_eq!(put.status(), 200);

    until_all_are_logged(&nodes.cluster, leader);
    let line = slow_lines(&nodes.cluster, leader).pop().unwrap();
    assert_eq!([&line["key"], &line["client"]], ["held\n", "address 127.0.0.1"]);
    let millis = |name: &str| line[format!("{name}_ms")].as_f64().unwrap();
    assert!(millis("commit") >= 50.0, "{line}");
    let sum: f64 = ["admit", "append", "commit", "apply", "respond"].map(millis).iter().sum();
    assert!((sum - millis("total")).abs() < 1.0, "{line}");
}

/// A key may be a token, and more people read a log than the store.
#[test]
fn keys_are_logged_only_on_request() {
    for (setting, is_logged) in [("", false), ("log_keys = true\n", true)] {
        let settings = format!("log_format = 'json'\nslow_request_time = '1ns'\n{setting}");
        let nodes = Nodes::started_with(1, &settings);
        let is_put_logged = || {
            nodes.put(1, "token/etcd", "1");
            slow_lines(&nodes.cluster, 1).iter().any(|it| it["index"].is_u64())
        };
        until_true(is_put_logged, || nodes.cluster.log(1));
        nodes.ok(1, "auth/role/add", &json!({ "name": "app" }));
        let grant = json!({ "name": "app", "perm": { "key": bytes("token/granted") } });
        nodes.ok(1, "auth/role/grant", &grant);
        let log = until_contains(|| nodes.cluster.log(1), "request to grant READ");
        assert_eq!(
            ["token/etcd", "token/granted"].map(|it| log.contains(it)),
            [is_logged; 2],
            "{log}"
        );
    }
}
