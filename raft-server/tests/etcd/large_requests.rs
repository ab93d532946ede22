//! Short requests that return or change much, at members with a small memory budget.

use bench_kit::Footprint;
use raft_server::kv::client::Error;
use raft_server::kv::state_machine::{DeleteRange, KeyRange, StoreRefusal};
use serde_json::{Value, json};

use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::poll::until_true;

const SMALL: &str = "memory_bytes = \"128MiB\"\n";
/// What that budget leaves beside the optimised program. The program of the tests has more code.
const GROWTH_BYTES_MAX: u64 = (128 - 44) << 20;
const RESOURCE_EXHAUSTED: u64 = 8;

fn footprint(nodes: &Nodes, node: u64) -> Footprint {
    Footprint::of(nodes.cluster.pid(node)).unwrap()
}

#[track_caller]
fn assert_within_budget(nodes: &Nodes, node: u64, idle: u64) {
    let grown = footprint(nodes, node).peak_bytes.saturating_sub(idle);
    assert!(grown < GROWTH_BYTES_MAX, "node {node} has grown by {} MiB", grown >> 20);
}

#[track_caller]
fn assert_too_large((_, response): (u16, Value)) {
    assert_eq!(response["code"], RESOURCE_EXHAUSTED, "{:.200}", response.to_string());
}

/// The last node has a small budget, and the others the largest default.
fn unequal(count: usize) -> Nodes {
    let mut nodes = Nodes::new(count, PLAIN);
    for node in nodes.cluster.ids() {
        let budget = if node == count as u64 { SMALL } else { "memory_bytes = \"2GiB\"\n" };
        nodes.cluster.configure(node, budget);
    }
    nodes.cluster.start_all();
    nodes.cluster.ids().for_each(|node| nodes.wait_until_ready(node));
    nodes
}

/// Writes so many values of 500 KB.
fn fill(nodes: &Nodes, values: usize) {
    let value = "v".repeat(500_000);
    (0..values).for_each(|key| drop(nodes.put(1, &format!("data/{key}"), &value)));
}

fn data() -> Value {
    json!({ "key": bytes("data/"), "range_end": bytes("data0") })
}

fn data_with(field: &str, value: Value) -> Value {
    let mut range = data();
    range[field] = value;
    range
}

/// Reads all data so often, and then writes a key if one is named.
fn txn(reads: usize, key: Option<&str>) -> Value {
    let mut ops = vec![json!({ "request_range": data() }); reads];
    ops.extend(key.map(|key| json!({ "request_put": { "key": bytes(key) } })));
    json!({ "success": ops })
}

fn count(nodes: &Nodes, node: u64, mut range: Value) -> u64 {
    range["count_only"] = json!(true);
    nodes.ok(node, "kv/range", &range)["count"].as_str().map_or(0, |it| it.parse().unwrap())
}

/// With `allow_rollback` the members have agreed on nothing, as beside a member of release 0.1.4.
#[test]
fn transaction_that_returns_too_much_is_refused_cheaply_also_at_its_replay() {
    for settings in [SMALL.to_owned(), format!("{SMALL}allow_rollback = true\n")] {
        let mut nodes = Nodes::started_with(2, &settings);
        let idle = footprint(&nodes, 1).resident_bytes;
        fill(&nodes, 6);
        assert_too_large(nodes.post(1, "kv/txn", &txn(127, Some("refused"))));
        assert_too_large(nodes.post(2, "kv/txn", &txn(127, None)));
        nodes.ok(1, "kv/txn", &txn(5, Some("applied")));
        nodes.ok(2, "kv/txn", &txn(5, None));
        assert_within_budget(&nodes, 2, idle);
        nodes.cluster.kill(2);
        nodes.start(2);
        for node in [1, 2] {
            let exists = |key| count(&nodes, node, json!({ "key": bytes(key) }));
            assert_eq!(["refused", "applied"].map(exists), [0, 1]);
            assert_within_budget(&nodes, node, idle);
        }
    }
}

