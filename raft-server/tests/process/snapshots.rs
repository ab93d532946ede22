//! Compaction and snapshots between processes.

use raft_core::{LogIndex, Term};

use super::cluster::Cluster;
use super::full_disk::with_small_file_systems;
use super::installs::received_bytes;
use super::keys::write_keys;
use super::operations::pinned_leader;
use super::poll;
use super::program::{Finished, finish};
use super::small_logs::{assert_stores_are_equal, leave_behind, metric, started_with, write};
use crate::runtime::block_on;

#[test]
fn node_that_was_away_gets_a_snapshot_and_every_log_stays_small() {
    let mut cluster = started_with("");
    let (away, _) = leave_behind(&mut cluster);
    cluster.start(away);
    cluster.until_settled([away]);
    poll::until_equal(|| metric(&cluster, away, "raft_snapshots_restored_total"), &1);
    write(&cluster, "after", 1_000);
    cluster.until_settled([away]);
    for node in cluster.ids() {
        let bytes = || metric(&cluster, node, "raft_log_bytes");
        poll::until_true(
            || bytes() < 4 << 20,
            || format!("the log of node {node} has {} bytes", bytes()),
        );
    }
    // A restart continues with the compacted log.
    cluster.kill(away);
    cluster.start(away);
    cluster.until_settled([away]);
    assert_eq!(metric(&cluster, away, "raft_snapshots_restored_total"), 0);
    assert_stores_are_equal(&mut cluster);
}

/// A crash leaves the old or the new state: the snapshot is received further, or it is restored
/// again.
#[test]
fn kill_during_an_install_leaves_the_old_or_the_new_state() {
    // A transfer takes about two seconds.
    let mut cluster = started_with("snapshot_bytes_per_second = \"1MiB\"\n");
    let (away, _) = leave_behind(&mut cluster);

    cluster.start(away);
    let received = || (received_bytes(&cluster, away) > 256 << 10).then_some(());
    poll::until_blocking(received, || format!("no snapshot arrives: {}", cluster.log(away)));
    cluster.kill(away);

    cluster.start(away);
    cluster.until_logged(away, "restoring the state machine");
    cluster.kill(away);

    cluster.start(away);
    assert_stores_are_equal(&mut cluster);
}

/// A transfer takes minutes if the store is large: an operator must see that it advances.
#[test]
fn transfer_of_a_snapshot_is_shown_in_percent_and_bytes() {
    let mut cluster = started_with("snapshot_bytes_per_second = \"256KiB\"\n");
    let (away, _) = leave_behind(&mut cluster);
    cluster.start(away);
    let expected = [
        ("status", format!("to node {away}: ")),
        ("explain", format!("to node {away}: ")),
        ("status", format!("node {away} receives the snapshot up to entry ")),
    ];
    for (command, text) in expected {
        let shown = || cluster.run(&[command]).printed();
        let has_progress = |line: &str| line.contains(&text) && line.contains(" %, ");
        poll::until_true(
            || shown().lines().any(has_progress),
            || format!("`{text}` is not in {}", shown()),
        );
    }
}

/// A backup that cannot be restored is found when it is made, not when it is needed.
#[test]
fn saved_snapshot_is_verified_and_damage_is_found() {
    let cluster = Cluster::started(1);
    write(&cluster, "key", 300);
    let path = cluster.path("saved.snapshot");
    let file = path.to_str().unwrap();

    let saved = cluster.succeed(&["snapshot", "save", file, "--output", "json"]);
    let status = cluster.succeed(&["snapshot", "status", file, "--output", "json"]);
    let report = cluster.status(1);
    for expected in [
        format!("\"last_index\":{}", report.applied_index),
        format!("\"cluster\":\"{}\"", cluster.id()),
        "\"keys\":300".to_owned(),
        "\"voters\":[1]".to_owned(),
    ] {
        assert!(status.contains(&expected), "{expected} is not in {status}");
    }
    let crc = saved.split("\"crc32c\":").nth(1).unwrap().split(',').next().unwrap();
    assert!(status.contains(crc), "{crc} is not in {status}");

    cluster.run(&["snapshot", "save", file]).expect(1, &["exists already"]);

    let missing = cluster.run(&["snapshot", "status", "nowhere"]);
    assert_eq!(
        (missing.code, &*missing.printed()),
        (Some(1), "raft-server: there is no file nowhere\n")
    );

    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    cluster.run(&["snapshot", "status", file]).expect(74, &["checksum"]);
}

#[test]
fn log_is_compacted_on_demand() {
    let mut cluster = Cluster::started(1);
    write(&cluster, "key", 50);
    let compacted = cluster.succeed(&["compact-log"]);
    let report = cluster.status(1);
    assert!(report.first_index > LogIndex(50), "{report:?}");
    assert!(compacted.contains(&format!("begins at entry {}", report.first_index)), "{compacted}");
    cluster.kill(1);
    cluster
        .run(&["compact-log", "--timeout", "1"])
        .expect(4, &["the logs of 1 of 1 nodes are not compacted"]);
}

