//! Many calls at once, which are far more than the budgets.

use std::io::Write;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_server::kv::messages::Code;
use raft_server::kv::messages::etcd::{AuthenticateRequest, Empty, LeaseRequest};
use raft_server_etcd_client::methods::{AUTHENTICATE, LEASE_KEEP_ALIVE, PUT, SNAPSHOT};
use serde_json::json;

use super::connection::{put, rest};
use super::nodes::{Nodes, bytes};
use crate::runtime::runtime;

const SMALL_BUDGET: &str = "limit_identity_request_bytes = \"2MiB\"\n";

/// The puts of one connection are more than its window, so those that wait must leave that to the others.
#[test]
fn burst_of_puts_waits_for_the_budget_on_one_connection_and_on_many() {
    let nodes = Nodes::started_for_burst(1, SMALL_BUDGET);
    for connections in [1, 30] {
        runtime().block_on(async {
            let all = join_all((0..connections).map(|_| nodes.connect())).await;
            let put = |number: usize| {
                put(
                    &all[number % connections],
                    "a",
                    [70_000, 70_000, 70_000, 30_000, 1][number % 5],
                )
            };
            let puts = join_all((0..750).map(put)).await;
            puts.into_iter().for_each(|put| drop(put.unwrap()));
        });
    }
}

#[test]
fn burst_of_puts_in_json_waits_for_the_budget() {
    let nodes = Nodes::started_for_burst(1, SMALL_BUDGET);
    let put = json!({ "key": bytes("a"), "value": bytes(&"v".repeat(300_000)) });
    std::thread::scope(|scope| {
        (0..30).for_each(|_| drop(scope.spawn(|| nodes.put_in_burst(1, &put))));
    });
}

/// The last ones that are refused may find everything applied, and no further entry follows.
#[test]
fn puts_beyond_the_unapplied_bytes_are_all_served() {
    let limits = "limit_unapplied_bytes = \"128KiB\"\nlimit_command_bytes = \"100KiB\"\n\
        etcd_request_bytes_max = \"70KiB\"\n";
    let nodes = &Nodes::started_for_burst(3, limits);
    let put = &json!({ "key": bytes("a"), "value": bytes(&"v".repeat(60_000)) });
    for node in (1..=3).cycle().take(15) {
        std::thread::scope(|scope| {
            (0..6).for_each(|_| drop(scope.spawn(move || nodes.put_in_burst(node, put))));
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
        let connection = nodes.connect().await;
        let begin = async |time_max| {
            let begun = Bytes::from([&[0, 0, 8, 0, 0][..], &[0; 20_000]].concat());
            let connection = connection.clone().with_metadata("grpc-timeout", time_max).unwrap();
            connection.open_stream(PUT, [begun]).await
        };
        tokio::select! {
            biased;
            first = begin("1H") => panic!("{first:?}"),
            second = begin("50m") => assert_eq!(second.unwrap_err().code(), Code::DeadlineExceeded),
        }
    });
}

#[test]
fn burst_of_logins_waits() {
    let nodes = Nodes::started_for_burst(1, "");
    // With a low cost.
    let hash = bytes("$2a$04$......................LAtw7/ohmmBAhnXqmkuIz83Rl5Qdjhm");
    nodes.enable_with_root(&json!({ "name": "root", "hashedPassword": hash }));
    runtime().block_on(async {
        let connection = nodes.connect_with_window(1, 1 << 16).await.unwrap();
        let request = AuthenticateRequest { name: "root".into(), password: "password".into() };
        let login = async |_| connection.call(AUTHENTICATE, &request).await.map(drop);
        join_all((0..150).map(login)).await.into_iter().for_each(Result::unwrap);
    });
}

#[test]
fn keep_alives_and_snapshots_beyond_their_limits_wait() {
    let nodes = Nodes::started_for_burst(1, "limit_keep_alives = 4\n");
    nodes.grant(1, 7);
    runtime().block_on(async {
        let connection = nodes.connect_with_window(1, 1 << 16).await.unwrap();
        let renew = async |_| {
            let requests = [LeaseRequest { id: 7 }; 50];
            let responses = connection.stream(LEASE_KEEP_ALIVE, &requests).await;
            let (responses, code) = rest(responses.unwrap()).await;
            assert_eq!((responses.len(), code), (requests.len(), Code::Ok));
        };
        join_all((0..8).map(renew)).await;
        let save = async |_| {
            let parts = connection.stream(SNAPSHOT, &[Empty {}]).await;
            assert_eq!(rest(parts.unwrap()).await.1, Code::Ok);
        };
        join_all((0..5).map(save)).await;
    });
}
