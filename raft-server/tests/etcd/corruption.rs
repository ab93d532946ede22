//! The corruption check, with stores that were altered while their node was down.

use raft_core::NodeId;
use raft_core::ports::StateMachine;
use raft_server::kv::messages::etcd::{self, AlarmRequest, PutRequest};
use raft_server::kv::messages::store::Command;
use raft_server::kv::messages::store::command::Op;
use raft_server::kv::protocol::{Consistency, MemberChange};
use raft_server::kv::state_machine::{KeyRange, KvOptions, KvStateMachine, RangeRequest};
use raft_server_etcd_client::methods::{ALARM, RANGE};
use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::process::http::metric_in;
use crate::process::poll::{PATIENCE, until_blocking, until_true};
use crate::process::program::copy_directory;
use crate::runtime::runtime;

const AT_START: &str = "corruption_check_at_start = true\n";
const OFTEN: &str = "corruption_check_interval = \"50ms\"\n";

fn put(nodes: &Nodes, node: u64, value: &str) {
    let put = || nodes.post(node, "kv/put", &json!({ "key": bytes("a"), "value": bytes(value) }));
    until_true(|| put().0 == 200, || put().1.to_string());
}

/// The value of `a` in the store of this member, or the error.
fn get(nodes: &Nodes, node: u64) -> Value {
    let read = nodes.post(node, "kv/range", &json!({ "key": bytes("a"), "serializable": true })).1;
    read.get("error").unwrap_or_else(|| &read["kvs"][0]["value"]).clone()
}

/// Stops a node, and leaves it with a store whose only difference is the value of `a`.
fn alter(nodes: &mut Nodes, node: u64) {
    let (store, aside) = (nodes.cluster.data_dir(node).join("store"), nodes.cluster.path("aside"));
    put(nodes, node, "first");
    nodes.cluster.terminate(node);
    copy_directory(&store, &aside);
    nodes.start(node);
    nodes.put(node, "a", "right");
    nodes.cluster.terminate(node);
    let identity = nodes.cluster.identity(node);
    let open = || KvStateMachine::open(&store, identity, &KvOptions::default()).unwrap();
    let last = open().applied_id();
    std::fs::remove_dir_all(&store).unwrap();
    std::fs::rename(aside, &store).unwrap();
    let put = PutRequest { key: "a".into(), value: "wrong".into(), ..PutRequest::default() };
    let mut machine = open();
    machine.apply(last, &Command { account: None, op: Some(Op::Put(put)) }.to_bytes()).unwrap();
    machine.flush(last).unwrap();
}

fn until_alarms(nodes: &Nodes, node: u64, expected: &Value) {
    nodes.wait_until_open(node);
    let list = || nodes.post(node, "maintenance/alarm", &json!({}));
    let is_expected =
        |(status, listed): (u16, Value)| status == 200 && listed["alarms"] == *expected;
    until_true(|| is_expected(list()), || format!("{}: {}", list().1, nodes.cluster.log(node)));
}

fn is_refused(nodes: &Nodes, node: u64) -> bool {
    get(nodes, node).as_str().unwrap().contains(&format!("CORRUPT: the store of node {node} "))
}

#[test]
fn altered_member_is_named_at_its_start_and_serves_nothing_until_it_is_repaired() {
    let mut nodes = Nodes::started(3);
    alter(&mut nodes, 3);
    nodes.cluster.configure(3, AT_START);
    nodes.start_until_open(3);
    let refused = || {
        assert_ne!(get(&nodes, 3), bytes("wrong"));
        is_refused(&nodes, 3).then_some(())
    };
    until_blocking(refused, || nodes.cluster.log(3));
    let alarm = json!({ "memberID": "3", "alarm": "CORRUPT" });
    for (node, status) in [(1, 200), (2, 200), (3, 503)] {
        until_alarms(&nodes, node, &json!([alarm]));
        let errors = &nodes.ok(node, "maintenance/status", &json!({}))["errors"];
        assert_eq!(*errors, json!(["memberID:3 alarm:CORRUPT "]));
        for page in ["health", "readyz"] {
            assert_eq!(nodes.get(node, &format!("/{page}")).status(), status);
        }
    }
    nodes.put(1, "b", "");
    runtime().block_on(async {
        // The calls of `etcdctl endpoint health`, and then that of `alarm list`.
        let healthy = nodes.connect().await;
        let probe = etcd::RangeRequest { key: "health".into(), ..Default::default() };
        healthy.call(RANGE, &probe).await.unwrap();
        for expected in [0, 1] {
            let listed = healthy.call(ALARM, &AlarmRequest::default()).await.unwrap();
            assert_eq!(listed.alarms.len(), expected);
        }
        let (client, third) = (nodes.cluster.client(), &nodes.cluster.endpoints()[2]);
        let problem = client.status_of(third).await.unwrap().problem.unwrap();
        assert!(problem.contains("CORRUPT"), "{problem}");
        let client = nodes.cluster.client_of(vec![third.clone()], PATIENCE);
        let request = RangeRequest::new(KeyRange::Key("a".into()));
        let read = client.range(request, Consistency::Serializable).await;
        assert_eq!(read.unwrap().value.kvs[0].value, "right", "the client turns to another node");
    });

    // Without the others, nothing but its own store tells the member.
    nodes.cluster.kill_all();
    nodes.start_until_open(3);
    until_true(|| is_refused(&nodes, 3), || nodes.cluster.log(3));

    // With an empty store it applies the log again.
    nodes.cluster.kill(3);
    std::fs::remove_dir_all(nodes.cluster.data_dir(3).join("store")).unwrap();
    let (store, identity) = (nodes.cluster.data_dir(3).join("store"), nodes.cluster.identity(3));
    drop(KvStateMachine::open(&store, identity, &KvOptions::default()).unwrap());
    nodes.cluster.start_all();
    until_alarms(&nodes, 3, &json!([alarm]));
    let disarm = json!({ "action": "DEACTIVATE", "memberID": 3, "alarm": "CORRUPT" });
    assert_eq!(nodes.ok(3, "maintenance/alarm", &disarm)["alarms"], json!([alarm]));
    assert_eq!(get(&nodes, 3), bytes("right"));
}