/// A backup at regular times must not fail because nothing was written since the last one.
#[test]
fn backup_of_an_unchanged_state_succeeds_and_replaces_no_other_file() {
    let cluster = Cluster::started(1);
    write(&cluster, "key", 3);
    // The leader appends the incarnations of the members.
    pinned_leader(&cluster);
    let directory = cluster.path("backups");
    let arguments = ["backup", "-o", "raw", "--directory", directory.to_str().unwrap()];
    let into = cluster.path("backups/saved");
    // It may be that of a volume which is not mounted.
    for refused in [&arguments[..], &["snapshot", "save", into.to_str().unwrap()]] {
        cluster.run(refused).expect(1, &["there is no such directory"]);
        assert!(!directory.exists());
    }
    std::fs::create_dir(&directory).unwrap();
    let first = cluster.run(&arguments);
    first.expect(0, &[]);
    let again = cluster.run(&arguments);
    assert_eq!((again.code, again.printed()), (first.code, first.printed()));
    let other = Cluster::started(1);
    write(&other, "other", 3);
    other.succeed(&["snapshot", "save", other.path("s").to_str().unwrap()]);
    std::fs::copy(other.path("s"), first.printed().trim()).unwrap();
    cluster.run(&arguments).expect(1, &["holds another state"]);
}

#[test]
fn regular_backups_are_removed_only_for_one_that_a_leader_has_confirmed() {
    let mut cluster = Cluster::started(3);
    let directory = cluster.path("backups");
    std::fs::create_dir(&directory).unwrap();
    std::fs::write(directory.join("raft-1-1.snapshot"), "of somebody else").unwrap();
    let arguments = ["backup", "-o", "raw", "--keep=2", "--directory", directory.to_str().unwrap()];
    let good = ["a", "b", "c"].map(|key| {
        write(&cluster, key, 1);
        let saved = cluster.run(&arguments);
        saved.expect(0, &[]);
        std::path::PathBuf::from(saved.printed().trim())
    });
    let kept = || good.each_ref().map(|it| it.exists());
    let metric = || std::fs::read_to_string(directory.join("last-good.prom")).unwrap();
    let recorded = metric();
    assert_eq!(kept(), [false, true, true]);
    assert!(!recorded.ends_with("seconds 0\n"), "{recorded}");

    write(&cluster, "d", 1);
    [2, 3].into_iter().for_each(|node| cluster.kill(node));
    let endpoint = cluster.endpoint(1);
    let at_survivor = [&arguments[..], &["--endpoints", &endpoint]].concat();
    poll::until_contains(|| cluster.run(&at_survivor).stderr, "no leader has confirmed the backup");
    assert_eq!((kept(), metric()), ([false, true, true], recorded));
    let count = || std::fs::read_dir(&directory).unwrap().count();
    assert_eq!(count(), 5);

    // The cluster is founded anew, and passes the position of the earlier one.
    let founded = Cluster::started(1);
    for key in ["a", "b"] {
        write(&founded, key, 20);
        founded.run(&arguments).expect(0, &[]);
    }
    assert_eq!((kept(), count()), ([false, false, true], 6));
}

/// A node with so many keys `saved/NUMBER`, and the path of their snapshot in its directory.
fn saved_cluster(keys: usize) -> (Cluster, String) {
    let cluster = Cluster::started(1);
    write(&cluster, "saved", keys);
    let file = cluster.path("saved.snapshot").display().to_string();
    cluster.succeed(&["snapshot", "save", &file]);
    (cluster, file)
}

/// Restores a snapshot with the configuration of a node.
fn restore(cluster: &Cluster, node: u64, file: &str, flags: &[&str]) -> Finished {
    finish(cluster.command_on(node, &["snapshot", "restore", file]).args(flags))
}

/// A backup is worth what its restore is worth: a new cluster continues from the saved state.
#[test]
fn new_cluster_continues_from_a_saved_snapshot() {
    let (saved, file) = saved_cluster(100);

    let mut restored = Cluster::new(3);
    for node in restored.ids() {
        restore(&restored, node, &file, &[]).success();
        restore(&restored, node, &file, &[]).expect(78, &["is not empty"]);
    }
    let before = saved.call(async |client| client.get("saved/99".into()).await).unwrap();
    restored.start_all();
    write(&restored, "later", 100);
    for name in ["saved/99", "later/99"] {
        let found = restored.call(async |client| client.get(name.into()).await).unwrap();
        assert!(found.value.is_some(), "{name} is missing");
    }
    // Clients may remember later revisions of the saved cluster.
    let found = restored.call(async |client| client.get("later/0".into()).await).unwrap();
    let written = found.value.unwrap().mod_revision;
    assert!(written.get() > before.revision.get() + 1_000_000_000, "{written}");
    assert_stores_are_equal(&mut restored);
}

