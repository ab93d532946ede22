//! Clients that send more than they read.

use futures_util::future::join_all;
use prost::Message;
use raft_server::kv::messages::etcd::request_op::Request;
use raft_server::kv::messages::etcd::{LeaseRequest, PutRequest, WatchCreateRequest};
use raft_server_etcd_client::encode;
use raft_server_etcd_client::methods::{LEASE_KEEP_ALIVE, Method, TXN, WATCH};
use raft_server_fixtures::etcd_requests::{creation, range, txn};
use serde_json::json;
use tokio::time::timeout;

use super::connection::put;
use super::nodes::{Nodes, bytes};
use crate::http_text::request_to;
use crate::process::poll::{TIME_MAX, until_blocking};
use crate::runtime::runtime;

#[test]
fn burst_of_keep_alives_is_answered_on_the_same_connection() {
    answers_a_burst(LEASE_KEEP_ALIVE, LeaseRequest { id: 7 });
}

#[test]
fn burst_of_new_watches_is_answered_on_the_same_connection() {
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    answers_a_burst(WATCH, creation(create));
}

/// Each message has a frame of its own, as with etcd's client for Go.
fn answers_a_burst<Q: Message, A: Message + Default>(method: &Method<Q, A>, request: Q) {
    const COUNT: usize = 30_000;
    let nodes = Nodes::started(1);
    nodes.grant(1, 7);
    runtime().block_on(async {
        // The responses leave far more slowly than the requests arrive.
        let connection = nodes.connect_with_window(1, 1 << 10).await.unwrap();
        let frames = std::iter::repeat_n(encode(&[request]), COUNT);
        let mut responses = connection.open_stream(method, frames).await.unwrap();
        for _ in 0..COUNT {
            responses.expect().await.unwrap();
        }
    });
}

#[test]
fn writes_with_large_responses_wait_until_their_client_has_read_earlier_ones() {
    const WRITES: usize = 12;
    let nodes = Nodes::started_with(1, "limit_connection_response_bytes = \"4MiB\"\n");
    let runtime = runtime();
    let connection = runtime.block_on(async {
        let connection = nodes.connect().await;
        for number in 0..3 {
            put(&connection, &format!("k{number}"), 1_000_000).await.unwrap();
        }
        connection
    });
    let put = Request::RequestPut(PutRequest { key: "seen".into(), ..Default::default() });
    let txn = txn([put, Request::RequestRange(range("k", "l"))]);
    let (may_read, allowed) = tokio::sync::watch::channel(false);
    let write = |_| {
        let (connection, txn, mut allowed) = (connection.clone(), txn.clone(), allowed.clone());
        runtime.spawn(async move {
            let mut response = connection.stream(TXN, &[txn]).await.unwrap();
            allowed.wait_for(|it| *it).await.unwrap();
            response.expect().await.unwrap().responses.len()
        })
    };
    let writes: Vec<_> = (0..WRITES).map(write).collect();
    let applied = || {
        let range = nodes.ok(1, "kv/range", &json!({ "key": bytes("seen") }));
        range["kvs"][0]["version"].as_str()?.parse::<usize>().ok()
    };
    let observe = || {
        until_blocking(applied, || nodes.cluster.log(1));
        // These are behind every write that does not wait.
        (0..30).for_each(|_| drop(nodes.put(1, "other", "")));
        let unread = applied();
        may_read.send_replace(true);
        unread
    };
    let (unread, responses) = std::thread::scope(|scope| {
        let observer = scope.spawn(observe);
        let responses = runtime.block_on(async { timeout(TIME_MAX, join_all(writes)).await });
        (observer.join().unwrap(), responses.unwrap())
    });
    assert!(unread < Some(WRITES / 2), "{unread:?} writes are applied");
    assert!(responses.into_iter().all(|it| it.unwrap() == 2));
}

/// The events are ready together. Clients such as that of OpenStack decode each chunk as one message.
#[test]
fn each_chunk_of_a_watch_in_json_has_one_message() {
    let nodes = Nodes::started(1);
    let create = json!({ "create_request": { "key": bytes("a") } }).to_string();
    let mut watch =
        nodes.send(1, &request_to("localhost", "POST /v3/watch", &[], &create.repeat(3)));
    assert_eq!(watch.status(), 200);
    let mut three_chunks = || {
        for _ in 0..3 {
            let length = usize::from_str_radix(watch.line().trim(), 16).unwrap();
            assert_eq!((watch.line().len(), &watch.line()[..]), (length, "\r\n"));
        }
    };
    three_chunks();
    nodes.put(1, "a", "");
    three_chunks();
}
