//! Responses that their client does not read.

use futures_util::future::join_all;
use raft_server::kv::messages::etcd::watch_request::Request;
use raft_server::kv::messages::etcd::{
    RangeRequest, RangeResponse, RangeStreamResponse, WatchCreateRequest, WatchRequest,
};
use tokio::time::timeout;
use tonic::Code;

use super::connection::Connection;
use super::nodes::Nodes;
use crate::process::poll::PATIENCE;
use crate::runtime::runtime;

fn range(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() }
}

/// With one part of the usual length each, the streams would exceed the budget of their identity.
#[test]
fn unread_ranges_and_watches_hold_up_no_other_call_of_their_connection() {
    const KEYS: usize = 25;
    let limits =
        "limit_connection_response_bytes = \"1MiB\"\nlimit_identity_response_bytes = \"32MiB\"\n";
    let nodes = Nodes::started_with(1, limits);
    let test = async {
        let mut connection = Connection::plain(&nodes, 1, 1 << 16).await;
        let create = WatchCreateRequest { key: "large".into(), ..Default::default() };
        let create = [WatchRequest { request: Some(Request::CreateRequest(create)) }];
        let (mut streams, mut others) = (Vec::new(), Vec::new());
        for _ in 0..4 {
            others.push(connection.stream("Watch/Watch", &create).await.unwrap());
            others.last_mut().unwrap().next::<()>().await;
        }
        connection.put("large".into(), 1_000_000).await.unwrap();
        for number in 0..KEYS {
            connection.put(format!("k{number:02}"), 100_000).await.unwrap();
        }
        for _ in 0..20 {
            streams.push(connection.stream("KV/RangeStream", &[range("k", "l")]).await.unwrap());
        }
        for request in [range("k", "l"), range("large", "")].iter().cycle().take(8) {
            others
                .push(connection.stream("KV/Range", std::slice::from_ref(request)).await.unwrap());
        }
        for (request, keys) in
            [(range("k00", ""), 1), (range("large", ""), 1), (range("k", "l"), KEYS)]
        {
            let response: RangeResponse = connection.call("KV/Range", &request).await.unwrap();
            assert_eq!(response.kvs.len(), keys);
        }
        for (parts, status) in
            join_all(streams.into_iter().map(|it| it.rest::<RangeStreamResponse>())).await
        {
            let keys = parts.into_iter().map(|it| it.range_response.unwrap().kvs.len());
            assert_eq!((keys.sum::<usize>(), status.code()), (KEYS, Code::Ok));
        }
    };
    runtime().block_on(async { timeout(PATIENCE, test).await.expect("no call waits") });
}
