//! Nodes whose data directory is covered, exchanged or deleted while they run.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::cluster::{Cluster, SMALL_LOG};
use super::http::json_from;
use super::namespace::own_namespace;
use super::program::{command_of, copy_directory, finish};
use super::small_logs::{follower, write};

/// Everything below a directory, with the content of the files.
pub(crate) fn content(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            found.extend(content(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

/// Puts `volume` in the place of a directory.
pub(crate) fn exchange(directory: &Path, volume: &Path) {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    renameat_with(CWD, directory, CWD, volume, RenameFlags::EXCHANGE).unwrap();
}

/// Checks the end of a log: it names the directory as the operator does.
#[track_caller]
pub(crate) fn assert_names_change(log: &str, directory: &Path, change: &str) {
    let reason = format!("the directory {}", directory.display());
    let is_named = |line: &str| line.contains(&reason) && line.contains(change);
    assert!(log.lines().rev().take(2).any(is_named), "{log}");
    assert!(!log.contains("/proc/"), "{log}");
}

#[track_caller]
pub(super) fn expect_exit(cluster: &mut Cluster, node: u64, directory: &Path, change: &str) {
    assert_eq!(cluster.ended(node).code(), Some(74), "{}", cluster.log(node));
    assert_names_change(&cluster.log(node), directory, change);
}

/// RocksDB deletes the table files that it does not know when it is closed.
#[test]
fn volumes_that_are_mounted_after_the_start_keep_every_file() {
    let name =
        "process::changed_directory::volumes_that_are_mounted_after_the_start_keep_every_file";
    let Some(_) = own_namespace('m', "true", name) else { return };
    let store = |node| if node == 2 { "files" } else { "rocksdb" };
    let mut cluster = Cluster::started_with_each(3, |node| {
        format!("{SMALL_LOG}log_store = \"{}\"\n", store(node))
    });
    cluster.write_keys(0..100);
    write(&cluster, "filler", 500);
    cluster.stop();
    let volumes = [1, 2, 3].map(|node| (node, cluster.path(&format!("volume-{node}"))));
    for (node, volume) in &volumes {
        fs::rename(cluster.data_dir(*node), volume).unwrap();
        cluster.start_with(*node, false);
        cluster.until_logged(*node, "this node has no membership");
    }
    for (node, volume) in &volumes {
        let (before, data_dir) = (content(volume), cluster.data_dir(*node));
        finish(command_of("mount", &["--bind"]).args([volume, &data_dir])).success();
        // One is stopped at once, perhaps before it has noticed the mount.
        if *node == 1 {
            cluster.terminate(1);
        } else {
            cluster.ended(*node);
        }
        assert!(content(volume) == before, "node {node} has changed its volume");
        assert_names_change(&cluster.log(*node), &data_dir, "covered by a mount");
    }
    cluster.ids().for_each(|node| cluster.start_with(node, false));
    cluster.expect_written(0..100);
}

/// What it acknowledges is on no disk, so the cluster must not count on it.
#[test]
fn idle_follower_exits_when_its_directory_is_deleted() {
    let mut cluster = Cluster::led(3);
    let deleted = follower(&cluster);
    cluster.until_settled(cluster.ids());
    let data_dir = cluster.data_dir(deleted);
    assert_eq!(json_from(&cluster, deleted, "/v1/status")["data_dir"], data_dir.to_str().unwrap());
    // The node may save a recording meanwhile.
    finish(command_of("rm", &["-rf"]).arg(&data_dir));
    expect_exit(&mut cluster, deleted, &data_dir, "it was deleted");
    let other = cluster.ids().find(|it| *it != deleted).unwrap();
    assert_ne!(cluster.run(&["may-stop", &other.to_string()]).code, Some(0));
}

#[test]
fn node_exits_when_the_directory_of_one_store_is_exchanged() {
    let mut cluster = Cluster::led(1);
    cluster.write_keys(0..10);
    cluster.stop();
    let (kept, volume) = (cluster.path("kept"), cluster.path("volume"));
    copy_directory(&cluster.data_dir(1), &kept);
    for name in ["log", "store", "store/db", "snapshots"] {
        let directory = cluster.data_dir(1).join(name);
        copy_directory(&kept, &cluster.data_dir(1));
        copy_directory(&directory, &volume);
        cluster.start_with(1, false);
        cluster.write_keys(10..20);
        let files = |root: &Path| Vec::from_iter(content(root).into_values());
        let before = files(&volume);
        exchange(&directory, &volume);
        expect_exit(&mut cluster, 1, &directory, "replaced by another one");
        assert!(files(&directory) == before, "the other {name} is changed");
    }
}
