//! Many calls at once, which are far more than the budgets.

use std::convert::Infallible;
use std::io::Write;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raft_server::kv::messages::etcd::{AuthenticateRequest, LeaseKeepAliveResponse, LeaseRequest};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;

use super::connection::Connection;
use super::nodes::{Nodes, bytes};
use crate::process::poll::PATIENCE;
use crate::runtime::runtime;

const SMALL_BUDGET: &str = "limit_identity_request_bytes = \"2MiB\"\n";

/// The puts of one connection are more than its window, so those that wait must leave that to the others.
#[test]
fn burst_of_puts_waits_for_the_budget_on_one_connection_and_on_many() {
    let nodes = Nodes::started_with(1, SMALL_BUDGET);
    for connections in [1, 30] {
        runtime().block_on(async {
            let all =
                join_all((0..connections).map(|_| Connection::plain(&nodes, 1, 1 << 16))).await;
            let put = |number: usize| {
                let mut connection = all[number % connections].clone();
                async move {
                    connection
                        .put("a".into(), [70_000, 70_000, 70_000, 30_000, 1][number % 5])
                        .await
                }
            };
            let puts = timeout(PATIENCE, join_all((0..750).map(put))).await.unwrap();
            puts.into_iter().for_each(|put| drop(put.unwrap()));
        });
    }
}

#[test]
fn burst_of_puts_in_json_waits_for_the_budget() {
    let nodes = Nodes::started_with(1, SMALL_BUDGET);
    let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(300_000)) });
    std::thread::scope(|scope| {
        (0..30).for_each(|_| drop(scope.spawn(|| nodes.ok(1, "kv/put", &put))));
    });
}

/// The last ones that are refused may find everything applied, and no further entry follows.
#[test]
fn puts_beyond_the_unapplied_bytes_are_all_served() {
    let limits = "limit_unapplied_bytes = \"128KiB\"\nlimit_command_bytes = \"100KiB\"\n\
        etcd_request_bytes_max = \"70KiB\"\n";
    let nodes = &Nodes::started_with(3, limits);
    let put = &json!({ "key": bytes("a"), "value": bytes(&"v".repeat(60_000)) });
    for node in (1..=3).cycle().take(15) {
        std::thread::scope(|scope| {
            (0..6).for_each(|_| drop(scope.spawn(move || nodes.ok(node, "kv/put", put))));
        });
    }
}

#[test]
fn requests_that_never_arrive_hold_up_no_other() {
    let nodes = Nodes::started_with(1, SMALL_BUDGET);
    let begin = |_| {
        let mut stream = std::net::TcpStream::connect(nodes.address(1)).unwrap();
        let head = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000";
        write!(stream, "{head}\r\n\r\n{{\"key\":\"{}", "A".repeat(50_000)).unwrap();
        stream
    };
    let _begun: Vec<_> = (0..8).map(begin).collect();
    let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(1_000_000)) });
    (0..3).for_each(|_| drop(nodes.ok(1, "kv/put", &put)));
}

/// The first request has the whole budget, and cannot give it up.
#[test]
fn wait_for_the_budget_ends_at_the_deadline_of_the_caller() {
    let nodes = Nodes::started_with(1, "limit_identity_request_bytes = 1\n");
    runtime().block_on(async {
        let stream = TokioIo::new(TcpStream::connect(nodes.address(1)).await.unwrap());
        let (mut sender, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        let [_first, second] = ["1H", "50m"].map(|time_max| {
            let begun = Bytes::from([&[0, 0, 8, 0, 0][..], &[0; 20_000]].concat());
            let body =
                stream::iter([Ok::<_, Infallible>(Frame::data(begun))]).chain(stream::pending());
            let request = hyper::Request::post("http://localhost/etcdserverpb.KV/Put")
                .header("content-type", "application/grpc")
                .header("grpc-timeout", time_max);
            sender.send_request(request.body(StreamBody::new(body)).unwrap())
        });
        let response = timeout(PATIENCE, second).await.unwrap().unwrap();
        assert_eq!(response.headers()["grpc-status"], "4");
    });
}

#[test]
fn burst_of_logins_waits() {
    let nodes = Nodes::started(1);
    // With a low cost.
    let hash = bytes("$2a$04$......................LAtw7/ohmmBAhnXqmkuIz83Rl5Qdjhm");
    nodes.ok(1, "auth/user/add", &json!({ "name": "root", "hashedPassword": hash }));
    nodes.ok(1, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    nodes.ok(1, "auth/enable", &json!({}));
    runtime().block_on(async {
        let connection = Connection::plain(&nodes, 1, 1 << 16).await;
        let request = AuthenticateRequest { name: "root".into(), password: "password".into() };
        let login = async |_| connection.clone().call::<()>("Auth/Authenticate", &request).await;
        join_all((0..150).map(login)).await.into_iter().for_each(Result::unwrap);
    });
}

#[test]
fn keep_alives_and_snapshots_beyond_their_limits_wait() {
    let nodes = Nodes::started_with(1, "limit_keep_alives = 4\n");
    nodes.ok(1, "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    runtime().block_on(async {
        let connection = Connection::plain(&nodes, 1, 1 << 16).await;
        let renew = async |_| {
            let requests = [LeaseRequest { id: 7 }; 50];
            let responses = connection.clone().stream("Lease/LeaseKeepAlive", &requests).await;
            let (responses, status) = responses.unwrap().rest::<LeaseKeepAliveResponse>().await;
            assert_eq!((responses.len(), status.code()), (requests.len(), Code::Ok));
        };
        join_all((0..8).map(renew)).await;
        let save = async |_| {
            let parts = connection.clone().stream("Maintenance/Snapshot", &[()]).await;
            assert_eq!(parts.unwrap().rest::<()>().await.1.code(), Code::Ok);
        };
        join_all((0..5).map(save)).await;
    });
}
