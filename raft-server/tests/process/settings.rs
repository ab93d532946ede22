//! The settings of a cluster of processes change, as an operator changes them.

use raft_core::NodeId;
use serde_json::Value;

use super::cluster::Cluster;
use super::http::json_from;
use super::operations::pinned_leader;
use super::poll::{until_blocking, until_equal};

/// A setting as the status page of a node shows it.
fn setting(cluster: &Cluster, node: u64, name: &str) -> Value {
    json_from(cluster, node, "/v1/status")["settings"][name].clone()
}

fn until_setting(cluster: &Cluster, name: &str, expected: &Value) {
    for node in cluster.ids() {
        until_equal(|| setting(cluster, node, name), expected);
    }
}

#[test]
fn settings_are_changed_for_all_nodes_and_survive_their_restart() {
    let mut cluster = Cluster::started(3);
    pinned_leader(&cluster);
    let of_nodes = serde_json::json!({ "value": "300ms", "cluster": null });
    until_setting(&cluster, "election_timeout", &of_nodes);

    let set =
        ["settings", "set", "election_timeout=900ms", "compaction_kept_bytes=1MiB", "-o", "json"];
    let changed = cluster.run(&set).json();
    let of_cluster = serde_json::json!({ "value": "900ms", "cluster": "900ms" });
    until_setting(&cluster, "election_timeout", &of_cluster);
    let shown = cluster.succeed(&["settings", "get", "election_timeout", "pre_vote"]);
    let lines: Vec<Vec<&str>> =
        shown.lines().skip(1).map(|line| line.split_whitespace().collect()).collect();
    let expected = [
        ["SETTING", "VALUE", "FROM"],
        ["election_timeout", "900ms", "cluster"],
        ["pre_vote", "true", "configuration"],
    ];
    assert_eq!(lines, expected);

    cluster.kill_all();
    cluster.start_all();
    until_setting(&cluster, "election_timeout", &of_cluster);

    let version = changed["version"].to_string();
    let reset = ["settings", "reset", "election_timeout", "--if-version", &version];
    cluster.succeed(&reset);
    until_setting(&cluster, "election_timeout", &of_nodes);
    let kept = serde_json::json!({ "value": 1_048_576, "cluster": 1_048_576 });
    until_setting(&cluster, "compaction_kept_bytes", &kept);
    cluster.run(&reset).expect_error(4, &["read it and decide again"]);
    cluster.stop();
}

#[test]
fn invalid_settings_are_refused_with_the_reason() {
    let mut cluster = Cluster::led(1);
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
        cluster.run(&["settings", "set", assignment]).expect_error(code, &[reason]);
    }
    cluster.stop();
}

/// The limits decide whether a retried write is applied: every node must have the same ones.
#[test]
fn limit_of_sessions_changes_at_every_node() {
    let mut cluster = Cluster::led(3);
    let limit = "limit_sessions";
    let changed = cluster.run(&["settings", "set", "limit_sessions=500", "-o", "json"]).json();
    let expected = serde_json::json!({ "value": 500, "cluster": 500 });
    assert_eq!(changed["settings"][limit], expected);
    for node in cluster.ids() {
        let endpoint = cluster.endpoint(node);
        let get = ["settings", "get", limit, "-o", "json", "--endpoints", &endpoint];
        let shown = || {
            let report = cluster.run(&get).json();
            assert_eq!(report["node"], node);
            (report["settings"][limit] == expected).then_some(())
        };
        until_blocking(shown, || format!("node {node} has another limit"));
    }
    let mixed = ["settings", "set", "limit_sessions=7", "pre_vote=false"];
    cluster.run(&mixed).expect_error(2, &["in a command of their own"]);
    cluster.stop();
}

/// The leader gives way once the preferred voter has kept up for ten election timeouts.
#[test]
fn voter_with_a_higher_priority_becomes_the_leader() {
    let mut cluster = Cluster::started(3);
    let leader = pinned_leader(&cluster);
    let preferred = leader % 3 + 1;
    cluster.succeed(&["members", "update", &preferred.to_string(), "--priority", "200"]);
    cluster.until_status(preferred, |it| it.leader == Some(NodeId(preferred)));
    let members = cluster.run(&["members", "list", "-o", "json"]).json();
    let priorities: Vec<_> =
        members["members"].as_array().unwrap().iter().map(|member| &member["priority"]).collect();
    let expected: Vec<u64> =
        cluster.ids().map(|node| if node == preferred { 200 } else { 100 }).collect();
    assert_eq!(priorities, expected);
    cluster.run(&["members", "update", "1"]).expect_error(2, &["ID --priority N"]);
    cluster.stop();
}
