//! Clients that use as much of a node as they can get: connections, streams, incomplete requests.

use std::net::Ipv4Addr;

use futures_util::FutureExt;
use quinn::{Connection, ConnectionError, Endpoint};
use raft_server_fixtures::raw_client::{RawClient, put_request};
use raft_server_fixtures::setup::{put, until_true, within};
use raft_transport_quic::tls::{Protocol, SERVER_NAME, client_config};

use super::single::SingleNode;

async fn try_connect(node: &SingleNode) -> Result<Connection, ConnectionError> {
    let endpoint = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let config = client_config(&node.issuer.client(), Protocol::Client).unwrap();
    within(endpoint.connect_with(config, node.api.address(), SERVER_NAME).unwrap()).await
}

/// Idle clients occupy connections. Further ones are refused at once, and those before are served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_beyond_the_limit_are_refused_until_one_is_closed() {
    const CONNECTIONS: usize = 4;
    let node = SingleNode::with(|config| config.connections_max = CONNECTIONS).await;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(node.raw_client().await);
    }
    let refused = try_connect(&node).await;
    assert!(matches!(refused, Err(ConnectionError::ConnectionClosed(_))), "{refused:?}");
    for client in &mut clients {
        client.ping(1).await;
    }
    clients[0].connection.close(0_u32.into(), b"");
    within(async { while try_connect(&node).await.is_err() {} }).await;
}

/// One stream for requests and one for pings: a client cannot make a node keep the state of more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_opens_no_more_than_two_streams() {
    let node = SingleNode::start().await;
    let mut requests = node.raw_client().await;
    let mut pings = RawClient::on(requests.connection.clone()).await;
    pings.ping(1).await;
    assert!(requests.connection.open_bi().now_or_never().is_none(), "a third stream");
    assert!(requests.connection.open_uni().now_or_never().is_none(), "a stream in one direction");
    requests.ping(2).await;
    pings.ping(3).await;
}

/// A client cannot make a node keep a part of a large request for each of its connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_requests_of_a_client_wait_until_there_is_space() {
    const VALUE_BYTES: usize = 600 << 10;
    let node = SingleNode::with(|config| config.identity_request_bytes_max = 1 << 20).await;
    let monitor = node.api.monitor();
    let request = put_request(1, VALUE_BYTES);
    let (begin, end) = request.split_at(100 << 10);
    let (mut first, mut second) = (node.raw_client().await, node.raw_client().await);
    for client in [&mut first, &mut second] {
        client.send_bytes(begin).await;
    }
    until_true(|| monitor.status().request_waits > 0).await;
    node.raw_client().await.ping(2).await;
    let complete = async |client: &mut RawClient| {
        client.send_bytes(end).await;
        client.expect_output().await;
    };
    tokio::join!(complete(&mut first), complete(&mut second));
    assert_eq!(monitor.status().request_waits, 1);
}

/// Each of these requests could reserve the whole budget for a minute.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_never_arrive_hold_up_no_large_one() {
    let node = SingleNode::with(|config| config.identity_request_bytes_max = 1 << 20).await;
    let (request, mut stopped) = (put_request(1, 1_000_000), Vec::new());
    for _ in 0..3 {
        let mut client = node.raw_client().await;
        client.send_bytes(&request[..100_000]).await;
        stopped.push(client);
    }
    let mut other = node.raw_client().await;
    within(other.send_bytes(&request)).await;
    other.expect_output().await;
}

/// A node keeps what it has received of a request, and serves others meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_request_delays_no_other_client() {
    let node = SingleNode::start().await;
    let request = put_request(1, 1 << 20);
    let (begin, end) = request.split_at(request.len() - 1);
    let (mut slow, mut other) = (node.raw_client().await, node.raw_client().await);
    slow.send_bytes(begin).await;
    other.ping(2).await;
    within(node.client().put(put("a"))).await.unwrap();
    slow.send_bytes(end).await;
    slow.expect_output().await;
}
