//! The setting `bootstrap` serves for the first start, and cannot stay for a later one.

use std::fs;
use std::process::Command;

use super::cluster::Cluster;
use super::http::{get_from, metric_in};
use super::program::finish;

const REMEDY: [&str; 4] = ["remove", "--bootstrap", "key bootstrap", "RAFT_SERVER_BOOTSTRAP"];
const KEY: &str = "bootstrap = true\n";

/// Runs a command for node 1 with the flag, the variable and the key in turn. Each must be refused.
fn expect_refusals(cluster: &Cluster, command: impl Fn() -> Command) {
    finish(command().arg("--bootstrap")).expect_error(78, &REMEDY);
    finish(command().env("RAFT_SERVER_BOOTSTRAP", "true")).expect_error(78, &REMEDY);
    cluster.configure(1, KEY);
    finish(&mut command()).expect_error(78, &REMEDY);
    cluster.reconfigure(1, KEY, "");
}

/// A command that kept it would begin an empty cluster at a start without the volumes.
#[test]
fn bootstrap_is_refused_beside_a_log_that_has_had_a_leader() {
    let mut cluster = Cluster::started(3);
    cluster.write_keys([0]);
    cluster.until_settled(cluster.ids());
    cluster.stop();
    expect_refusals(&cluster, || cluster.serve(1));
    finish(cluster.serve(1).args(["--bootstrap", "--self-repair"])).expect_error(78, &REMEDY);

    // So the command that remains begins nothing without them.
    let volume = |node| cluster.path(&format!("volume-{node}"));
    let moves = Vec::from_iter(cluster.ids().map(|it| (it, cluster.data_dir(it), volume(it))));
    for (node, data_dir, volume) in &moves {
        fs::rename(data_dir, volume).unwrap();
        cluster.start_with(*node, false);
        cluster.status(*node);
        assert_eq!(metric_in(&get_from(&cluster, *node, "/metrics"), "raft_voters"), 0);
    }
    cluster.stop();
    for (node, data_dir, volume) in &moves {
        fs::remove_dir_all(data_dir).unwrap();
        fs::rename(volume, data_dir).unwrap();
        cluster.start_with(*node, false);
    }
    cluster.expect_written([0]);
}

#[test]
fn first_start_can_be_repeated_until_there_is_a_leader() {
    let mut cluster = Cluster::new(2);
    for _ in 0..2 {
        cluster.start_with(1, true);
        cluster.status(1);
        cluster.kill(1);
    }
    // This one has lacked the flag at its first attempt.
    cluster.start_with(2, false);
    cluster.until_logged(2, "has no membership");
    cluster.kill(2);
    cluster.start_with(2, true);
    cluster.status(2);
    assert_eq!(metric_in(&get_from(&cluster, 2, "/metrics"), "raft_voters"), 2);
    cluster.start_with(1, true);
    cluster.write_keys([0]);
}

/// The operator learns of it before the node is stopped for an upgrade.
#[test]
fn check_names_the_setting_while_the_node_runs() {
    let mut cluster = Cluster::new(1);
    let advice = "remove it after the first start";
    cluster.check(1, &["--bootstrap"]).expect(0, &[advice]);
    cluster.start(1);
    cluster.write_keys([0]);
    expect_refusals(&cluster, || cluster.command_on(1, &["check"]));
    assert!(!cluster.check(1, &[]).printed().contains("bootstrap"));

    cluster.configure(1, KEY);
    finish(cluster.command(&["check"]).arg(cluster.config(1))).expect(0, &[advice]);
}

/// The process replaces itself with the same arguments, for example to repair its data.
#[test]
fn restart_of_the_process_itself_has_no_bootstrap() {
    let mut cluster = Cluster::new(1);
    cluster.configure(1, &format!("{KEY}self_repair = true\n"));
    cluster.start_with(1, true);
    cluster.until_logged(1, "log bootstrap` at each founder");
    finish(&mut cluster.command_on(1, &["log", "bootstrap"])).success();
    cluster.write_keys([0]);
    let log = cluster.log(1);
    let (first, second) = log.split_once("restarting:").unwrap();
    assert!(
        first.contains("bootstrap is ignored") && !second.contains("bootstrap is ignored"),
        "{log}"
    );
}
