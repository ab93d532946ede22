//! Members that lose their disks, or find them damaged, and return without a command.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::cluster::{Cluster, SMALL_LOG};
use super::http::{get_from, json_from, metric_in};
use super::keys::put_of;
use super::left_behind;
use super::poll::{until_contains, until_true};
use super::program::{Running, copy_directory, finish};
use super::writers::Writers;
use crate::runtime::runtime;

/// No probation, so that a test can take one disk after another.
const SETTINGS: &str = "self_repair = true\nself_repair_probation = \"0s\"\n";

#[derive(Clone, Copy, Debug)]
enum Fault {
    LoseDisk,
    LoseLog,
    /// Bytes of the files in this directory are changed.
    Damage(&'static str),
}

const FAULTS: [Fault; 5] = [
    Fault::LoseDisk,
    Fault::Damage("log"),
    Fault::Damage("store"),
    Fault::LoseLog,
    Fault::Damage("IDENTITY"),
];

/// The nodes run with `--bootstrap`, and the second one has its log in files.
fn created(settings: &str) -> Cluster {
    let store = |node| if node == 2 { "log_store = \"files\"\n" } else { "" };
    let cluster =
        Cluster::started_with_each(3, |node| format!("{SETTINGS}{settings}{}", store(node)));
    for node in cluster.ids() {
        cluster.until_logged(node, "log bootstrap` at each founder");
        finish(&mut cluster.command_on(node, &["log", "bootstrap"]))
            .expect(0, &["becomes a founder"]);
    }
    cluster.write_keys(0..200);
    cluster.ids().for_each(|node| until_repaired(&cluster, node));
    cluster
}

/// Waits until a node is one of three voters, is ready, and has written its history down.
fn until_repaired(cluster: &Cluster, node: u64) {
    let is_repaired = || {
        cluster.status(node).leader.is_some()
            && json_from(cluster, node, "/v1/status")["history"].get("repair").is_none()
            && get_from(cluster, node, "/metrics").contains("\nraft_voters 3\n")
            && get_from(cluster, node, "/readyz").starts_with("HTTP/1.1 200")
            && cluster.data_dir(node).join("self-repair/IDENTITY").exists()
    };
    until_true(is_repaired, || format!("node {node} is not repaired: {}", cluster.log(node)));
}

/// The damage hides the mark in its log, and members that have not learned of the recovery could agree to a repair.
#[test]
fn damaged_data_of_a_member_that_was_left_behind_stays_in_place() {
    let mut cluster = left_behind::stopped(created(""));
    left_behind::recover_first(&mut cluster);
    left_behind::assert_exits(&mut cluster, 2);
    cluster.kill(1);
    damage(&cluster.data_dir(2).join("log"));
    cluster.start_with(2, false);
    assert_eq!(cluster.ended(2).code(), Some(74), "{}", cluster.log(2));
    assert!(cluster.log(2).contains("leaves it in place"), "{}", cluster.log(2));
}

/// Leaves the node stopped.
fn cause(cluster: &mut Cluster, node: u64, fault: Fault) {
    cluster.kill(node);
    let data_dir = cluster.data_dir(node);
    match fault {
        Fault::LoseDisk => fs::remove_dir_all(data_dir).unwrap(),
        Fault::LoseLog => fs::remove_dir_all(data_dir.join("log")).unwrap(),
        Fault::Damage(name) => damage(&data_dir.join(name)),
    }
}

/// Changes the middle of each file, without the identity files of a store and the zeros at the end of a segment.
fn damage(path: &Path) {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
        return entries.filter(|it| !it.ends_with("IDENTITY")).for_each(|it| damage(&it));
    }
    let mut bytes = fs::read(path).unwrap();
    if let Some(last) = bytes.iter().rposition(|&it| it != 0) {
        // One of the two may be in the padding after a batch, which nothing verifies.
        bytes[last / 2..=last].iter_mut().step_by(8).take(2).for_each(|it| *it ^= 1);
    }
    fs::write(path, bytes).unwrap();
}

fn set_aside(cluster: &Cluster, node: u64) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.data_dir(node).join("self-repair")).unwrap();
    entries.map(|it| it.unwrap().path()).filter(|it| it.is_dir()).collect()
}

