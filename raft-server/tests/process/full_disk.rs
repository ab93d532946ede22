//! Nodes whose disks become full: processes on small file systems.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use raft_server::kv::client::{Client, Error};
use raft_server::kv::protocol::StatusReport;
use raft_server::kv::state_machine::{DeleteRange, KeyRange};
use raft_server::space::SpaceLevel;

use super::cluster::{Cluster, identity_in};
use super::history::{Acknowledged, History};
use super::keys::put_of;
use super::namespace::own_namespace;
use super::poll;
use super::program::{finish, program, shell};
use crate::runtime::block_on;

/// The size of the small disks. They hold the write-ahead log that RocksDB allocates in advance, about
/// 140 MiB: an allocation that fails takes all free space for a moment, which a node could sample.
const DISK_BYTES: u64 = 512 << 20;
/// With a memory budget of 128 MiB, the log writes such a value to a table file of its own.
const LARGE_BYTES: usize = 1 << 20;
/// Exit codes of `raft-server`.
const EXIT_STORAGE: i32 = 74;

/// Runs a test with two small file systems, `a` and `b`, in a directory. They need a mount namespace.
pub(super) fn with_small_file_systems(test_name: &str, test: impl FnOnce(&Path)) {
    let mount = format!("mount -t tmpfs -o size={DISK_BYTES} tmpfs");
    let preparation = format!("mkdir -p a b && {mount} \"$PWD/a\" && {mount} \"$PWD/b\"");
    if let Some(mounts) = own_namespace('m', &preparation, test_name) {
        test(&mounts);
    }
}

/// Without optimisation, a copy from `io::repeat` is slow.
pub(super) fn write_zeros(file: &mut File, bytes: u64) -> io::Result<()> {
    const BLOCK_BYTES: usize = 1 << 20;
    let zeros = vec![0; BLOCK_BYTES];
    (0..bytes).step_by(BLOCK_BYTES).try_for_each(|at| {
        let left = usize::try_from(bytes - at).unwrap_or(BLOCK_BYTES);
        file.write_all(&zeros[..left.min(BLOCK_BYTES)])
    })
}

/// A file that fills a file system.
struct Ballast(PathBuf);

impl Ballast {
    /// Leaves about this many bytes free, and at no time fewer. RocksDB may allocate a write-ahead
    /// log at the same time; then it starts again.
    fn leaving(free_bytes: u64, file_system: &Path) -> Self {
        let path = file_system.join("ballast");
        for _ in 0..1000 {
            let status = rustix::fs::statvfs(file_system).unwrap();
            let Some(bytes) = (status.f_bavail * status.f_frsize).checked_sub(free_bytes) else {
                continue;
            };
            let mut file = File::create(&path).unwrap();
            match write_zeros(&mut file, bytes) {
                Ok(()) => return Self(path),
                Err(error) if error.kind() == ErrorKind::StorageFull => {
                    fs::remove_file(&path).unwrap();
                }
                Err(error) => panic!("{}: {error}", path.display()),
            }
        }
        panic!("the free space of {} does not settle", file_system.display());
    }

    /// Fills the file system again if RocksDB has released space since.
    fn top_up(&self, free_bytes: u64) {
        let status = rustix::fs::statvfs(&self.0).unwrap();
        let more = (status.f_bavail * status.f_frsize).saturating_sub(free_bytes);
        let mut file = File::options().append(true).open(&self.0).unwrap();
        match write_zeros(&mut file, more) {
            Ok(()) => {}
            // RocksDB allocates at the same time.
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                file.set_len(file.metadata().unwrap().len() / 2).unwrap();
            }
            Err(error) => panic!("{}: {error}", self.0.display()),
        }
    }

    fn remove(self) {
        fs::remove_file(self.0).unwrap();
    }
}

/// Adds the data directory and further keys of the top level to a node's configuration.
fn configure(cluster: &Cluster, node: u64, data_dir: &Path, keys: &str) {
    let plain = format!("data_dir = \"node-{node}\"");
    cluster.reconfigure(node, &plain, &format!("data_dir = {data_dir:?}"));
    cluster.configure(node, &format!("{keys}\n"));
}

