//! Nodes whose logs are in files of their own instead of RocksDB.

use super::program::{finish, program};
use super::small_logs::{assert_stores_are_equal, leave_behind, started_with, write};

/// Kills, restarts and an installed snapshot, with a log that is compacted all the time. A restart without
/// the setting keeps the store of the log.
#[test]
fn nodes_with_logs_in_files_survive_kills_and_install_snapshots() {
    let mut cluster = started_with("log_store = \"files\"\n");
    write(&cluster, "first", 200);
    let (away, _) = leave_behind(&mut cluster);
    // The configuration does not name the store any more.
    for node in cluster.ids() {
        std::fs::write(cluster.config(node), cluster.config_text(node)).unwrap();
    }
    cluster.start(away);
    cluster.until_settled([away]);
    let leader = cluster.elected();
    cluster.kill(leader);
    write(&cluster, "second", 200);
    cluster.start(leader);
    cluster.until_settled([leader]);
    assert_stores_are_equal(&mut cluster);
    for node in cluster.ids() {
        let log = cluster.data_dir(node).join("log");
        assert!(log.join("segments").exists() && !log.join("db").exists(), "node {node}");
        let output =
            finish(program(&["log", "status", "--data-dir"]).arg(cluster.data_dir(node))).stdout;
        assert!(output.contains("broken       no"), "{output}");
    }
}

/// Otherwise an operator believes that the changed setting has taken effect.
#[test]
fn check_warns_that_an_existing_log_stays_in_rocksdb() {
    let mut cluster = started_with("");
    let node = cluster.elected();
    cluster.kill(node);
    let warns = |store| {
        let checked = cluster.check(node, &["--log-store", store]);
        checked.expect(0, &[]);
        checked.printed().contains("stays in RocksDB")
    };
    assert_eq!([warns("files"), warns("rocksdb")], [true, false]);
}