#[test]
fn small_member_applies_what_returns_too_much_for_it_and_refuses_to_read_that() {
    let nodes = unequal(2);
    let idle = footprint(&nodes, 2).resident_bytes;
    fill(&nodes, 80);
    assert_too_large(nodes.post(2, "kv/range", &data_with("sort_target", json!("VALUE"))));
    let deletion = data_with("prev_kv", json!(true));
    assert_too_large(nodes.post(2, "kv/deleterange", &deletion));
    let mut both = txn(1, None);
    both["success"].as_array_mut().unwrap().push(json!({ "request_delete_range": deletion }));
    let mut watch = nodes.watch(2, &deletion);
    assert_eq!(nodes.call(1, "", "kv/txn", &both).status(), 200);
    assert_eq!(watch.next()["result"]["canceled"], true);
    assert_eq!(count(&nodes, 2, data()), 0);
    assert_within_budget(&nodes, 2, idle);
}

/// The follower would get no output for a write that was applied.
#[test]
fn write_that_a_small_leader_proposes_for_a_follower_has_the_bound_of_that_leader() {
    let mut nodes = Nodes::new(2, &format!("{PLAIN}forward_writes = false\n"));
    nodes.cluster.configure(2, SMALL);
    nodes.cluster.start_all();
    nodes.cluster.ids().for_each(|node| nodes.wait_until_ready(node));
    let transfer = || {
        drop(nodes.cluster.run(&["transfer", "2"]));
        nodes.leader() == 2
    };
    until_true(transfer, || nodes.cluster.log(2));
    nodes.put(2, "data/0", &"v".repeat(1_000_000));
    assert_too_large(nodes.post(1, "kv/txn", &txn(20, Some("refused"))));
    assert_eq!(count(&nodes, 2, json!({ "key": bytes("refused") })), 0);
}

/// Each member stages the changes, so the least budget counts, also while its member is down.
#[test]
fn command_that_changes_too_much_for_one_member_is_refused_at_both_ports_of_all() {
    const KEYS: u64 = 3_000;
    let mut nodes = unequal(3);
    nodes.cluster.check(3, &[]).expect(0, &["returns at most 16.0 MiB"]);
    let long = "k".repeat(3_000);
    for part in 0..KEYS / 100 {
        let put =
            |key| json!({ "request_put": { "key": bytes(&format!("data/{part}/{key}{long}")) } });
        nodes.ok(1, "kv/txn", &json!({ "success": (0..100).map(put).collect::<Vec<_>>() }));
    }
    let value = "v".repeat(1_000_000);
    let copy = |key: u64| {
        nodes.put(1, &key.to_string(), &value);
        json!({ "request_put": { "key": bytes(&key.to_string()), "ignore_value": true } })
    };
    let copies = json!({ "success": (0..10).map(copy).collect::<Vec<_>>() });
    // A member announces its budget just after its start.
    until_true(|| nodes.post(1, "kv/txn", &copies).0 != 200, || nodes.cluster.log(1));
    assert_too_large(nodes.post(1, "kv/txn", &copies));

    nodes.cluster.kill(3);
    nodes.wait_until_ready(2);
    assert_too_large(nodes.post(2, "kv/deleterange", &data()));
    let delete = DeleteRange { range: KeyRange::Prefix("data/".into()), prev_kv: false };
    let refused = nodes.cluster.call(async |client| client.delete(delete).await);
    assert!(matches!(refused, Err(Error::Refused(StoreRefusal::TooLarge { .. }))), "{refused:?}");
    assert_eq!(count(&nodes, 1, data()), KEYS);

    nodes.cluster.reconfigure(3, "128MiB", "2GiB");
    nodes.start(3);
    until_true(|| nodes.post(1, "kv/deleterange", &data()).0 == 200, || nodes.cluster.log(3));
    assert_eq!(count(&nodes, 3, data()), 0);
}