async fn write(client: &Client, number: u64, bytes: usize, history: &mut History) {
    let mut value = vec![0; bytes];
    value[..8].copy_from_slice(&number.to_be_bytes());
    let (key, value) = (Bytes::from(format!("key {}", number % 8)), Bytes::from(value));
    let put = put_of(key.clone(), value.clone());
    // The large values fill the disks, and find no quorum in the end. The others must succeed on a busy machine too.
    let patience = if bytes >= LARGE_BYTES { Duration::from_secs(2) } else { poll::PATIENCE };
    match tokio::time::timeout(patience, client.put(put)).await {
        Ok(Ok(done)) => {
            history.acknowledged.push(Acknowledged { key, value, revision: done.revision });
        }
        Ok(Err(_)) | Err(_) => history.unknown += 1,
    }
}

/// A full disk is not a failure of a command. The node stops with a storage error, its log is not
/// marked broken, and it continues after a restart once there is space.
#[test]
fn node_whose_disk_is_full_stops_with_a_storage_error_and_starts_again() {
    with_small_file_systems(
        "process::full_disk::node_whose_disk_is_full_stops_with_a_storage_error_and_starts_again",
        |mounts| block_on(fill_up(mounts)),
    );
}

async fn fill_up(mounts: &Path) {
    let mut cluster = Cluster::new(3);
    // Node 1 has everything on a small disk, node 2 its key-value store alone.
    let data = [mounts.join("a/data"), cluster.data_dir(2), cluster.data_dir(3)];
    fs::create_dir_all(&data[1]).unwrap();
    fs::create_dir_all(mounts.join("b/store")).unwrap();
    std::os::unix::fs::symlink(mounts.join("b/store"), data[1].join("store")).unwrap();
    for (node, data) in (1..).zip(&data) {
        configure(&cluster, node, data, "storage_reserve_bytes = 0\nmemory_bytes = \"128MiB\"");
        cluster.start_with(node, true);
    }
    let client = cluster.client();
    cluster.leader(&client).await;
    let mut history = History::default();
    for number in 0..10 {
        write(&client, number, 4 << 10, &mut history).await;
    }
    assert_eq!(history.acknowledged.len(), 10);

    let ballast = ["a", "b"].map(|name| Ballast::leaving(1 << 20, &mounts.join(name)));
    let mut number = 10;
    while [1, 2].iter().any(|node| cluster.is_running(*node)) {
        assert!(number < 200, "the small disks do not become full");
        // The key-value store writes to its disk once its buffer is full.
        write(&client, number, LARGE_BYTES, &mut history).await;
        number += 1;
    }
    let codes = [1, 2].map(|node| cluster.ended(node).code());
    println!("{} writes acknowledged, exit codes {codes:?}", history.acknowledged.len());
    assert_eq!(codes, [Some(EXIT_STORAGE); 2], "{}\n{}", cluster.log(1), cluster.log(2));
    for ballast in ballast {
        ballast.remove();
    }
    for data in &data[..2] {
        let status = finish(program(&["log", "status", "--data-dir"]).arg(data)).stdout;
        assert!(status.lines().any(|line| line == "broken       no"), "{status}");
    }

    for node in [1, 2] {
        cluster.start_with(node, false);
    }
    cluster.leader(&client).await;
    write(&client, number, 64, &mut history).await;
    let last = history.acknowledged.last().unwrap();
    assert_eq!(last.value[..8], number.to_be_bytes(), "the cluster does not accept writes");
    cluster.settle(&client, cluster.ids()).await;
    cluster.stop();
    for (node, data) in (1..).zip(&data) {
        let (missing, _) = history.missing_from(data, identity_in(data));
        let (lost, log) = (missing.len(), cluster.log(node));
        assert!(missing.is_empty(), "node {node} lost {lost} acknowledged writes\n{log}");
    }
}

/// Below the reserve a leader refuses commands that add data, and no others, until there is space
/// again or a voter that has space takes over.
#[test]
fn leader_below_its_reserve_refuses_writes_and_nothing_else() {
    with_small_file_systems(
        "process::full_disk::leader_below_its_reserve_refuses_writes_and_nothing_else",
        |mounts| block_on(fall_below_the_reserve(mounts)),
    );
}

