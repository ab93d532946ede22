//! Nodes whose logs are in files of their own instead of RocksDB.

use std::process::Command;

use super::cluster::BINARY;
use super::small_logs::{
    assert_stores_are_equal, compact_past, converges, follower, started_with, write,
};
use crate::runtime::runtime;

/// Kills, restarts and an installed snapshot, with a log that is compacted all the time. A restart without
/// the setting keeps the store of the log.
#[test]
fn nodes_with_logs_in_files_survive_kills_and_install_snapshots() {
    let runtime = runtime();
    let mut cluster = started_with("log_store = \"files\"\n");
    let client = cluster.client();
    let away = runtime.block_on(async {
        write(&client, "first", 200).await;
        follower(&cluster, &client).await
    });
    cluster.kill(away);
    runtime.block_on(async {
        let leader = cluster.leader(&client).await;
        let report = cluster.until(&client, leader, |_| true).await;
        compact_past(&cluster, &client, report.commit_index).await;
    });
    // The configuration does not name the store any more.
    for node in cluster.ids() {
        std::fs::write(cluster.config(node), cluster.config_text(node)).unwrap();
    }
    cluster.start(away);
    runtime.block_on(converges(&cluster, &client, away));
    let leader = runtime.block_on(cluster.leader(&client));
    cluster.kill(leader);
    runtime.block_on(write(&client, "second", 200));
    cluster.start(leader);
    runtime.block_on(converges(&cluster, &client, leader));
    assert_stores_are_equal(&runtime, &client, &mut cluster);
    for node in cluster.ids() {
        let log = cluster.data_dir(node).join("log");
        assert!(log.join("segments").exists() && !log.join("db").exists(), "node {node}");
        let mut status = Command::new(BINARY);
        let status = status.args(["log", "status", "--data-dir"]).arg(cluster.data_dir(node));
        let output = String::from_utf8(status.output().unwrap().stdout).unwrap();
        assert!(output.contains("broken       no"), "{output}");
    }
}

/// Otherwise an operator believes that the changed setting has taken effect.
#[test]
fn check_warns_that_an_existing_log_stays_in_rocksdb() {
    let mut cluster = started_with("");
    let node = runtime().block_on(async { cluster.leader(&cluster.client()).await });
    cluster.kill(node);
    let warns = |store| {
        let mut check = Command::new(BINARY);
        let check =
            check.args(["check", "--log-store", store, "--config"]).arg(cluster.config(node));
        let output = check.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat())
            .unwrap()
            .contains("stays in RocksDB")
    };
    assert_eq!([warns("files"), warns("rocksdb")], [true, false]);
}