/// The root of a mounted volume can be neither renamed nor removed, and has a directory of its file system.
#[test]
fn snapshot_is_restored_into_the_root_of_a_volume() {
    with_small_file_systems(
        "process::snapshots::snapshot_is_restored_into_the_root_of_a_volume",
        |mounts| {
            let (_saved, file) = saved_cluster(10);
            let mut restored = Cluster::new(1);
            let volume = mounts.join("a");
            std::fs::create_dir(volume.join("lost+found")).unwrap();
            // An earlier attempt was interrupted.
            std::fs::create_dir_all(volume.join("restoring/store")).unwrap();
            std::fs::create_dir(volume.join("log")).unwrap();
            let data_dir = format!("data_dir = {volume:?}\nstorage_reserve_bytes = 1");
            restored.reconfigure(1, "data_dir = \"node-1\"", &data_dir);
            finish(&mut restored.serve(1)).expect(78, &["was interrupted"]);
            restore(&restored, 1, &file, &[]).success();
            restored.start_with(1, false);
            let found = restored.call(async |client| client.get("saved/9".into()).await);
            assert!(found.unwrap().value.is_some());
        },
    );
}

/// Nodes of the saved cluster could join the new one and undo what it has acknowledged.
#[test]
fn restored_cluster_needs_an_id_of_its_own() {
    let (saved, file) = saved_cluster(10);
    let data_dir = format!("--data-dir={}", saved.path("new").display());
    restore(&saved, 1, &file, &[&data_dir]).expect(78, &["set a new cluster_id"]);
    restore(&saved, 1, &file, &[&data_dir, "--same-cluster-id"]).success();
}

/// Terms are fencing tokens, and a backup knows none that came after it.
#[test]
fn terms_rise_through_two_restores_of_one_backup_and_a_recovery() {
    let (_saved, file) = saved_cluster(1);
    let mut highest = Term(0);
    let mut expect_higher_term = |cluster: &mut Cluster| {
        cluster.start_with(1, false);
        // A new client has no connection and no session from before a recovery.
        block_on(write_keys(&cluster.client(), [0]));
        let term = cluster.status(1).term;
        assert!(term > highest, "{term} after {highest}");
        highest = term;
        cluster.run(&["status", "--output", "json"]).expect(0, &[&format!("\"term\":{term}")]);
        assert_eq!(metric(cluster, 1, "raft_term"), term.get());
        cluster.kill(1);
        term
    };
    let restored = |flags: &[&str]| {
        let cluster = Cluster::new(1);
        (restore(&cluster, 1, &file, flags).code, cluster)
    };
    expect_higher_term(&mut restored(&[]).1);
    let (_, mut second) = restored(&[]);
    expect_higher_term(&mut second);
    second.recover(1, &["--apply", "--force"]).expect(0, &["applied."]);
    assert!(
        std::fs::read_to_string(second.data_dir(1).join("IDENTITY")).unwrap().contains("\norigin ")
    );
    expect_higher_term(&mut second);

    assert_eq!(restored(&["--term-floor=18446744073709551615"]).0, Some(2));
    let (_, mut third) = restored(&["--term-floor=3000000000000000"]);
    assert!(expect_higher_term(&mut third) > Term(3_000_000_000_000_000));
    third.recover(1, &["--apply", "--force", "--term-floor=4000000000000000"]).expect(0, &[]);
    assert!(expect_higher_term(&mut third) > Term(4_000_000_000_000_000));
}

/// A member without a quorum may have the last copy. One without data has nothing to save.
#[test]
fn state_is_saved_without_a_quorum_but_never_empty() {
    let mut cluster = Cluster::started(2);
    write(&cluster, "key", 3);
    cluster.until_status(1, |report| report.applied_index > LogIndex(3));
    cluster.kill(2);
    cluster.until_status(1, |report| report.leader.is_none());
    let save = |cluster: &Cluster, name| {
        let (file, endpoint) =
            (cluster.path(name), format!("--endpoints={}", cluster.ports(1).client));
        cluster.run(&["snapshot", "save", file.to_str().unwrap(), &endpoint])
    };
    for marked in ["last copy.unconfirmed", "last copy.unconfirmed-2"] {
        save(&cluster, "last copy").expect(4, &[marked, "may lack acknowledged writes"]);
        let file = cluster.path(marked);
        let status = cluster.run(&["snapshot", "status", file.to_str().unwrap(), "-o", "json"]);
        assert_eq!(status.json()["keys"], 3);
    }
    assert!(!cluster.path("last copy").exists());
    let directory = format!("--directory={}", cluster.path("").display());
    let saved = cluster.run(&["backup", "-o", "json", &directory]);
    saved.expect(4, &["/unconfirmed-raft-", "\"confirmed\":false"]);
    assert!(cluster.log(1).contains("may lack acknowledged writes"), "{}", cluster.log(1));

    cluster.wipe(1, true);
    cluster.status(1);
    save(&cluster, "empty").expect(4, &["has no data of its cluster"]);
    assert!(!cluster.path("empty").exists());
}
