//! Clients that keep a part of a request to themselves, or do not read what they requested.

use std::time::Duration;

use quinn::{Connection, ConnectionError, TransportConfig};
use raft_core::NodeId;
use raft_server_client::Retry;
use raft_server_fixtures::raw_client::{RawClient, frame};
use raft_server_protocol::commands::{Command, KeyRange, Op, Put, RangeRequest};
use raft_server_protocol::wire::{Consistency, Request, RequestBody};
use raft_transport_quic::CloseCode;

use super::cluster::{Cluster, defaults, with_nodes};
use super::virtual_time::pass;

const NODE: NodeId = NodeId(1);
const VALUE_BYTES: usize = 1 << 20;

fn put() -> Put {
    Put { key: "a".into(), value: vec![b'v'; VALUE_BYTES].into(), prev_kv: false }
}

/// Connects to a node after the hello exchange. The connection does not end by itself.
pub(super) async fn connect(cluster: &Cluster) -> RawClient {
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(Duration::from_secs(1)));
    cluster.raw_client(9, NODE, transport).await
}

/// The connection is open until the given time has passed, and closed soon after.
async fn expect_closed_after(connection: &Connection, time: Duration) {
    const MARGIN: Duration = Duration::from_secs(2);
    pass(time - MARGIN).await;
    assert_eq!(connection.close_reason(), None);
    pass(2 * MARGIN).await;
    let Some(ConnectionError::ApplicationClosed(close)) = connection.close_reason() else {
        panic!("not closed by the node: {:?}", connection.close_reason());
    };
    assert_eq!(close.error_code, CloseCode::Overloaded.into(), "{close}");
}

/// Runs a test with a client of a node that has a large value.
fn with_raw_client(test: impl AsyncFnOnce(RawClient)) {
    with_nodes(0, defaults, async move |cluster| {
        cluster.client_with(1, &[NODE], Retry::WhenSafe).put(put()).await.unwrap();
        test(connect(cluster).await).await;
    });
}

#[test]
fn large_request_that_does_not_arrive_ends_its_connection() {
    with_raw_client(async |mut client| {
        let body = RequestBody::Command(Command::without_session(Op::Put(put())));
        client.send_bytes(&frame(&Request { id: 1, body })[..VALUE_BYTES / 2]).await;
        expect_closed_after(&client.connection, Duration::from_secs(60)).await;
    });
}

#[test]
fn client_that_reads_no_responses_loses_its_connection() {
    with_raw_client(async |mut client| {
        for id in 1..=4 {
            let request = RangeRequest::new(KeyRange::all());
            let body = RequestBody::Range { request, consistency: Consistency::Serializable };
            client.send(&Request { id, body }).await;
        }
        expect_closed_after(&client.connection, Duration::from_secs(30)).await;
    });
}