async fn fall_below_the_reserve(mounts: &Path) {
    const RESERVE_BYTES: u64 = 16 << 20;
    let mut cluster = Cluster::new(3);
    let data = [mounts.join("a/data"), mounts.join("b/data"), cluster.data_dir(3)];
    for (node, data) in (1..).zip(&data) {
        // A busy machine must not move the leadership, to node 3 least of all, which has space.
        let (reserve_bytes, timeout) =
            if node == 3 { (0, "15s") } else { (RESERVE_BYTES, "1500ms") };
        let keys =
            format!("storage_reserve_bytes = {reserve_bytes}\nelection_timeout = \"{timeout}\"");
        configure(&cluster, node, data, &keys);
    }
    // One of the two nodes with small disks is the leader: the other timeout is far longer.
    cluster.start_all();
    let client = cluster.client();
    let leader = cluster.leader(&client).await;
    // RocksDB allocates a write-ahead log with its first write. A node that applies the second
    // command has written the first one to both databases.
    for key in ["a", "b"] {
        client.put(put_of(key, "1")).await.unwrap();
        cluster.settle(&client, [1, 2]).await;
    }

    cluster.kill(3);
    let level = |wanted| {
        move |report: &StatusReport| report.space.is_some_and(|space| space.level == wanted)
    };
    let fill = || ["a", "b"].map(|name| Ballast::leaving(RESERVE_BYTES / 2, &mounts.join(name)));
    let is_short =
        |report: &StatusReport| report.space.is_some_and(|space| space.level != SpaceLevel::Ample);
    let ballast = fill();
    cluster.until(&client, leader, level(SpaceLevel::Low)).await;
    cluster.until(&client, 3 - leader, is_short).await;
    let refused = client.put(put_of("a", "2")).await;
    assert!(matches!(refused, Err(Error::NoSpace(_))), "{refused:?}");
    println!("{}", refused.unwrap_err());
    // The disks have filled one after the other, so the leader may have given way.
    let metrics = [1, 2].map(|node| super::http::get_from(&cluster, node, "/metrics")).concat();
    assert!(metrics.contains("raft_storage_no_space_refusals_total 1\n"), "{metrics}");
    let status = super::http::get_from(&cluster, leader, "/v1/status");
    assert!(status.contains("\"level\":\"low\""), "{status}");
    assert_eq!(client.get("a".into()).await.unwrap().value.unwrap().value, "1");
    let b = DeleteRange { range: KeyRange::Key("b".into()), prev_kv: false };
    let deleted = client.delete(b).await.unwrap();
    assert_eq!(deleted.value.count, 1);
    assert_eq!(client.compact(deleted.revision).await.unwrap(), deleted.revision);

    for (node, ballast) in (1..).zip(ballast) {
        ballast.remove();
        cluster.until(&client, node, level(SpaceLevel::Ample)).await;
    }
    client.put(put_of("a", "2")).await.unwrap();

    // Elections work below the reserve, and a node starts below it.
    // RocksDB may use more of what is left meanwhile, and it may release a write-ahead log.
    let ballast = fill();
    for (node, ballast) in (1..).zip(&ballast) {
        let becomes_short = |report: &StatusReport| {
            ballast.top_up(RESERVE_BYTES / 2);
            is_short(report)
        };
        cluster.until(&client, node, becomes_short).await;
    }
    cluster.start_with(3, false);
    for node in [1, 2] {
        cluster.until(&client, node, |report| report.leader.is_some_and(|l| l.get() == 3)).await;
    }
    client.put(put_of("a", "2")).await.unwrap();
    cluster.kill(leader);
    cluster.kill(3);
    cluster.start_with(leader, false);
    cluster.until(&client, 3 - leader, |report| report.leader.is_some_and(|l| l.get() != 3)).await;
    assert_eq!(client.get("a".into()).await.unwrap().value.unwrap().value, "2");
    cluster.stop();
}

/// Neither a leader nor a follower uses its reserve for a snapshot. Both state that, and continue once
/// there is space.
#[test]
fn snapshots_are_taken_and_received_once_there_is_space() {
    with_small_file_systems(
        "process::full_disk::snapshots_are_taken_and_received_once_there_is_space",
        |mounts| block_on(install_without_space(mounts)),
    );
}

