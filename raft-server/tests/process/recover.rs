//! Recovery of a cluster that has lost its quorum.

use super::cluster::Cluster;
use super::http::json_from;
use super::keys::write_keys;
use super::poll::{PATIENCE, until_blocking};
use super::program::finish;
use crate::runtime::runtime;

/// The identity of the history of a node, once it has one.
fn history(cluster: &Cluster, node: u64) -> String {
    let read =
        || json_from(cluster, node, "/v1/status")["history"]["id"].as_str().map(str::to_owned);
    until_blocking(read, || format!("node {node} has no history"))
}

/// Writes the report of a node, and returns the flag that names it.
fn report_flag(cluster: &Cluster, node: u64) -> String {
    let report = cluster.path(&format!("node-{node}.json"));
    std::fs::write(&report, cluster.recover(node, &["--output", "json"]).printed()).unwrap();
    format!("--report={}", report.display())
}

/// Two of three nodes are lost for good. The third one continues alone, with every write that was
/// acknowledged, and refuses a member of the old cluster that returns.
#[test]
fn last_node_of_three_continues_with_all_acknowledged_writes() {
    const WRITES: u64 = 20;
    let mut cluster = Cluster::led(3);
    cluster.write_keys(0..WRITES);
    cluster.until_settled([3]);
    let lost = history(&cluster, 3);
    cluster.kill_all();
    let planned = [
        "plan: epoch 1, voters 3",
        "nodes 1, 2 are not inspected",
        "nothing is changed without --apply",
    ];
    cluster.recover(3, &[]).expect(0, &planned);
    cluster.recover(3, &["--apply"]).expect(0, &["epoch 1", "applied."]);
    cluster.recover(3, &[]).expect(0, &["epoch        1", "voters 3, outgoing none"]);

    cluster.start(3);
    cluster.elected();
    cluster.expect_written(0..WRITES);
    cluster.write_keys([WRITES]);
    cluster.expect_written([WRITES]);

    assert_ne!(history(&cluster, 3), lost);

    // With its old data a node is refused, although it is to be a member again: it may hold entries that
    // the recovery has replaced.
    let member = cluster.member(1);
    cluster.succeed(&["members", "add", &member]);
    cluster.start(1);
    cluster.until_logged(1, "node 3 has begun a new cluster without this one");
    cluster.expect_written([WRITES]);
    assert!(cluster.is_running(3), "{}", cluster.log(3));
}

/// A member that was added later has no list of members of its own by which it could be recognised.
#[test]
fn member_that_had_joined_is_refused_after_a_recovery_without_it() {
    let mut cluster = Cluster::new(2);
    cluster.list_members(1, &[1]);
    cluster.start(1);
    cluster.start_with(2, false);
    cluster.elected();
    let member = cluster.member(2);
    cluster.succeed(&["members", "add", &member, "--promote", "--wait", "20"]);
    let identity = cluster.data_dir(2).join("IDENTITY");
    let is_marked = || (!std::fs::read_to_string(&identity).ok()?.contains("none")).then_some(());
    until_blocking(is_marked, || "node 2 does not keep its cluster".to_owned());
    cluster.kill(2);
    cluster.kill(1);
    cluster.recover(1, &["--apply"]).expect(0, &["applied."]);
    cluster.start(1);
    cluster.write_keys([1]);
    cluster.start(2);
    cluster.succeed(&["members", "add", &member]);
    cluster.until_logged(2, "the cluster was recovered without one of them");
}

/// A follower learns with the next message of the leader that an entry is committed. The writes that its
/// clients have seen acknowledged by then are in its log only.
#[test]
fn entries_that_the_last_node_did_not_know_to_be_committed_take_effect() {
    const WRITES: u64 = 10;
    let mut cluster = Cluster::started(3);
    let leader = cluster.elected();
    let last = leader % 3 + 1;
    cluster.kill(6 - leader - last);
    cluster.write_keys(0..WRITES);
    cluster.kill(last);
    cluster.kill(leader);
    cluster.recover(last, &["--apply"]).expect(0, &["applied."]);
    cluster.start(last);
    cluster.expect_written(0..WRITES);
}

