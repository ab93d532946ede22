//! Recovery of a cluster that has lost its quorum.

use std::process::Command;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::Put;

use super::cluster::{BINARY, Cluster};
use super::http::get_from;
use super::membership::{succeed, until_logged};
use super::poll::{PATIENCE, until_blocking};
use crate::runtime::runtime;

/// Runs the command on the data directory of a node; returns its exit code and what it printed.
pub(crate) fn recover(cluster: &Cluster, node: u64, flags: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(BINARY);
    let command = command.arg("recover").arg("--config").arg(cluster.config(node)).args(flags);
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(printed).unwrap())
}

#[track_caller]
pub(crate) fn expect(finished: &(Option<i32>, String), code: i32, parts: &[&str]) {
    let (found, printed) = finished;
    assert_eq!(*found, Some(code), "{printed}");
    for part in parts {
        assert!(printed.contains(part), "`{part}` is not in the output: {printed}");
    }
}

async fn put(client: &Client, number: u64) {
    let key = Bytes::from(format!("key {number:03}"));
    client.put(Put { key, value: Bytes::from_static(b"value"), prev_kv: false }).await.unwrap();
}

async fn expect_written(client: &Client, number: u64) {
    let read = client.get(Bytes::from(format!("key {number:03}"))).await.unwrap();
    assert!(read.value.is_some(), "key {number} is lost");
}

/// The identity of the history of a node, once it has one.
fn history(cluster: &Cluster, node: u64) -> String {
    let read = || {
        let page = get_from(cluster, node, "/v1/status");
        let status: serde_json::Value =
            serde_json::from_str(page.split_once("\r\n\r\n")?.1).ok()?;
        status["history"]["id"].as_str().map(str::to_owned)
    };
    until_blocking(read, || format!("node {node} has no history"))
}

/// Two of three nodes are lost for good. The third one continues alone, with every write that was
/// acknowledged, and refuses a member of the old cluster that returns.
#[test]
fn last_node_of_three_continues_with_all_acknowledged_writes() {
    const WRITES: u64 = 20;
    let mut cluster = Cluster::started(3);
    let (runtime, client) = (runtime(), cluster.client());
    runtime.block_on(async {
        cluster.leader(&client).await;
        for number in 0..WRITES {
            put(&client, number).await;
        }
        // The entries before the writes are empty, or memberships.
        cluster.until(&client, 3, |report| report.applied_index > LogIndex(WRITES)).await;
    });
    let lost = history(&cluster, 3);
    for node in cluster.ids() {
        cluster.kill(node);
    }
    let planned = [
        "plan: epoch 1, voters 3",
        "nodes 1, 2 are not inspected",
        "nothing is changed without --apply",
    ];
    expect(&recover(&cluster, 3, &[]), 0, &planned);
    expect(&recover(&cluster, 3, &["--apply"]), 0, &["epoch 1", "applied."]);
    expect(&recover(&cluster, 3, &[]), 0, &["epoch        1", "voters 3, outgoing none"]);

    cluster.start(3);
    runtime.block_on(async {
        cluster.leader(&client).await;
        for number in 0..WRITES {
            expect_written(&client, number).await;
        }
        put(&client, WRITES).await;
        expect_written(&client, WRITES).await;
    });

    assert_ne!(history(&cluster, 3), lost);

    // With its old data a node is refused, although it is to be a member again: it may hold entries that
    // the recovery has replaced.
    let ports = cluster.ports(1);
    let member = format!("1={}/{}", ports.peer, ports.client);
    succeed(&cluster, &["members", "add", &member]);
    cluster.start(1);
    until_logged(&cluster, 1, "the cluster was recovered without one of them");
    runtime.block_on(expect_written(&client, WRITES));
    assert!(cluster.is_running(3), "{}", cluster.log(3));
}

/// A member that was added later has no list of members of its own by which it could be recognised.
#[test]
fn member_that_had_joined_is_refused_after_a_recovery_without_it() {
    let mut cluster = Cluster::new(2);
    cluster.list_members(1, &[1]);
    cluster.start(1);
    cluster.start_with(2, false);
    let (runtime, client) = (runtime(), cluster.client());
    let ports = cluster.ports(2);
    let member = format!("2={}/{}", ports.peer, ports.client);
    succeed(&cluster, &["members", "add", &member, "--promote", "--wait", "20"]);
    let identity = cluster.data_dir(2).join("IDENTITY");
    let is_marked = || (!std::fs::read_to_string(&identity).ok()?.contains("none")).then_some(());
    until_blocking(is_marked, || "node 2 does not keep its cluster".to_owned());
    cluster.kill(2);
    cluster.kill(1);
    expect(&recover(&cluster, 1, &["--apply"]), 0, &["applied."]);
    cluster.start(1);
    runtime.block_on(put(&client, 1));
    cluster.start(2);
    succeed(&cluster, &["members", "add", &member]);
    until_logged(&cluster, 2, "the cluster was recovered without one of them");
}

