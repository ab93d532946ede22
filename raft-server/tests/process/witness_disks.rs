//! Witnesses on a small file system, in every host. Node 2 is down, so each write needs the witness, which is node 3.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::ports::{LogStore, PeerAddress};
use raft_core::{ClusterId, GroupId, Identity, Membership, NodeId};
use raft_server::groups::{GroupHost, Start};
use raft_server::{NewCluster, Node, NodeHandle, SnapshotOptions};
use raft_storage::{
    FileLogOptions, FileLogStore, MemLogStore, MemSnapshotStore, MemSnapshotStores, RocksLogStore,
    RocksOptions, new_identity,
};
use raft_testkit::Counter;
use raft_transport_mem::Hub;

use super::cluster::Cluster;
use super::keys::put_of;
use super::namespace::own_namespace;
use super::poll::{TIME_MAX, until};
use crate::runtime::block_on;

const DISK_BYTES: usize = 48 << 20;
const CLUSTER: ClusterId = ClusterId(7);
const WITNESS: NodeId = NodeId(3);

fn on_small_disk(test: &str, run: impl FnOnce(&Path)) {
    let preparation = format!("mkdir -p a && mount -t tmpfs -o size={DISK_BYTES} tmpfs \"$PWD/a\"");
    if let Some(mounts) =
        own_namespace('m', &preparation, &format!("process::witness_disks::{test}"))
    {
        run(&mounts.join("a"));
    }
}

/// Takes all free space, as another program would.
fn fill(disk: &Path) -> PathBuf {
    let path = disk.join("ballast");
    let mut file = File::options().create(true).append(true).open(&path).unwrap();
    super::full_disk::write_zeros(&mut file, u64::MAX).unwrap_err();
    path
}

fn servers(disk: &Path) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.reconfigure(3, "data_dir = \"node-3\"", &format!("data_dir = {:?}", disk.join("data")));
    (1..=3).for_each(|node| cluster.configure(node, "witnesses = [3]\n"));
    (1..=3).for_each(|node| cluster.start_with(node, true));
    cluster.write_keys([0]);
    cluster.until_settled(1..=3);
    cluster.kill(2);
    cluster.until_status(1, |it| it.leader == Some(NodeId(1)));
    cluster
}

/// Writes so many values of 1 MB at once.
fn put_large(cluster: &Cluster, count: usize) {
    let client = cluster.client_of(vec![cluster.endpoint(1)], TIME_MAX);
    let put = |_| client.put(put_of("large", vec![7; 1_000_000]));
    for outcome in cluster.call(async |_| join_all((0..count).map(put)).await) {
        assert!(outcome.is_ok(), "{outcome:?}\n{}", cluster.log(3));
    }
}

#[test]
fn server_sheds_its_log_and_outlasts_a_disk_that_another_program_fills() {
    on_small_disk("server_sheds_its_log_and_outlasts_a_disk_that_another_program_fills", |disk| {
        let mut cluster = servers(disk);
        [1, 15].repeat(4).into_iter().for_each(|count| put_large(&cluster, count));
        let ballast = fill(disk);
        // Whether it fits depends on what the witness can still shed.
        let impatient = cluster.client_of(vec![cluster.endpoint(1)], Duration::from_secs(2));
        drop(cluster.call(async |_| impatient.put(put_of("large", vec![7; 1_000_000])).await));
        fs::remove_file(ballast).unwrap();
        put_large(&cluster, 4);
        assert!(cluster.is_running(3), "{}", cluster.log(3));
    });
}

/// Release 0.1.3 kept no reserve file, and wrote until the disk was full.
#[test]
fn server_starts_on_a_full_disk_and_passes_on_the_only_copy() {
    on_small_disk("server_starts_on_a_full_disk_and_passes_on_the_only_copy", |disk| {
        let mut cluster = servers(disk);
        put_large(&cluster, 10);
        cluster.write_keys(1..40);
        cluster.kill(1);
        cluster.kill(3);
        fs::remove_file(disk.join("data/log/RESERVE")).unwrap();
        fill(disk);
        cluster.start_with(3, false);
        cluster.start(2);
        cluster.expect_written(0..40);
        cluster.write_keys([40]);
    });
}

fn founders() -> Membership {
    Membership::of_voters([1, 2].map(NodeId)).with_witness(WITNESS)
}

fn peers() -> Vec<PeerAddress> {
    (1..=3).map(|node| PeerAddress::new(NodeId(node), "")).collect()
}

/// Writes twice the size of the disk, in bursts of so many commands for each of these leaders.
async fn overfill(leaders: &[NodeHandle], burst: usize) {
    let command = Bytes::from(vec![b'a'; 1 << 20]);
    for _ in 0..2 * DISK_BYTES / (leaders.len() * burst * command.len()) {
        let writes = leaders.iter().flat_map(|leader| vec![leader; burst]).map(async |leader| {
            let write = async || leader.propose_within(command.clone(), TIME_MAX).await.ok();
            until(write, || "a write fails".to_owned()).await
        });
        join_all(writes).await;
    }
}

