//! Nodes and hosts in this process whose directories are exchanged or deleted.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::StorageFailure;
use raft_core::{ClusterId, GroupId, LogId, LogIndex, Membership, NodeId};
use raft_server::certificates::{node_files, write_cluster};
use raft_server::groups::shards::{KeyRange, ShardEngine, ShardMachine, Shards, StoredShard};
use raft_server::groups::{GroupHost, GroupMachine, Start};
use raft_server::typed::{
    Capture, DiskMachine, IncomingState, Managed, OnDisk, RequestTypes, TypedHandle,
};
use raft_server::{
    BoxError, DirectoryChange, HeldDirectory, NewCluster, Node, NodeBuilder, NodeHandle,
    QuicOptions, RecordingOptions, StartError, StopReason,
};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::process::changed_directory::{content, exchange};

/// Only a test that fails waits so long.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Notes the calls that would use its files.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<&'static str>>>);

struct Engine(Calls);

impl Calls {
    fn note(&self, call: &'static str) {
        self.0.lock().unwrap().push(call);
    }

    fn take(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    fn machine(&self) -> OnDisk<Engine> {
        OnDisk::new(Engine(self.clone()))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.0.note("close");
    }
}

impl RequestTypes for Engine {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = ();
}

impl DiskMachine for Engine {
    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        self.0.note("open");
        Ok(LogIndex::ZERO)
    }

    fn execute(&mut self, _: LogId, (): ()) -> Result<(), BoxError> {
        Ok(())
    }

    fn commit(&mut self, _: LogIndex, _: bool) -> Result<(), BoxError> {
        Ok(())
    }

    fn answer(&mut self, (): ()) -> Result<(), BoxError> {
        Ok(())
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        self.0.note("capture");
        Ok(Capture::stream(|_| Ok(())))
    }

    fn restore(&mut self, _: LogIndex, _: IncomingState<'_>) -> Result<(), BoxError> {
        self.0.note("restore");
        Ok(())
    }
}

impl ShardEngine for Engine {
    fn list(&self) -> Result<Vec<GroupId>, StorageFailure> {
        Ok(Vec::new())
    }

    fn stored(&self, _: GroupId) -> Result<Option<StoredShard>, StorageFailure> {
        Ok(None)
    }

    fn open(&self, _: GroupId) -> Result<Box<dyn ShardMachine>, StorageFailure> {
        self.0.note("open a shard");
        Err(StorageFailure::of("it has no shards"))
    }

    fn remove(&self, _: GroupId, _: Option<&KeyRange>) -> Result<(), StorageFailure> {
        Ok(())
    }
}

struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        write_cluster(&root, ClusterId(1), [NodeId(1)]).unwrap();
        Self(root)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn node(&self) -> NodeBuilder {
        let (tls, options) = (node_files(&self.0, NodeId(1)), QuicOptions::default());
        let builder =
            Node::over_quic_with(&self.path("data"), &tls, any_port(), Node::settings(), options);
        builder.unwrap().create_cluster(NewCluster::empty(founders()))
    }

    async fn host(&self) -> GroupHost {
        let (tls, options) = (node_files(&self.0, NodeId(1)), QuicOptions::default());
        let builder = GroupHost::over_quic_with(&self.path("data"), &tls, any_port(), options);
        builder.unwrap().start().await.unwrap()
    }

    /// Puts an empty directory in the place of one.
    fn exchange(&self, name: &str) {
        fs::create_dir(self.path("volume")).unwrap();
        exchange(&self.path(name), &self.path("volume"));
    }
}

fn any_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

fn founders() -> Membership {
    Membership::of_voters([NodeId(1)])
}

async fn write(node: &NodeHandle) {
    TypedHandle::<Engine>::new(node.clone()).time_max(WAIT_MAX).propose(&()).await.unwrap();
}