/// A node that is not the most up to date would lose entries, and one of a cluster that has a
/// majority needs no recovery.
#[test]
fn recovery_is_refused_if_it_would_lose_what_is_left() {
    let mut cluster = Cluster::led(3);
    cluster.write_keys([1]);
    cluster.until_settled([1, 2]);
    cluster.kill(1);
    cluster.elected();
    cluster.write_keys([2]);
    cluster.recover(2, &[]).expect(75, &["in use by process"]);
    cluster.kill(2);
    cluster.kill(3);
    let report = report_flag(&cluster, 2);
    let inspected = cluster.recover(1, &[&report]);
    inspected.expect(78, &["epoch        0", "no plan: 2 of 3 voters have their data"]);
    let refused = cluster.recover(1, &[&report, "--apply"]);
    refused.expect(78, &["2 of 3 voters have their data"]);
    let refused = cluster.recover(1, &[&report, "--apply", "--output=json"]);
    refused.expect(78, &["\"applied\":false", "\"plan\":null"]);
    let printed = cluster.recover(1, &[]).printed();
    assert!(printed.contains("epoch        0"), "nothing was written: {printed}");

    // As if node 1 had committed further entries of a term before those of node 2.
    let mut behind = cluster.recover(1, &["--output=json"]).json();
    assert_eq!(behind["tail"][0].as_array().map(Vec::len), Some(2), "{behind}");
    behind["tail"] = serde_json::json!([[0, 99]]);
    let report = cluster.path("behind.json");
    std::fs::write(&report, behind.to_string()).unwrap();
    let members = format!("--members={},{}", cluster.member(1), cluster.member(2));
    let refused =
        cluster.recover(2, &[&format!("--report={}", report.display()), &members, "--force"]);
    refused.expect(78, &["lacks entry 99, which node 1 has committed"]);
}

/// Both logs have the same terms at the same indexes, and other entries.
#[test]
fn recovery_is_refused_with_a_report_of_another_history() {
    let mut cluster = Cluster::new(2);
    for node in cluster.ids() {
        cluster.list_members(node, &[node]);
        cluster.start(node);
        let client = cluster.client_of(vec![cluster.endpoint(node)], PATIENCE);
        runtime().block_on(write_keys(&client, [node]));
        cluster.kill(node);
    }
    let report = report_flag(&cluster, 2);
    cluster.recover(1, &[&report, "--force", "--apply"]).expect(78, &["node 2 holds history"]);
}

/// A variable that is left in a shell overrides the configuration file, which may be that of another node.
#[test]
fn inspected_directory_is_named_with_its_source() {
    let mut cluster = Cluster::led(1);
    cluster.kill(1);
    let (config, data_dir) = (cluster.config(1), cluster.data_dir(1));
    let (file, directory) = (config.display(), data_dir.display());
    cluster.recover(1, &["--force"]).expect(0, &[&format!("(from data_dir in {file})")]);
    let flag = format!("--data-dir={directory}");
    let by_flag = format!("{directory} (from the flag --data-dir, which overrides {file})");
    cluster.recover(1, &["--force", &flag]).expect(0, &[&by_flag]);

    let source = format!("the variable RAFT_SERVER_DATA_DIR, which overrides {file}");
    for words in ["recover --force", "recover --output=json", "log status", "log mark-fixed"] {
        let mut command = cluster.command_on(1, &words.split(' ').collect::<Vec<_>>());
        let printed = finish(command.env("RAFT_SERVER_DATA_DIR", &data_dir)).success();
        assert!(printed.contains(&directory.to_string()) && printed.contains(&source), "{printed}");
    }
}
