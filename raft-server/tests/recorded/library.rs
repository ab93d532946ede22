//! What programs on the library of release 0.1.2 have stored, in [`LOG`] and in snapshot stores in files.
//!
//! In each node and group "one" and "two" are in a snapshot, and "three" is in the log after it. Group 3 is destroyed.

use std::path::Path;

use raft_core::ports::{LogStore, SnapshotStore, StateMachine};
use raft_core::{GroupId, LogIndex};
use raft_server::groups::GroupHost;
use raft_server::typed::{InMemory, decode, encode};
use raft_server::{Consistency, Node, NodeHandle, SnapshotOptions};
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStore, FileSnapshotStores};
use raft_transport_mem::Hub;

use super::final_code::copied;
use super::machines::{Words, engine};
use crate::process::poll::PATIENCE;

const LOG: FileLogOptions = FileLogOptions { segment_bytes: 4 << 10, segments_min: 1 };

async fn assert_continues(node: &NodeHandle) {
    node.propose_within(encode(&"four").unwrap(), PATIENCE).await.unwrap();
    let read = node.read_within(encode(&()).unwrap(), Consistency::Linearizable, PATIENCE).await;
    assert_eq!(decode::<String>(&read.unwrap().output).unwrap(), "one two three four");
}

async fn assert_node_continues<M: StateMachine>(name: &str, machine: impl FnOnce(&Path) -> M) {
    let data = copied(name);
    let path = |name| data.path().join(name);
    let identity = FileLogStore::identity_of(path("log")).unwrap().unwrap();
    let snapshots = FileSnapshotStore::open(path("snapshots"), identity).unwrap();
    assert_eq!(snapshots.list().len(), 1);
    let open_log = || FileLogStore::open(path("log"), identity, LOG).unwrap();
    assert!(open_log().recover().unwrap().base.index > LogIndex(2), "the snapshot is needed");
    let builder = Node::builder()
        .identity(identity, Node::settings())
        .store(open_log())
        .state_machine(machine(data.path()))
        .snapshots(SnapshotOptions::new(snapshots))
        .connect(move |inbox| Ok(Hub::new().join(identity, inbox)));
    let node = builder.start().await.unwrap();
    assert_continues(&node).await;
    node.shutdown().await;
}

#[tokio::test]
async fn typed_machines_continue() {
    assert_node_continues("in-memory", |_| InMemory(Words::default())).await;
    assert_node_continues("on-disk-stream", |data| engine(data, false)).await;
    assert_node_continues("on-disk-files", |data| engine(data, true)).await;
}

#[tokio::test]
async fn groups_continue_and_a_destroyed_one_stays_so() {
    let data = copied("groups");
    let path = |name| data.path().join(name);
    let identity = FileLogStore::identity_of(path("log")).unwrap().unwrap();
    let builder = GroupHost::builder(identity)
        .store(FileLogStore::open(path("log"), identity, LOG).unwrap())
        .snapshots(FileSnapshotStores::open(path("snapshots"), identity).unwrap())
        .connect(move |inbox| Ok(Hub::new().join(identity, inbox)));
    let host = builder.start().await.unwrap();
    let directory = data.path().to_owned();
    let recovery = host
        .recover(move |it| {
            Ok(engine(&directory.join(it.group.to_string()), it.group == GroupId(2)))
        })
        .await;
    assert_eq!(recovery.started, [GroupId(1), GroupId(2)]);
    for group in recovery.started {
        let member = host.group(group).unwrap();
        assert!(member.status().await.raft.first_index > LogIndex(3), "the snapshot is needed");
        assert_continues(&member).await;
    }
    assert!(host.is_destroyed(GroupId(3)));
    host.shutdown().await;
}