async fn expect_change(stopped: impl Future<Output = StopReason>, path: &Path) -> DirectoryChange {
    let reason = timeout(WAIT_MAX, stopped).await.expect("it stops");
    let StopReason::DirectoryChanged(changed) = reason else { panic!("{reason}") };
    assert_eq!(changed.path, path);
    changed.change
}

#[tokio::test]
async fn idle_node_stops_and_neither_closes_its_engine_nor_records_in_the_other_directory() {
    let (site, calls) = (Site::new(), Calls::default());
    let recording = RecordingOptions::in_directory(site.path("data/recordings"));
    let node =
        site.node().recording(recording).state_machine(calls.machine()).start().await.unwrap();
    write(&node).await;
    site.exchange("data");
    let change = expect_change(node.stopped(), &site.path("data")).await;
    assert_eq!(change, DirectoryChange::Replaced);
    assert_eq!(calls.take(), ["open"]);
    assert_eq!(content(&site.path("data")).len(), 0);
}

#[tokio::test]
async fn engine_is_closed_by_a_shutdown_only_if_its_directory_is_in_place() {
    for is_deleted in [false, true] {
        let (site, calls) = (Site::new(), Calls::default());
        fs::create_dir(site.path("engine")).unwrap();
        let builder =
            site.node().watch_directory(HeldDirectory::open(site.path("engine")).unwrap());
        let node = builder.state_machine(calls.machine()).start().await.unwrap();
        if is_deleted {
            fs::remove_dir(site.path("engine")).unwrap();
        }
        node.shutdown().await;
        assert_eq!(calls.take().contains(&"close"), !is_deleted);
        assert_eq!(matches!(node.stopped().await, StopReason::DirectoryChanged(_)), is_deleted);
    }
}

#[tokio::test]
async fn engine_is_not_opened_in_a_directory_that_has_changed() {
    let (site, calls) = (Site::new(), Calls::default());
    let builder = site.node().state_machine(calls.machine());
    site.exchange("data");
    let error = builder.start().await.unwrap_err();
    assert!(matches!(error, StartError::DirectoryChanged(_)), "{error}");
    assert_eq!(calls.take(), [""; 0]);
}

/// No thread checks the directory of one group, so only the check before the capture can find the change.
#[tokio::test]
async fn group_whose_own_directory_has_changed_is_not_captured_and_stops_alone() {
    let (site, calls) = (Site::new(), Calls::default());
    let (host, mut groups) = (site.host().await, Vec::new());
    for group in [1, 2] {
        let machine = Managed::new(calls.machine()).directory(site.path(&format!("group-{group}")));
        let (start, machine) =
            (Start::create(NewCluster::empty(founders())), GroupMachine::managed(machine));
        groups.push(host.create_with(GroupId(group), start, machine).await.unwrap());
        write(groups.last().unwrap()).await;
    }
    calls.take();
    site.exchange("group-1");
    groups[0].capture().await.unwrap_err();
    expect_change(groups[0].stopped(), &site.path("group-1")).await;
    assert_eq!(calls.take(), [""; 0]);
    assert_eq!(content(&site.path("group-1")).len(), 0);
    write(&groups[1]).await;
    host.shutdown().await;
}

#[tokio::test]
async fn idle_host_stops_and_closes_neither_groups_nor_shards() {
    let (site, calls) = (Site::new(), Calls::default());
    let host = site.host().await;
    let shards = Shards::open(&host, Engine(calls.clone())).await.unwrap();
    let start = Start::create(NewCluster::empty(founders()));
    let group = host.create(GroupId(1), start, calls.machine()).await.unwrap();
    write(&group).await;
    site.exchange("data");
    shards.create(GroupId(2), KeyRange::single(b"a"), founders()).await.unwrap_err();
    expect_change(host.stopped(), &site.path("data")).await;
    expect_change(group.stopped(), &site.path("data")).await;
    drop((host, shards, group));
    assert_eq!(calls.take(), ["open"]);
    assert_eq!(content(&site.path("data")).len(), 0);
}
