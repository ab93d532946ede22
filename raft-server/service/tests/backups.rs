//! Clients that save the state of a node at the same time.

use raft_server_fixtures::raw_client::RawClient;
use raft_server_protocol::wire::{SnapshotRequest, SnapshotResponse};
use raft_server_store::access::{Access, Role};

use super::single::SingleNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_neither_prevents_nor_ends_the_backups_of_others() {
    let mut reader = Role::default();
    (reader.clients, reader.read) = (vec![Role::EVERYONE.to_owned()], vec![String::new()]);
    let node = SingleNode::with(|config| config.access = Access::of_roles(vec![reader])).await;
    let connect =
        async |name| RawClient::open(node.api.address(), &node.issuer.client_named(name)).await.0;
    let (mut greedy, mut other) = (connect("greedy").await, connect("other").await);
    for _ in 0..4 {
        greedy.snapshot(SnapshotRequest::Begin).await;
    }
    let begun = other.snapshot(SnapshotRequest::Begin).await;
    let SnapshotResponse::Begun { id, .. } = begun else { panic!("{begun:?}") };
    // A read that does not continue the one before ends a backup.
    let refused = greedy.snapshot(SnapshotRequest::Read { id, offset: 1 }).await;
    assert!(matches!(refused, SnapshotResponse::Failed { .. }), "{refused:?}");
    let part = other.snapshot(SnapshotRequest::Read { id, offset: 0 }).await;
    assert!(matches!(part, SnapshotResponse::Part(_)), "{part:?}");
}