async fn install_without_space(mounts: &Path) {
    const RESERVE_BYTES: u64 = 16 << 20;
    let mut cluster = Cluster::new(3);
    let data = [mounts.join("a/data"), mounts.join("b/data"), cluster.data_dir(3)];
    for (node, data) in (1..).zip(&data) {
        // Node 1 leads. Node 3 never has its reserve, so that it does not take over.
        let timeout = if node == 1 { "1s" } else { "15s" };
        let reserve_bytes = if node == 3 { 1 << 60 } else { RESERVE_BYTES };
        let keys = format!(
            "storage_reserve_bytes = {reserve_bytes}\nelection_timeout = \"{timeout}\"\n\
             compaction_kept_entries = 1\ncompaction_kept_bytes = 1\ncompaction_follower_bytes = 1"
        );
        configure(&cluster, node, data, &keys);
        cluster.start(node);
    }
    let client = cluster.client();
    assert_eq!(cluster.leader(&client).await, 1);
    client.put(put_of("a", "1")).await.unwrap();
    let last = cluster.settle(&client, [2]).await;
    cluster.kill(2);
    for value in ["2", "3", "4"] {
        client.put(put_of("a", value)).await.unwrap();
    }
    let leader = cluster.endpoint(1);
    assert!(client.compact_log(&leader).await.unwrap() > last.next());

    let [of_leader, of_follower] =
        ["a", "b"].map(|name| Ballast::leaving(RESERVE_BYTES / 2, &mounts.join(name)));
    cluster.start_with(2, false);
    until_line_logged(&cluster, 1, &["no snapshot taken", "free some space"]).await;
    // RocksDB has released a write-ahead log at the start.
    let is_short = |report: &StatusReport| {
        of_follower.top_up(RESERVE_BYTES / 2);
        report.space.is_some_and(|space| space.level != SpaceLevel::Ample)
    };
    cluster.until(&client, 2, is_short).await;
    of_leader.remove();
    until_line_logged(&cluster, 1, &["snapshot not delivered", "free some space"]).await;
    let report = cluster.until(&client, 2, |_| true).await;
    assert!(report.applied_index <= last, "{report:?}");
    of_follower.remove();
    cluster.settle(&client, [2]).await;
    cluster.stop();
    let hash = |data: &Path| History::default().missing_from(data, identity_in(data)).1;
    assert_eq!(hash(&data[1]), hash(&data[0]));
}

/// Waits until one line of a node's log contains all of these.
async fn until_line_logged(cluster: &Cluster, node: u64, parts: &[&str]) {
    let is_logged = async || {
        let log = cluster.log(node);
        log.lines().any(|line| parts.iter().all(|part| line.contains(part))).then_some(())
    };
    let failure = || format!("node {node} does not log {parts:?}: {}", cluster.log(node));
    poll::until(is_logged, failure).await;
}

/// The members of a cluster have the same layout, so an upgrade would keep one after the other down.
#[test]
fn check_names_what_keeps_the_next_start_from_fencing_etcd() {
    let name = "process::full_disk::check_names_what_keeps_the_next_start_from_fencing_etcd";
    with_small_file_systems(name, |mounts| {
        let (cluster, member) = (Cluster::led(1), mounts.join("a"));
        std::os::unix::fs::symlink(&member, cluster.data_dir(1).join("member")).unwrap();
        let check_after = |script: &str| {
            finish(shell(script).current_dir(mounts)).success();
            cluster.check(1, &[]).printed()
        };
        let printed = check_after("mkdir a/snap && touch a/snap/db");
        assert!(printed.contains("db aside") && !printed.contains("cannot fence"), "{printed}");
        for (script, obstacle) in [
            ("mount --bind a/snap a/snap", "is a mount point"),
            (
                "umount a/snap && mount -t tmpfs -o size=16k tmpfs a && mkdir a/snap && touch a/snap/db",
                "is full",
            ),
            ("mount -o remount,bind,ro a", "is not writable"),
        ] {
            let printed = check_after(script);
            assert!(printed.contains("cannot fence") && printed.contains(obstacle), "{printed}");
        }
    });
}
