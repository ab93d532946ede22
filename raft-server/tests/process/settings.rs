//! The settings of a cluster of processes change, as an operator changes them.

use raft_core::NodeId;
use serde_json::Value;

use super::cluster::Cluster;
use super::http::get_from;
use super::membership::{run, succeed};
use super::operations::until_pinned;
use super::poll::{until, until_blocking};
use crate::runtime::{block_on, runtime};

/// A setting as the status page of a node shows it.
fn setting(cluster: &Cluster, node: u64, name: &str) -> Value {
    let page = get_from(cluster, node, "/v1/status");
    let body = page.split("\r\n\r\n").nth(1).unwrap_or_default();
    serde_json::from_str::<Value>(body)
        .map_or(Value::Null, |mut body| body["settings"][name].take())
}

fn until_setting(cluster: &Cluster, name: &str, expected: &Value) {
    for node in cluster.ids() {
        until_blocking(
            || (setting(cluster, node, name) == *expected).then_some(()),
            || format!("{name} of node {node}: {}", setting(cluster, node, name)),
        );
    }
}

/// Runs a command that must be refused, and returns its exit code and message.
fn refused(cluster: &Cluster, arguments: &[&str]) -> (Option<i32>, String) {
    let output = run(cluster, arguments);
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn settings_are_changed_for_all_nodes_and_survive_their_restart() {
    let mut cluster = Cluster::started(3);
    let client = cluster.client();
    block_on(async {
        cluster.leader(&client).await;
        until_pinned(&client).await;
    });
    let of_nodes = serde_json::json!({ "value": "300ms", "cluster": null });
    until_setting(&cluster, "election_timeout", &of_nodes);

    let set =
        ["settings", "set", "election_timeout=900ms", "compaction_kept_bytes=1MiB", "-o", "json"];
    let changed: Value = serde_json::from_str(&succeed(&cluster, &set)).unwrap();
    let of_cluster = serde_json::json!({ "value": "900ms", "cluster": "900ms" });
    until_setting(&cluster, "election_timeout", &of_cluster);
    let shown = succeed(&cluster, &["settings", "get", "election_timeout", "pre_vote"]);
    let lines: Vec<Vec<&str>> =
        shown.lines().skip(1).map(|line| line.split_whitespace().collect()).collect();
    let expected = [
        ["SETTING", "VALUE", "FROM"],
        ["election_timeout", "900ms", "cluster"],
        ["pre_vote", "true", "configuration"],
    ];
    assert_eq!(lines, expected);

    for node in cluster.ids() {
        cluster.kill(node);
    }
    for node in cluster.ids() {
        cluster.start(node);
    }
    until_setting(&cluster, "election_timeout", &of_cluster);

    let version = changed["version"].to_string();
    let reset = ["settings", "reset", "election_timeout", "--if-version", &version];
    succeed(&cluster, &reset);
    until_setting(&cluster, "election_timeout", &of_nodes);
    let kept = serde_json::json!({ "value": 1_048_576, "cluster": 1_048_576 });
    until_setting(&cluster, "compaction_kept_bytes", &kept);
    let (code, message) = refused(&cluster, &reset);
    assert_eq!(code, Some(4), "{message}");
    assert!(message.contains("read it and decide again"), "{message}");
    cluster.stop();
}

#[test]
fn invalid_settings_are_refused_with_the_reason() {
    let mut cluster = Cluster::started(1);
    block_on(cluster.leader(&cluster.client()));
    for (assignment, code, reason) in [
        ("election_timeout", 2, "is not NAME=VALUE"),
        ("election-timout=1s", 2, "did you mean `election_timeout`?"),
        ("limit_tail_bytes=1MiB", 2, "is a setting of each node"),
        ("election_timeout=soon", 2, "`soon` is not a duration"),
        (
            "heartbeat_interval=200ms",
            4,
            "must be above zero and at most a third of election_timeout",
        ),
        ("limit_append_entries=0", 4, "limit_append_entries must be at least 1"),
        ("limit_command_bytes=1GiB", 4, "limit_command_bytes"),
        ("compaction_follower_bytes=1KiB", 4, "must be at least compaction_kept_bytes"),
        ("lease_clock_drift_max=5ms", 4, "set lease=true in the same change"),
        ("limit_sessions=0", 4, "limit_sessions is 0, but must be 1 to 1000000"),
    ] {
        let (found, message) = refused(&cluster, &["settings", "set", assignment]);
        assert_eq!(found, Some(code), "{assignment}: {message}");
        assert!(message.contains(reason), "{assignment}: {message}");
    }
    cluster.stop();
}

/// The limits decide whether a retried write is applied: every node must have the same ones.
#[test]
fn limit_of_sessions_changes_at_every_node() {
    let mut cluster = Cluster::started(3);
    block_on(cluster.leader(&cluster.client()));
    let limit = "limit_sessions";
    let changed = succeed(&cluster, &["settings", "set", "limit_sessions=500", "-o", "json"]);
    let changed: Value = serde_json::from_str(&changed).unwrap();
    let expected = serde_json::json!({ "value": 500, "cluster": 500 });
    assert_eq!(changed["settings"][limit], expected);
    for node in cluster.ids() {
        let endpoint = cluster.ports(node).client.to_string();
        let get = ["settings", "get", limit, "-o", "json", "--endpoints", &endpoint];
        let shown = || {
            let report: Value = serde_json::from_str(&succeed(&cluster, &get)).unwrap();
            assert_eq!(report["node"], node);
            (report["settings"][limit] == expected).then_some(())
        };
        until_blocking(shown, || format!("node {node} has another limit"));
    }
    let mixed = ["settings", "set", "limit_sessions=7", "pre_vote=false"];
    let (code, message) = refused(&cluster, &mixed);
    assert_eq!(code, Some(2));
    assert!(message.contains("in a command of their own"), "{message}");
    cluster.stop();
}

/// The leader gives way once the preferred voter has kept up for ten election timeouts.
#[test]
fn voter_with_a_higher_priority_becomes_the_leader() {
    let mut cluster = Cluster::started(3);
    let client = cluster.client();
    let runtime = runtime();
    let leader = runtime.block_on(async {
        until_pinned(&client).await;
        cluster.leader(&client).await
    });
    let preferred = leader % 3 + 1;
    succeed(&cluster, &["members", "update", &preferred.to_string(), "--priority", "200"]);
    runtime.block_on(async {
        let endpoint = cluster.ports(preferred).client.to_string();
        let leads = async || {
            let report = client.status_of(&endpoint).await.ok()?;
            (report.leader == Some(NodeId(preferred))).then_some(())
        };
        until(leads, || format!("node {preferred} does not lead")).await;
    });
    let members: Value =
        serde_json::from_str(&succeed(&cluster, &["members", "list", "-o", "json"])).unwrap();
    let priorities: Vec<_> =
        members["members"].as_array().unwrap().iter().map(|member| &member["priority"]).collect();
    let expected: Vec<u64> =
        cluster.ids().map(|node| if node == preferred { 200 } else { 100 }).collect();
    assert_eq!(priorities, expected);
    let (code, message) = refused(&cluster, &["members", "update", "1"]);
    assert_eq!(code, Some(2));
    assert!(message.contains("ID --priority N"), "{message}");
    cluster.stop();
}
