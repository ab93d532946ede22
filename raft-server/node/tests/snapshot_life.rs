//! A node that has stopped does not keep its snapshot store.

use std::sync::{Arc, OnceLock};

use raft_core::ports::{SnapshotOffer, SnapshotResponse};
use raft_core::{
    Body, ClusterId, GroupId, InstallSnapshot, LogId, LogIndex, Message, NodeId, Round, Rpc, Term,
};
use raft_server_node::SnapshotOptions;
use raft_storage::MemSnapshotStore;
use raft_transport_mem::Hub;

use super::threaded::{INCARNATION, Ports, membership, within};

/// An offer of node 1 for node 3.
fn offer() -> SnapshotOffer {
    let last = LogId::new(Term(1), LogIndex(100));
    let membership = membership(3);
    let install =
        InstallSnapshot { last, membership_index: LogIndex::ZERO, membership, round: Round(1) };
    let message = Message {
        cluster: ClusterId(1),
        group: GroupId(0),
        from: NodeId(1),
        from_incarnation: INCARNATION,
        to: NodeId(3),
        to_incarnation: None,
        rpc: Rpc::new(Term(1), Body::InstallSnapshot(install)).expect("it is valid"),
    };
    SnapshotOffer { message, last, size_bytes: 0, checksum: 0 }
}

/// The next start could not lock it.
#[tokio::test]
async fn transport_that_outlives_its_node_does_not_keep_the_snapshot_store() {
    let (store, hub) = (Arc::new(MemSnapshotStore::new()), Hub::new());
    let inbox = Arc::new(OnceLock::new());
    let slot = Arc::clone(&inbox);
    let builder = Ports::default()
        .builder(&hub, 3, 3)
        .snapshots(SnapshotOptions::shared(store.clone()))
        .connect(move |inbox| Ok(hub.join(NodeId(3), Arc::clone(slot.get_or_init(|| inbox)))));
    let handle = builder.start().await.expect("it starts");
    within(handle.shutdown()).await;
    assert_eq!(Arc::strong_count(&store), 1, "the store is dropped");
    let inbox = inbox.get().expect("the transport has started");
    assert!(matches!(inbox.snapshot_offered(NodeId(1), &offer()), SnapshotResponse::Refuse(_)));
}
