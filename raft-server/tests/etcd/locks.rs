//! Calls that wait for a lock or in an election, and end without it.

use serde_json::{Value, json};

use super::auth::enable;
use super::nodes::{Nodes, Reply, bytes};
use crate::process::poll::{until_equal, until_true};

const LOCK: &str = "lock/lock";
const CAMPAIGN: &str = "election/campaign";

fn contend(nodes: &Nodes, path: &str, (node, token): (u64, &str), lease: u64) -> Reply {
    nodes.call(node, token, path, &json!({ "name": bytes("app/lock"), "lease": lease }))
}

/// Waits until the key of a contender has a version; `null` if it does not exist.
fn until_version(nodes: &Nodes, (node, token): (u64, &str), lease: u64, version: &Value) {
    let request = json!({ "key": bytes(&format!("app/lock/{lease}")) });
    let read = || nodes.call(node, token, "kv/range", &request).whole();
    let has =
        |(status, range): (u16, Value)| status == 200 && range["kvs"][0]["version"] == *version;
    until_true(|| has(read()), || read().1.to_string());
}

fn grant(nodes: &Nodes) {
    for id in 1..=3 {
        nodes.grant(1, id);
    }
}

#[test]
fn retry_that_is_given_up_withdraws_the_key_of_a_lock_that_was_lost() {
    give_up_retry(LOCK);
}

#[test]
fn retry_that_is_given_up_withdraws_the_key_of_a_campaign_that_was_lost() {
    give_up_retry(CAMPAIGN);
}

fn give_up_retry(path: &str) {
    let mut nodes = Nodes::started(3);
    let leader = (nodes.leader(), "");
    let follower = leader.0 % 3 + 1;
    grant(&nodes);
    assert_eq!(contend(&nodes, path, leader, 1).status(), 200);
    let _lost = contend(&nodes, path, (follower, ""), 2);
    until_version(&nodes, leader, 2, &json!("1"));
    nodes.cluster.kill(follower);
    let retry = contend(&nodes, path, leader, 2);
    until_version(&nodes, leader, 2, &json!("2"));
    drop(retry);
    until_version(&nodes, leader, 2, &Value::Null);
}

#[test]
fn member_that_stops_withdraws_the_keys_of_its_waiters() {
    let mut nodes = Nodes::started(3);
    let leader = (nodes.leader(), "");
    let wait = |lease| {
        nodes.grant(leader.0, lease);
        contend(&nodes, LOCK, leader, lease)
    };
    assert_eq!(wait(1).status(), 200);
    let _waiters: Vec<_> = (2..=40).map(wait).collect();
    let other = leader.0 % 3 + 1;
    let all = json!({ "key": bytes("app/lock/"), "range_end": bytes("app/lock0") });
    let until_count = |nodes: &Nodes, count: &str| {
        let read = || nodes.post(other, "kv/range", &all).1["count"].clone();
        until_equal(read, &json!(count));
    };
    until_count(&nodes, "40");
    nodes.cluster.terminate(leader.0);
    until_count(&nodes, "1");
}

#[test]
fn lock_outlasts_its_token_and_leaves_no_key_when_it_loses_its_rights() {
    outlast_token_and_lose_rights(LOCK);
}

#[test]
fn campaign_outlasts_its_token_and_leaves_no_key_when_it_loses_its_rights() {
    outlast_token_and_lose_rights(CAMPAIGN);
}

fn outlast_token_and_lose_rights(path: &str) {
    let nodes = Nodes::started_with(1, "etcd_token_idle_time = \"5s\"\n");
    grant(&nodes);
    let [root, test] = enable(&nodes);
    let root = (1, &root[..]);
    assert_eq!(contend(&nodes, path, root, 1).status(), 200);
    let [mut second, mut third] = [2, 3].map(|lease| {
        let waiter = contend(&nodes, path, (1, &test), lease);
        until_version(&nodes, root, lease, &json!("1"));
        waiter
    });
    // The end of this lease shows that the idle time is over. The reads keep the token of root alive.
    let as_root = |path, body| nodes.call(1, root.1, path, &body).whole().0;
    as_root("lease/grant", json!({ "ID": 4, "TTL": 6 }));
    assert_eq!(as_root("kv/put", json!({ "key": bytes("app/lock/4"), "lease": 4 })), 200);
    until_version(&nodes, root, 4, &Value::Null);
    assert_eq!(nodes.call(1, &test, "kv/range", &json!({ "key": bytes("app/a") })).status(), 401);
    as_root("lease/revoke", json!({ "ID": 1 }));
    assert_eq!(second.status(), 200);
    as_root("auth/user/revoke", json!({ "name": "test", "role": "app" }));
    assert_eq!(third.status(), 500);
    until_version(&nodes, root, 3, &Value::Null);
}