/// `make self-repair` runs it for half an hour.
#[test]
fn one_disk_after_another_fails_under_load_and_no_write_is_lost() {
    let minutes = std::env::var("SELF_REPAIR_MINUTES").map_or(0, |it| it.parse().unwrap());
    let (end, seed) = (Instant::now() + Duration::from_secs(60 * minutes), fastrand::u64(..));
    println!("seed {seed}");
    let (mut cluster, mut rng, runtime) =
        (created(SMALL_LOG), fastrand::Rng::with_seed(seed), runtime());
    let writers = runtime.block_on(async { Writers::start(&cluster, 2) });
    let mut times = Vec::new();
    while times.len() < FAULTS.len() || Instant::now() < end {
        // Without a pause a member fails at every chance, which no probation forgives.
        let (node, fault) = (times.len() as u64 % 3 + 1, FAULTS[times.len() % FAULTS.len()]);
        if rng.bool() {
            cluster.run(&["transfer", &node.to_string()]);
        }
        let (before, began) = (cluster.identity(node), Instant::now());
        cause(&mut cluster, node, fault);
        cluster.start(node);
        let is_replaced = || cluster.try_identity(node).is_some_and(|it| it != before);
        until_true(is_replaced, || format!("{fault:?} has no effect: {}", cluster.log(node)));
        until_repaired(&cluster, node);
        times.push(began.elapsed());
        runtime.block_on(writers.next_acknowledgement());
        assert!(set_aside(&cluster, node).len() <= 2, "{:?}", set_aside(&cluster, node));
    }
    let history = runtime.block_on(writers.stop());
    cluster.until_settled(cluster.ids());
    for node in cluster.ids() {
        assert!(cluster.terminate(node).success());
        let (missing, _) = history.missing_from(&cluster.data_dir(node), cluster.identity(node));
        assert!(missing.is_empty(), "node {node} lacks {missing:?}");
    }
    times.sort();
    let (repairs, writes) = (times.len(), history.acknowledged.len());
    println!(
        "{repairs} repairs, median {:?}, longest {:?}; {writes} writes",
        times[repairs / 2],
        times[repairs - 1]
    );
}

#[test]
fn damaged_data_stays_in_place_without_a_quorum_or_without_room() {
    let mut cluster = created("");
    cluster.kill(2);
    cause(&mut cluster, 3, Fault::LoseLog);
    cluster.configure(3, "storage_reserve_bytes = \"1000000GiB\"\n");
    cluster.start(3);
    cluster.until_logged(3, "self_repair waits for room");
    assert!(cluster.terminate(3).success());
    cluster.reconfigure(3, "storage_reserve_bytes = \"1000000GiB\"\n", "");
    cluster.start(3);
    cluster.until_logged(3, "waits for a leader to repair it");
    finish(&mut cluster.command_on(3, &["log", "bootstrap"])).expect(78, &["created only once"]);
    assert!(set_aside(&cluster, 3).is_empty() && cluster.data_dir(3).join("store").exists());

    cluster.start(2);
    until_repaired(&cluster, 3);
    assert!(set_aside(&cluster, 3)[0].join("store/IDENTITY").exists());
    cluster.expect_written(0..200);
}

/// The cluster has been asked about the damaged data, and not about that of the volume.
#[cfg(target_os = "linux")]
#[test]
fn volume_that_arrives_during_a_repair_is_not_set_aside() {
    use super::changed_directory::{content, exchange, expect_exit};

    let mut cluster = created("");
    cluster.kill_all();
    let (data_dir, volume) = (cluster.data_dir(3), cluster.path("volume"));
    copy_directory(&data_dir, &volume);
    let files = |root: &Path| Vec::from_iter(content(root).into_values());
    let before = files(&volume);
    fs::remove_dir_all(data_dir.join("log")).unwrap();
    cluster.start(3);
    cluster.until_logged(3, "self_repair asks the cluster");
    exchange(&data_dir, &volume);
    [1, 2].into_iter().for_each(|node| cluster.start(node));
    expect_exit(&mut cluster, 3, &data_dir, "replaced by another one");
    assert!(files(&data_dir) == before, "the volume is changed");
}

/// As when their disks are mounted late.
#[test]
fn majority_returns_when_its_fault_has_passed() {
    let mut cluster = created("");
    let paths = |cluster: &Cluster, node| {
        (cluster.data_dir(node).join("log"), cluster.path(&format!("log-{node}")))
    };
    [2, 3].into_iter().for_each(|node| cluster.kill(node));
    for node in [2, 3] {
        let (log, away) = paths(&cluster, node);
        fs::rename(&log, &away).unwrap();
        cluster.start(node);
    }
    for node in [2, 3] {
        let (log, away) = paths(&cluster, node);
        cluster.until_logged(node, "self_repair asks the cluster");
        fs::rename(away, log).unwrap();
    }
    cluster.until_logged(3, "repair: this member has lost its data, and waits");
    // One of them may be repaired once the other one is back.
    [2, 3].into_iter().for_each(|node| until_repaired(&cluster, node));
    cluster.expect_written(0..200);
}

