//! Clients that send more than they read.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raft_server::kv::messages::etcd::request_op::Request;
use raft_server::kv::messages::etcd::{
    PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::Connection;
use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::poll::{PATIENCE, until_blocking};
use crate::runtime::runtime;

#[test]
fn burst_of_keep_alives_is_answered_on_the_same_connection() {
    answers_a_burst("Lease/LeaseKeepAlive", b"\0\0\0\0\x02\x08\x07", 30_000);
}

#[test]
fn burst_of_new_watches_is_answered_on_the_same_connection() {
    answers_a_burst("Watch/Watch", b"\0\0\0\0\x05\x0a\x03\x0a\x01a", 30_000);
}

/// Each message has a frame of its own, as with etcd's client for Go.
fn answers_a_burst(method: &str, message: &'static [u8], count: usize) {
    let nodes = Nodes::started(1);
    nodes.ok(1, "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    runtime().block_on(async {
        let stream = TokioIo::new(TcpStream::connect(nodes.address(1)).await.unwrap());
        let mut builder = Builder::new(TokioExecutor::new());
        // The responses leave far more slowly than the requests arrive.
        builder.initial_stream_window_size(1 << 10);
        let (mut sender, connection) = builder.handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let frame = move |_| Ok::<_, Infallible>(Frame::data(Bytes::from_static(message)));
        let request = hyper::Request::post(format!("http://localhost/etcdserverpb.{method}"));
        let body = StreamBody::new(stream::iter((0..count).map(frame)));
        let request = request.header("content-type", "application/grpc").body(body).unwrap();
        let mut body = sender.send_request(request).await.unwrap().into_body();
        let (mut unread, mut responses) = (Vec::new(), 0);
        while responses < count {
            let frame = timeout(PATIENCE, body.frame()).await.unwrap().unwrap().unwrap();
            unread.extend(frame.into_data().unwrap());
            while let Some(end) = unread.get(4).map(|length| 5 + usize::from(*length))
                && end <= unread.len()
            {
                unread.drain(..end);
                responses += 1;
            }
        }
    });
}

#[test]
fn writes_with_large_responses_wait_until_their_client_has_read_earlier_ones() {
    const WRITES: usize = 12;
    let mut nodes = Nodes::new(1, &format!("{PLAIN}limit_connection_response_bytes = \"4MiB\"\n"));
    nodes.cluster.start(1);
    nodes.wait_until_ready(1);
    let runtime = runtime();
    let connection = runtime.block_on(async {
        let stream = TcpStream::connect(nodes.address(1)).await.unwrap();
        let mut connection = Connection::over(stream).await.unwrap();
        for number in 0..3 {
            connection.put(format!("k{number}"), 1_000_000).await.unwrap();
        }
        connection
    });
    let put = Request::RequestPut(PutRequest { key: "seen".into(), ..Default::default() });
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let success =
        [put, Request::RequestRange(all)].map(|it| RequestOp { request: Some(it) }).into();
    let txn = TxnRequest { success, ..Default::default() };
    let (may_read, allowed) = tokio::sync::watch::channel(false);
    let write = |_| {
        let (mut connection, txn, mut allowed) = (connection.clone(), txn.clone(), allowed.clone());
        runtime.spawn(async move {
            let mut response = connection.stream("KV/Txn", &[txn]).await.unwrap();
            allowed.wait_for(|it| *it).await.unwrap();
            response.next::<TxnResponse>().await.responses.len()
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
        (0..30).for_each(|_| drop(nodes.ok(1, "kv/put", &json!({ "key": bytes("other") }))));
        let unread = applied();
        may_read.send_replace(true);
        unread
    };
    let (unread, responses) = std::thread::scope(|scope| {
        let observer = scope.spawn(observe);
        let responses = runtime.block_on(async { timeout(PATIENCE, join_all(writes)).await });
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
    let mut watch = nodes.send(1, "POST /v3/watch HTTP/1.1\r\nHost: localhost", &create.repeat(3));
    assert_eq!(watch.status(), 200);
    let mut three_chunks = || {
        for _ in 0..3 {
            let length = usize::from_str_radix(watch.line().trim(), 16).unwrap();
            assert_eq!((watch.line().len(), &watch.line()[..]), (length, "\r\n"));
        }
    };
    three_chunks();
    nodes.ok(1, "kv/put", &json!({ "key": bytes("a") }));
    three_chunks();
}