/// The witness has no option that names its disk.
async fn overfill_node((store, identity): (impl LogStore, Identity)) {
    let hub = Hub::new();
    let builder = |identity: Identity| {
        let hub = hub.clone();
        Node::builder()
            .identity(identity, Node::settings())
            .peers(peers())
            .snapshots(SnapshotOptions::new(MemSnapshotStore::new()))
            .create_cluster(NewCluster::empty(founders()))
            .connect(move |inbox| Ok(hub.join(identity, inbox)))
    };
    let witness = builder(identity).store(store).witness().start().await.unwrap();
    let mut full = Vec::new();
    for node in [1, 2].map(NodeId) {
        let builder = builder(new_identity(CLUSTER, node)).store(MemLogStore::new());
        full.push(builder.state_machine(Counter::default()).start().await.unwrap());
    }
    full[0].propose_within("a".into(), TIME_MAX).await.unwrap();
    full[0].transfer_leadership_within(Some(NodeId(1)), TIME_MAX).await.unwrap();
    full[1].shutdown().await;
    overfill(&full[..1], 16).await;
    assert!(witness.status().await.stopped.is_none());
    witness.shutdown().await;
}

/// No group writes enough for its leader to send a position by itself.
async fn overfill_host((store, identity): (impl LogStore, Identity)) {
    let hub = Hub::new();
    let builder = |identity: Identity| {
        let (hub, mut settings) = (hub.clone(), GroupHost::settings());
        settings.compaction = Node::settings().compaction;
        GroupHost::builder(identity)
            .settings(settings)
            .peers(peers())
            .snapshots(MemSnapshotStores::new())
            .connect(move |inbox| Ok(hub.join(identity.node, inbox)))
    };
    let witness = builder(identity).store(store).start().await.unwrap();
    let mut full = Vec::new();
    for node in [1, 2].map(NodeId) {
        let builder = builder(new_identity(CLUSTER, node)).store(MemLogStore::new());
        full.push(builder.start().await.unwrap());
    }
    let mut leaders = Vec::new();
    for group in (0..32).map(GroupId) {
        witness.create_witness(group, Start::empty(founders())).await.unwrap();
        for host in &full {
            host.create(group, Start::empty(founders()), Counter::default()).await.unwrap();
        }
        leaders.extend(full[0].group(group));
    }
    for leader in &leaders {
        leader.propose_within("a".into(), TIME_MAX).await.unwrap();
    }
    full[1].drain(TIME_MAX).await.unwrap();
    full[1].shutdown().await;
    overfill(&leaders, 1).await;
    witness.shutdown().await;
}

#[test]
fn node_sheds_a_log_in_files() {
    on_small_disk("node_sheds_a_log_in_files", |disk| {
        let opened = FileLogStore::open_node(disk, CLUSTER, WITNESS, FileLogOptions::default());
        block_on(overfill_node(opened.unwrap()));
    });
}

#[test]
fn node_sheds_a_log_in_rocksdb() {
    on_small_disk("node_sheds_a_log_in_rocksdb", |disk| {
        let open = || RocksLogStore::open_node(disk, CLUSTER, WITNESS, RocksOptions::default());
        block_on(overfill_node(open().unwrap()));
        fs::remove_file(disk.join("RESERVE")).unwrap();
        let ballast = fill(disk);
        let refusal = open().unwrap_err().to_string();
        assert!(refusal.contains("start again with the same data directory"), "{refusal}");
        fs::remove_file(ballast).unwrap();
        open().unwrap().0.recover().unwrap();
    });
}

#[test]
fn rocksdb_opens_on_a_full_disk_with_the_space_of_the_reserve_file() {
    on_small_disk("rocksdb_opens_on_a_full_disk_with_the_space_of_the_reserve_file", |disk| {
        let open = || RocksLogStore::open_node(disk, CLUSTER, WITNESS, RocksOptions::default());
        drop(open().unwrap());
        fs::write(disk.join("RESERVE"), vec![0_u8; 8 << 20]).unwrap();
        fill(disk);
        open().unwrap().0.recover().unwrap();
    });
}

#[test]
fn host_sheds_a_log_in_files() {
    on_small_disk("host_sheds_a_log_in_files", |disk| {
        let opened = FileLogStore::open_host(disk, CLUSTER, WITNESS, FileLogOptions::default());
        block_on(overfill_host(opened.unwrap()));
    });
}

#[test]
fn host_sheds_a_log_in_rocksdb() {
    on_small_disk("host_sheds_a_log_in_rocksdb", |disk| {
        let opened = RocksLogStore::open_host(disk, CLUSTER, WITNESS, RocksOptions::default());
        block_on(overfill_host(opened.unwrap()));
    });
}
