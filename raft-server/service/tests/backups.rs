//! Clients that save the state of a node at the same time.

use raft_server_fixtures::raw_client::RawClient;
use raft_server_protocol::wire::{
    Request, RequestBody, Response, ResponseBody, SnapshotRequest, SnapshotResponse,
};
use raft_storage::MemLogStore;

use super::single::SingleNode;

async fn request(client: &mut RawClient, request: SnapshotRequest) -> SnapshotResponse {
    client.send(&Request { id: 1, body: RequestBody::Snapshot(request) }).await;
    let response: Response = client.read().await;
    let ResponseBody::Snapshot(response) = response.body else { panic!("{:?}", response.body) };
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_neither_prevents_nor_ends_the_backups_of_others() {
    let node = SingleNode::with_log(MemLogStore::default(), |_| {}).await;
    let connect =
        async |name| RawClient::open(node.api.address(), &node.issuer.client_named(name)).await.0;
    let (mut greedy, mut other) = (connect("greedy").await, connect("other").await);
    for _ in 0..4 {
        request(&mut greedy, SnapshotRequest::Begin).await;
    }
    let begun = request(&mut other, SnapshotRequest::Begin).await;
    let SnapshotResponse::Begun { id, .. } = begun else { panic!("{begun:?}") };
    // A read that does not continue the one before ends a backup.
    let refused = request(&mut greedy, SnapshotRequest::Read { id, offset: 1 }).await;
    assert!(matches!(refused, SnapshotResponse::Failed { .. }), "{refused:?}");
    let part = request(&mut other, SnapshotRequest::Read { id, offset: 0 }).await;
    assert!(matches!(part, SnapshotResponse::Part(_)), "{part:?}");
}