#[test]
fn damage_that_a_read_finds_is_repaired_once_the_cluster_can_spare_the_member() {
    let mut cluster = created("");
    let (before, mut rng) = (cluster.identity(3), fastrand::Rng::with_seed(1));
    cluster.call(async |client| {
        for number in 0..100 {
            let value = String::from_iter((0..1000).map(|_| rng.alphanumeric()));
            client.put(put_of(format!("large {number}"), value)).await.unwrap();
        }
    });
    cluster.until_settled([3]);
    cluster.terminate(3);
    let databases = fs::read_dir(cluster.data_dir(3).join("store")).unwrap().flatten();
    let files = databases
        .filter_map(|it| fs::read_dir(it.path()).ok())
        .flatten()
        .flatten()
        .map(|it| it.path());
    damage(
        &files
            .filter(|it| it.extension().is_some_and(|it| it == "sst"))
            .max_by_key(|it| it.metadata().unwrap().len())
            .unwrap(),
    );
    cluster.kill(2);
    cluster.start(3);
    let endpoint = cluster.ports(3).client.to_string();
    let explained_after_read = || {
        cluster.run(&["range", "--serializable", "--timeout=1s", "--endpoints", &endpoint]);
        get_from(&cluster, 3, "/explain")
    };
    cluster.status(3);
    until_contains(explained_after_read, "the key-value store is damaged");
    until_contains(|| get_from(&cluster, 3, "/metrics"), "\nraft_data_damaged 1\n");
    until_contains(|| cluster.log(3), "the key-value store is damaged");
    assert!(get_from(&cluster, 1, "/metrics").contains("\nraft_data_damaged 0\n"));
    cluster.write_keys(1000..1500);
    assert!(!cluster.log(3).contains("restarting: the key-value"), "{}", cluster.log(3));

    cluster.start(2);
    until_true(|| cluster.try_identity(3).is_some_and(|it| it != before), || cluster.log(3));
    until_repaired(&cluster, 3);
}

#[test]
fn member_without_the_setting_is_named_and_waits_for_an_operator() {
    let mut cluster = created("");
    cause(&mut cluster, 3, Fault::LoseDisk);
    cluster.reconfigure(3, SETTINGS, "");
    cluster.start_with(3, false);
    until_contains(
        || get_from(&cluster, cluster.elected(), "/explain"),
        "it repairs itself if it has self_repair too",
    );
}

#[test]
fn log_on_another_disk_stays_in_place() {
    let mut cluster = created("");
    cause(&mut cluster, 3, Fault::Damage("IDENTITY"));
    let (log, elsewhere) = (cluster.data_dir(3).join("log"), cluster.path("elsewhere"));
    fs::rename(&log, &elsewhere).unwrap();
    std::os::unix::fs::symlink(elsewhere, log).unwrap();
    cluster.start(3);
    cluster.until_logged(3, "a link or a file system of its own");
    assert_eq!(cluster.ended(3).code(), Some(74));
}

#[test]
fn format_of_a_later_release_is_no_damage() {
    let mut cluster = created("");
    cluster.kill(2);
    let path = cluster.data_dir(2).join("log/IDENTITY");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replacen(' ', " 9", 1)).unwrap();
    cluster.start(2);
    assert_eq!(cluster.ended(2).code(), Some(78), "{}", cluster.log(2));
    fs::write(&path, text).unwrap();
    cluster.start(2);
    until_repaired(&cluster, 2);
    assert!(set_aside(&cluster, 2).is_empty());
}

/// That is found only after the stores have opened.
#[test]
fn store_that_is_ahead_of_its_log_is_replaced_by_a_process_that_restarts_itself() {
    let mut cluster = created("");
    let (log, earlier) = (cluster.data_dir(3).join("log"), cluster.path("earlier-log"));
    cluster.terminate(3);
    copy_directory(&log, &earlier);
    cluster.start(3);
    cluster.write_keys(200..210);
    cluster.until_settled([3]);
    cluster.terminate(3);
    copy_directory(&earlier, &log);
    cluster.start(3);
    cluster.until_logged(3, "restarting: the state machine has applied");
    cluster.until_logged(3, "the damaged data is set aside");
    until_repaired(&cluster, 3);
}

#[test]
fn second_process_with_the_id_of_a_member_raises_an_alert_and_is_not_admitted() {
    let cluster = created("");
    let (first, mut second) = (cluster.identity(3), cluster.command_on(3, &["serve"]));
    second.arg("--data-dir").arg(cluster.path("second")).args([
        "--listen-client",
        "off",
        "--listen-http",
        "off",
    ]);
    let ip = cluster.ports(3).peer.ip();
    let _second = Running::start(second.arg("--listen-peer").arg(format!("{ip}:0")));
    let at_leader = |path| get_from(&cluster, cluster.elected(), path);
    until_contains(|| at_leader("/explain"), "node 3 is not repaired: two processes have its id");
    until_contains(|| at_leader("/metrics"), "\nraft_repairs_blocked 1\n");
    until_repaired(&cluster, 3);
    assert_eq!(cluster.identity(3), first);
}

#[test]
fn empty_directories_begin_no_cluster_whatever_the_flags_say() {
    let mut cluster = created("majority_bootstrap = true\n");
    cluster.ids().for_each(|node| cause(&mut cluster, node, Fault::LoseDisk));
    for node in cluster.ids() {
        cluster.start_with(node, true);
        cluster.until_logged(node, "bootstrap is ignored");
        cluster.status(node);
        until_contains(|| get_from(&cluster, node, "/explain"), "log bootstrap` at each founder");
        assert_eq!(metric_in(&get_from(&cluster, node, "/metrics"), "raft_voters"), 0);
    }
}