#[test]
fn altered_leader_names_itself_ends_its_watches_and_gives_up_the_leadership() {
    let mut nodes = Nodes::started(3);
    alter(&mut nodes, 3);
    // Only the setting of the leader counts.
    nodes.cluster.configure(3, OFTEN);
    nodes.start(3);
    let mut watch = nodes.watch(3, &json!({ "key": bytes("c") }));
    assert_eq!(get(&nodes, 3), bytes("wrong"));
    let change = MemberChange::SetPriority { node: NodeId(3), priority: 200 };
    nodes.cluster.call(async |client| client.change_membership(change, None).await).unwrap();
    assert_eq!(watch.next()["error"]["grpc_code"], 14);
    until_alarms(&nodes, 1, &json!([{ "memberID": "3", "alarm": "CORRUPT" }]));
    until_true(|| nodes.leader() != 3, || nodes.cluster.log(3));
    assert!(nodes.cluster.log(3).contains("has priority 0"));
    put(&nodes, 1, "later");
}

#[test]
fn two_members_that_differ_refuse_writes() {
    let mut nodes = Nodes::started(2);
    alter(&mut nodes, 2);
    nodes.cluster.configure(2, AT_START);
    nodes.cluster.start(2);
    until_alarms(&nodes, 1, &json!([{ "alarm": "CORRUPT" }]));
    let refused = nodes.post(1, "kv/put", &json!({ "key": bytes("a") })).1;
    assert_eq!(refused["error"], "etcdserver: corrupt cluster");
    assert_eq!(get(&nodes, 1), bytes("right"));
}

#[test]
fn equal_stores_raise_no_alarm_and_a_member_without_the_others_starts() {
    let mut nodes = Nodes::started_with(3, &format!("{AT_START}{OFTEN}"));
    nodes.cluster.kill(3);
    for round in 0..20 {
        put(&nodes, 1, "value");
        let header = &nodes.post(1, "kv/put", &json!({ "key": bytes("b") })).1["header"];
        nodes.post(1, "kv/compaction", &json!({ "revision": header["revision"] }));
        if round == 10 {
            nodes.cluster.start(3);
        }
    }
    nodes.cluster.terminate(3);
    let passed =
        |nodes: &Nodes| nodes.cluster.log(3).matches("has passed the corruption check").count();
    let before = passed(&nodes);
    nodes.cluster.start(3);
    until_true(|| passed(&nodes) > before, || nodes.cluster.log(3));
    for node in 1..=3 {
        let log = nodes.cluster.log(node);
        assert!(!log.contains("differ") && !log.contains("CORRUPT"), "{log}");
    }
    nodes.cluster.kill_all();
    nodes.start_until_open(3);
    until_true(|| get(&nodes, 3) == bytes("value"), || nodes.cluster.log(3));
}

/// Only the member that was asked before remembers the hash. The check must not depend on that.
#[test]
fn members_that_report_other_hashes_for_the_compacted_revision_raise_no_alarm() {
    let nodes = Nodes::started_with(3, OFTEN);
    put(&nodes, 1, "1");
    let revision = nodes.put(1, "a", "2")["header"]["revision"].take();
    let hashed = |node| {
        nodes.ok(node, "kv/range", &json!({ "key": bytes("a") }));
        let response = nodes.ok(node, "maintenance/hashkv", &json!({ "revision": revision }));
        ["hash", "compact_revision"].map(|it| response[it].clone())
    };
    let before = hashed(1);
    nodes.ok(1, "kv/compaction", &json!({ "revision": revision }));
    let [first, second, third] = [1, 2, 3].map(hashed);
    assert_eq!((&first, &second), (&before, &third));
    assert_ne!(
        first[1], second[1],
        "the compact revision shows that the hashes are not comparable"
    );
    let metric = |name: &str| metric_in(&nodes.get(1, "/metrics").text(), name);
    // One check may have begun before, and a leader compares two digests in each.
    let enough = metric("raft_digests_compared_total") + 6;
    until_true(|| metric("raft_digests_compared_total") >= enough, || nodes.cluster.log(1));
    assert_eq!(["raft_divergent_peers", "raft_corrupt_alarms"].map(metric), [0, 0]);
}
