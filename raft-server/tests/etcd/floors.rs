//! The revisions with which a restored, imported or recovered cluster begins.

use raft_core::Term;
use raft_server_node::recovery::clock_floor;
use serde_json::{Value, json};

use super::migration::save;
use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::program::finish;

/// The floor at this moment.
pub(super) fn clock() -> u64 {
    clock_floor(Term(0)).unwrap().get()
}

fn revision(response: &Value) -> u64 {
    response["header"]["revision"].as_str().unwrap().parse().unwrap()
}

fn backup(nodes: &Nodes) -> String {
    let file = nodes.cluster.path("backup").display().to_string();
    nodes.cluster.succeed(&["snapshot", "save", &file]);
    file
}

/// Runs a command that makes a data directory for each node, and starts them.
fn begun_by(count: usize, arguments: &[&str]) -> Nodes {
    let mut nodes = Nodes::new(count, PLAIN);
    for node in nodes.cluster.ids() {
        finish(&mut nodes.cluster.command_on(node, arguments)).success();
    }
    nodes.cluster.ids().for_each(|node| nodes.cluster.start_with(node, false));
    nodes
}

/// Checks that the first read at each node is above `highest`, and not ahead of the clock. Returns the revision of a write.
fn written_above(nodes: &Nodes, highest: u64) -> u64 {
    let read = json!({ "key": bytes("stock"), "serializable": true });
    for node in nodes.cluster.ids() {
        nodes.wait_until_open(node);
        let first = std::iter::repeat_with(|| nodes.post(node, "kv/range", &read))
            .take(20)
            .find(|(status, _)| *status == 200);
        let first = revision(&first.unwrap().1);
        assert!((highest + 1..clock()).contains(&first), "{first} after {highest}");
    }
    revision(&nodes.put(1, "stock", "9"))
}

/// The revision of a lock is its fencing token, and a compare-and-swap relies on that of a key.
#[test]
fn no_restore_of_a_backup_uses_a_revision_of_an_earlier_one() {
    let saved = Nodes::started(1);
    let (mut highest, file) = (revision(&saved.put(1, "stock", "10")), backup(&saved));
    let first = begun_by(3, &["snapshot", "restore", &file]);
    highest = written_above(&first, highest);
    // This one is just below the clock.
    let young = backup(&first);
    for file in [&file, &young, &young] {
        highest = written_above(&begun_by(1, &["snapshot", "restore", file]), highest);
    }
    let kept = begun_by(1, &["snapshot", "restore", &file, "--bump-revision=0"]);
    kept.wait_until_ready(1);
    assert_eq!(revision(&kept.put(1, "stock", "9")), 3);
}

#[test]
fn import_begins_above_what_etcd_has_written_after_its_snapshot_and_skips_once() {
    let source = Nodes::started(1);
    source.put(1, "stock", "10");
    let file = source.cluster.path("etcd.db");
    std::fs::write(&file, save(&source, "")).unwrap();
    let later = [(); 3].map(|()| revision(&source.put(1, "stock", "11")));
    let mut imported = begun_by(1, &["import", file.to_str().unwrap()]);
    let written = written_above(&imported, later[2]);
    imported.cluster.kill(1);
    imported.start(1);
    assert_eq!(revision(&imported.put(1, "stock", "8")), written + 1);
}

/// With `allow_rollback` the members have agreed on nothing, as beside a member of release 0.1.4.
#[test]
fn each_recovery_begins_at_the_clock_with_or_without_an_agreement() {
    for settings in ["", "allow_rollback = true\n"] {
        let mut nodes = Nodes::started_with(1, settings);
        nodes.put(1, "stock", "10");
        for _ in 0..2 {
            nodes.cluster.kill(1);
            let before = clock();
            nodes.cluster.recover(1, &["--apply", "--force"]).expect(0, &["applied."]);
            nodes.start(1);
            written_above(&nodes, before - 1);
        }
    }
}