/// A follower learns with the next message of the leader that an entry is committed. The writes that its
/// clients have seen acknowledged by then are in its log only.
#[test]
fn entries_that_the_last_node_did_not_know_to_be_committed_take_effect() {
    const WRITES: u64 = 10;
    let mut cluster = Cluster::started(3);
    let (runtime, client) = (runtime(), cluster.client());
    let (leader, last) = runtime.block_on(async {
        let leader = cluster.leader(&client).await;
        (leader, leader % 3 + 1)
    });
    cluster.kill(6 - leader - last);
    runtime.block_on(async {
        for number in 0..WRITES {
            put(&client, number).await;
        }
    });
    cluster.kill(last);
    cluster.kill(leader);
    expect(&recover(&cluster, last, &["--apply"]), 0, &["applied."]);
    cluster.start(last);
    runtime.block_on(async {
        for number in 0..WRITES {
            expect_written(&client, number).await;
        }
    });
}

/// A node that is not the most up to date would lose entries, and one of a cluster that has a
/// majority needs no recovery.
#[test]
fn recovery_is_refused_if_it_would_lose_what_is_left() {
    let mut cluster = Cluster::started(3);
    let (runtime, client) = (runtime(), cluster.client());
    runtime.block_on(async {
        cluster.leader(&client).await;
        put(&client, 1).await;
        cluster.until(&client, 1, |report| report.applied_index > LogIndex(1)).await;
        cluster.until(&client, 2, |report| report.applied_index > LogIndex(1)).await;
    });
    cluster.kill(1);
    runtime.block_on(async {
        cluster.leader(&client).await;
        put(&client, 2).await;
    });
    expect(&recover(&cluster, 2, &[]), 75, &["in use by process"]);
    cluster.kill(2);
    cluster.kill(3);
    let (_, printed) = recover(&cluster, 2, &["--output", "json"]);
    let report = cluster.path("node-2.json");
    std::fs::write(&report, printed).unwrap();
    let report = format!("--report={}", report.display());
    let inspected = recover(&cluster, 1, &[&report]);
    expect(&inspected, 78, &["epoch        0", "no plan: 2 of 3 voters have their data"]);
    let refused = recover(&cluster, 1, &[&report, "--apply"]);
    expect(&refused, 78, &["2 of 3 voters have their data"]);
    let refused = recover(&cluster, 1, &[&report, "--apply", "--output=json"]);
    expect(&refused, 78, &["\"applied\":false", "\"plan\":null"]);
    let (_, printed) = recover(&cluster, 1, &[]);
    assert!(printed.contains("epoch        0"), "nothing was written: {printed}");
}

/// Both logs have the same terms at the same indexes, and other entries.
#[test]
fn recovery_is_refused_with_a_report_of_another_history() {
    let mut cluster = Cluster::new(2);
    for node in cluster.ids() {
        cluster.list_members(node, &[node]);
        cluster.start(node);
        let client = cluster.client_of(vec![cluster.ports(node).client.to_string()], PATIENCE);
        runtime().block_on(put(&client, node));
        cluster.kill(node);
    }
    let report = cluster.path("node-2.json");
    std::fs::write(&report, recover(&cluster, 2, &["--output", "json"]).1).unwrap();
    let report = format!("--report={}", report.display());
    expect(&recover(&cluster, 1, &[&report, "--force", "--apply"]), 78, &["node 2 holds history"]);
}

/// A variable that is left in a shell overrides the configuration file, which may be that of another node.
#[test]
fn inspected_directory_is_named_with_its_source() {
    let mut cluster = Cluster::started(1);
    let (runtime, client) = (runtime(), cluster.client());
    runtime.block_on(async {
        cluster.leader(&client).await;
    });
    cluster.kill(1);
    let (config, data_dir) = (cluster.config(1), cluster.data_dir(1));
    let (file, directory) = (config.display(), data_dir.display());
    expect(&recover(&cluster, 1, &["--force"]), 0, &[&format!("(from data_dir in {file})")]);
    let flag = format!("--data-dir={directory}");
    let by_flag = format!("{directory} (from the flag --data-dir, which overrides {file})");
    expect(&recover(&cluster, 1, &["--force", &flag]), 0, &[&by_flag]);

    let source = format!("the variable RAFT_SERVER_DATA_DIR, which overrides {file}");
    for words in ["recover --force", "recover --output=json", "log status", "log mark-fixed"] {
        let mut command = Command::new(BINARY);
        command.args(words.split(' ')).arg("--config").arg(&config);
        let output = command.env("RAFT_SERVER_DATA_DIR", &data_dir).output().unwrap();
        let printed = (output.status.code(), String::from_utf8(output.stdout).unwrap());
        expect(&printed, 0, &[&directory.to_string(), &source]);
    }
}
