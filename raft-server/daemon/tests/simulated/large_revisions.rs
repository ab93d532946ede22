//! Revisions whose events are larger than the queue of a stream.

use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use raft_core::NodeId;
use raft_server_fixtures::etcd_requests::creation;
use raft_server_protocol::commands::{DeleteRange, KeyRange};
use raft_server_service::service::Caller;
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::WatchCreateRequest;
use tokio::time::timeout;

use super::cluster::{put, with_cluster};
use super::nodes::client_ip;

const KEYS: usize = 18;

/// Each stream that reads nothing would hold a copy of it.
#[test]
fn only_three_streams_of_an_identity_hold_a_large_revision() {
    with_cluster(0, async |cluster, client| {
        let value = "v".repeat(1_000_000);
        for number in 0..KEYS {
            client.put(put(&format!("a{number}"), &value)).await.unwrap();
        }
        let delete = DeleteRange { range: KeyRange::all(), prev_kv: false };
        let revision = client.delete(delete).await.unwrap().revision;
        let create = WatchCreateRequest {
            key: "a".into(),
            range_end: "b".into(),
            start_revision: revision.get().try_into().unwrap(),
            prev_kv: true,
            fragment: true,
            ..Default::default()
        };
        let small = WatchCreateRequest { key: "small".into(), ..Default::default() };
        let requests = [create, small].map(|it| Ok(creation(it)));
        let services = cluster.at(NodeId(1)).await;
        let open = |client| {
            let grants = Access::default().grants_without_certificate();
            let caller = Caller::new(grants, client_ip(client), true);
            let responses = services.watch(caller, stream::iter(requests.clone()));
            let events = responses.map(|response| response.unwrap().events.len());
            events.filter(|events| ready(*events > 0)).boxed()
        };
        let (mut streams, mut received) = ([1, 1, 1, 1, 2].map(open), Vec::new());
        for stream in &mut streams {
            received.push(timeout(Duration::from_secs(5), stream.next()).await.ok().flatten());
        }
        assert_eq!(received, [Some(2), Some(2), Some(2), None, Some(2)]);
        client.put(put("small", "")).await.unwrap();
        assert_eq!(streams[3].next().await, Some(1), "its other watch continues");

        for _ in 1..KEYS / 2 {
            assert_eq!(streams[0].next().await, Some(2));
        }
        assert_eq!(streams[3].next().await, Some(2));
    });
}
