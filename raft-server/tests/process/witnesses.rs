//! Two full members and a witness, which is node 3.

use std::net::TcpStream;
use std::time::Duration;

use raft_core::NodeId;
use raft_server::kv::protocol::StatusReport;
use serde_json::json;

use super::cluster::{Cluster, SMALL_LOG};
use super::http::{get_from, json_from};
use super::keys::put_of;
use super::poll::{until_contains, until_true};
use super::program::{finish, program};
use crate::etcd::nodes::{Nodes, PLAIN};

const WITNESS: &str = "witnesses = [3]\n";

/// Returns a cluster with the key 0, and its leader.
fn started(settings: &str) -> (Cluster, u64) {
    let cluster = Cluster::started_with(3, &format!("{WITNESS}{settings}"));
    cluster.write_keys([0]);
    cluster.until_settled(1..=3);
    let leader = cluster.elected();
    (cluster, leader)
}

fn add_witness(cluster: &Cluster) {
    let mistaken =
        || cluster.run(&["members", "add", &cluster.member(3), "--if-version", "999"]).stderr;
    until_contains(mistaken, "runs as a witness");
    cluster.succeed(&["members", "add", &cluster.member(3), "--witness", "--wait", "30"]);
    expect_voting_witness(cluster);
}

fn expect_voting_witness(cluster: &Cluster) {
    let listed = || cluster.run(&["members", "-o", "json"]).json()["members"].to_string();
    until_contains(listed, r#""role":"voter","witness":true"#);
}

/// An empty state, or one without users, must never be served.
#[test]
fn witness_reports_on_itself_and_sends_clients_to_full_members() {
    let (cluster, leader) = started("");
    let own = cluster.endpoint(3);
    let at_witness = |words: &[&str]| cluster.run(&[words, &["--endpoints", &own]].concat());
    at_witness(&["get", "key 0", "--serializable"]).expect(0, &["value"]);
    at_witness(&["put", "a", "b"]).success();
    at_witness(&["lease", "grant", "60"]).success();
    at_witness(&["status"]).expect(0, &[" witness "]);
    at_witness(&["explain"]).expect(0, &["witness: "]);
    let denied = at_witness(&["log-level", "debug"]);
    assert!(denied.printed().contains("knows no users"), "{denied:?}");
    cluster.succeed(&["compact-log"]);
    cluster.call(async |client| {
        assert_eq!(client.members().await.unwrap()[2].client_address, None);
        let refused = client.save_snapshot(&own).await.unwrap_err().to_string();
        assert!(refused.contains("serves no client"), "{refused}");
        let refused = client.transfer(Some(NodeId(3))).await.unwrap_err().to_string();
        assert!(refused.contains("is a witness"), "{refused}");
    });
    for page in ["/livez", "/readyz", "/health"] {
        until_contains(|| get_from(&cluster, 3, page), "HTTP/1.1 200");
    }
    until_contains(|| get_from(&cluster, leader, "/v1/overview"), "1 of 3 voters may fail");
    assert_eq!(json_from(&cluster, leader, "/v1/status")["members"]["3"]["client"], own);
    assert!(!cluster.data_dir(3).join("store").exists());
}

/// Only the witness and the failed leader have these writes.
#[test]
fn lagging_survivor_gets_writes_and_leases_from_the_witness() {
    let mut nodes = Nodes::new(3, &format!("{PLAIN}{WITNESS}"));
    nodes.cluster.start_all();
    (1..=2).for_each(|node| nodes.wait_until_ready(node));
    let leader = nodes.leader();
    let listed = &nodes.ok(leader, "cluster/member/list", &json!({}))["members"][2];
    assert!(listed["name"] == "node-3" && listed["clientURLs"].is_null(), "{listed}");
    TcpStream::connect(nodes.address(3)).unwrap_err();

    nodes.cluster.kill(2);
    nodes.cluster.write_keys(0..20);
    let moved = nodes.post(1, "maintenance/transfer-leadership", &json!({ "targetID": 3 })).1;
    assert_eq!(moved["error"], "etcdserver: bad leader transferee");
    nodes.grant(1, 7);
    nodes.cluster.kill(1);
    nodes.start(2);
    nodes.cluster.expect_written(0..20);
    assert_eq!(nodes.ok(2, "lease/timetolive", &json!({ "ID": 7 }))["grantedTTL"], "600");
}

/// The outdated member and the witness are a majority.
#[test]
fn last_full_copy_is_reported_and_its_loss_stops_the_cluster() {
    let (mut cluster, _) = started(SMALL_LOG);
    cluster.kill(2);
    // The leader's match index is no bound: node 2 may have stored more than it has acknowledged.
    cluster.write_keys([2]);
    let beyond_node_2 = cluster.status(1).commit_index.next();
    let is_alone =
        |it: &StatusReport| it.problem.as_ref().is_some_and(|it| it.contains("one full copy"));
    let write = || {
        cluster.call(async |it| it.put(put_of("large", vec![0; 64 << 10])).await).unwrap();
        is_alone(&cluster.status(1)) && cluster.status(3).first_index > beyond_node_2
    };
    until_true(write, || cluster.log(1));
    cluster.write_keys([1]);
    for (page, part) in [
        ("/metrics", "\nraft_full_copies 1"),
        ("/v1/overview", "\"one full copy: the cluster stops"),
        ("/explain", "full copy"),
    ] {
        until_contains(|| get_from(&cluster, 1, page), part);
    }
    cluster.kill(1);
    cluster.start(2);
    cluster.status(2);
    let impatient = cluster.client_with_timeout(Duration::from_secs(3));
    cluster.call(async |_| impatient.get("key 1".into()).await).unwrap_err();
    until_contains(|| get_from(&cluster, 3, "/health"), "HTTP/1.1 503");
    cluster.start(1);
    cluster.expect_written([1]);
    cluster.until_settled([2]);
    cluster.until_status(1, |it| !is_alone(it));
}

/// Neither a new disk nor an edited file may change the kind of a member.
#[test]
fn member_keeps_its_kind() {
    let (mut cluster, _) = started("");
    cluster.wipe(3, false);
    cluster.status(3);
    let incarnation = cluster.identity(3).incarnation.to_string();
    cluster.succeed(&["members", "replace", "3", "--incarnation", &incarnation]);
    until_contains(|| cluster.status(3).problem.unwrap_or_default(), "does not vote");
    cluster.succeed(&["members", "promote", "3"]);
    expect_voting_witness(&cluster);
    cluster.succeed(&["settings", "set", "compaction_snapshot_bytes=9999999GiB"]);
    cluster.succeed(&["settings", "set", "compaction_follower_bytes=9999999GiB"]);
    until_contains(|| cluster.status(3).problem.unwrap_or_default(), "no room");
    cluster.kill(3);
    let problem = || cluster.status(cluster.elected()).problem.unwrap_or_default();
    until_contains(problem, "no connection to witness 3");
    cluster.stop();
    for (node, witnesses, part) in [
        (3, "2", "belongs to a witness"),
        (2, "2", "belongs to a full member"),
        (1, "2,3", "would be a quorum"),
        (1, "4", "names node 4"),
    ] {
        cluster.check(node, &["--witnesses", witnesses]).expect(78, &[part]);
    }
}

/// A witness has no state from which a cluster could begin.
#[test]
fn restored_and_recovered_clusters_begin_without_their_witness() {
    let (mut cluster, _) = started("");
    let file = cluster.path("saved").display().to_string();
    let endpoints = [3, 1].map(|node| cluster.endpoint(node)).join(",");
    cluster.succeed(&["snapshot", "save", &file, "--endpoints", &endpoints]);
    cluster.kill_all();
    cluster.recover(3, &["--apply", "--force"]).expect(78, &["witness"]);
    assert!(!cluster.data_dir(3).join("store").exists());
    cluster.recover(1, &["--apply"]).expect(0, &["witness 3 may have later writes"]);
    cluster.start(1);
    cluster.expect_written([0]);

    let mut restored = Cluster::new(3);
    for (node, code) in [(1, 0), (2, 0), (3, 78)] {
        restored.configure(node, WITNESS);
        finish(&mut restored.command_on(node, &["snapshot", "restore", &file]))
            .expect(code, &["witness"]);
        restored.start_with(node, false);
    }
    restored.expect_written([0]);
    add_witness(&restored);
    restored.until_settled(1..=3);
    restored.kill(1);
    restored.write_keys([1]);
}

/// The printed commands and the client files must not lead to the witness.
#[test]
fn init_and_dev_begin_with_a_witness() {
    let directory = tempfile::tempdir().unwrap();
    let run = |words: &str| finish(program(&[]).args(words.split(' ')).current_dir(&directory));
    let read = |file| std::fs::read_to_string(directory.path().join(file)).unwrap();
    run("init --witness --nodes 127.0.0.1,127.0.0.2").expect(2, &["three nodes"]);
    run("init --witness --nodes 127.0.0.1,127.0.0.2,127.0.0.3").success();
    assert!(read("cluster/node-1/node.toml").contains(WITNESS));
    assert!(!read("cluster/admin/client.toml").contains("127.0.0.3"));
    run("init --witness --add 4=127.0.0.4 --like cluster/node-1").expect(0, &["7001 --witness"]);
    assert!(read("cluster/node-4/node.toml").contains("witnesses = [3, 4]"));
    run("init --add 5=127.0.0.5 --like cluster/node-3").expect(0, &["will be a full member"]);
    run("dev --witness --demo --exit").expect(0, &["node 3 witness", "restarts and catches up"]);
}

/// A job may know one address, and the node there may have no state to give.
#[test]
fn backup_turns_to_a_member_that_is_no_endpoint() {
    let (cluster, _) = started("");
    let (file, witness) = (cluster.path("saved").display().to_string(), cluster.endpoint(3));
    let directory = format!("--directory={}", cluster.path("").display());
    for command in [["snapshot", "save", &file], ["backup", &directory, "--keep=1"]] {
        let saved = cluster.run(&[&command[..], &["-o", "json", "--endpoints", &witness]].concat());
        let saved = saved.json();
        assert_eq!(saved["confirmed"], true);
        let status = ["snapshot", "status", saved["file"].as_str().unwrap(), "-o", "json"];
        assert_eq!(cluster.run(&status).json()["keys"], 1);
    }
}
