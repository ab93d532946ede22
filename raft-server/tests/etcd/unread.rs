//! Responses that their client does not read.

use futures_util::future::join_all;
use raft_server::kv::messages::etcd::{LeaderRequest, WatchCreateRequest};
use raft_server_etcd_client::Code;
use raft_server_etcd_client::methods::{OBSERVE, RANGE, RANGE_STREAM, WATCH};
use raft_server_fixtures::etcd_requests::{creation, range};
use tokio::time::timeout;

use super::connection::{put, rest};
use super::nodes::Nodes;
use crate::process::http::metric_in;
use crate::process::poll::{TIME_MAX, until_blocking};
use crate::runtime::runtime;

/// With one part of the usual length each, the streams would exceed the budget of their identity.
#[test]
fn unread_ranges_and_watches_hold_up_no_other_call_of_their_connection() {
    const KEYS: usize = 25;
    let limits =
        "limit_connection_response_bytes = \"1MiB\"\nlimit_identity_response_bytes = \"32MiB\"\n";
    let nodes = Nodes::started_with(1, limits);
    let test = async {
        let connection = nodes.connect_with_window(1, 1 << 16).await.unwrap();
        let create = WatchCreateRequest { key: "large".into(), ..Default::default() };
        let create = [creation(create)];
        let (mut watches, mut streams, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..4 {
            watches.push(connection.stream(WATCH, &create).await.unwrap());
            watches.last_mut().unwrap().expect().await.unwrap();
        }
        put(&connection, "large", 1_000_000).await.unwrap();
        for number in 0..KEYS {
            put(&connection, &format!("k{number:02}"), 100_000).await.unwrap();
        }
        for _ in 0..20 {
            streams.push(connection.stream(RANGE_STREAM, &[range("k", "l")]).await.unwrap());
        }
        for request in [range("k", "l"), range("large", "")].iter().cycle().take(8) {
            others.push(connection.stream(RANGE, std::slice::from_ref(request)).await.unwrap());
        }
        for (request, keys) in
            [(range("k00", ""), 1), (range("large", ""), 1), (range("k", "l"), KEYS)]
        {
            let response = connection.call(RANGE, &request).await.unwrap();
            assert_eq!(response.kvs.len(), keys);
        }
        for (parts, code) in join_all(streams.into_iter().map(rest)).await {
            let keys = parts.into_iter().map(|it| it.range_response.unwrap().kvs.len());
            assert_eq!((keys.sum::<usize>(), code), (KEYS, Code::Ok));
        }
    };
    runtime().block_on(async { timeout(TIME_MAX, test).await.expect("no call waits") });
}

/// One connection may have 192 KiB and 768 KiB of them in memory.
const SMALL_BUDGETS: &str =
    "limit_connection_response_bytes = \"256KiB\"\nlimit_identity_response_bytes = \"2MiB\"\n";

/// Waits until responses have had to wait, and checks the memory that the others take.
fn expect_budget_to_be_reached(nodes: &Nodes) {
    let metric = |name: &str| metric_in(&nodes.get(1, "/metrics").text(), name);
    let has_waited = || (metric("raft_client_response_waits_total") > 0).then_some(());
    until_blocking(has_waited, || nodes.cluster.log(1));
    let bytes = metric("raft_client_response_bytes");
    assert!((512 << 10..3 << 19).contains(&bytes), "{bytes}");
}

#[test]
fn unread_pages_wait_for_the_budget_and_arrive_whole() {
    let (nodes, runtime) = (Nodes::started_with(1, SMALL_BUDGETS), runtime());
    let pages = runtime.block_on(async {
        let (connection, mut pages) =
            (nodes.connect_with_window(1, 1 << 12).await.unwrap(), Vec::new());
        for _ in 0..100 {
            let request = http::Request::get("http://localhost/metrics").body(()).unwrap();
            let (response, _) = connection.http2().send_request(request, true).unwrap();
            pages.push(response.await.unwrap().into_body());
        }
        put(&connection, "a", 1).await.unwrap();
        pages
    });
    expect_budget_to_be_reached(&nodes);
    runtime.block_on(join_all(pages.into_iter().map(async |mut body| {
        let mut page = Vec::new();
        while let Some(part) = body.data().await.transpose().unwrap() {
            body.flow_control().release_capacity(part.len()).unwrap();
            page.extend(part);
        }
        assert!(String::from_utf8_lossy(&page).contains("etcd_server_has_leader 1"));
    })));
}

#[test]
fn unread_observers_wait_for_the_budget_and_miss_nothing() {
    const LENGTHS: [usize; 4] = [1, 15_000, 15_001, 2];
    let (nodes, runtime) = (Nodes::started_with(1, SMALL_BUDGETS), runtime());
    let observers = runtime.block_on(async {
        let (connection, mut observers) =
            (nodes.connect_with_window(1, 1 << 12).await.unwrap(), Vec::new());
        put(&connection, "e/1", 0).await.unwrap();
        for _ in 0..200 {
            let request = [LeaderRequest { name: "e".into() }];
            observers.push(connection.stream(OBSERVE, &request).await.unwrap());
            observers.last_mut().unwrap().expect().await.unwrap();
        }
        for length in LENGTHS {
            put(&connection, "e/1", length).await.unwrap();
        }
        observers
    });
    expect_budget_to_be_reached(&nodes);
    runtime.block_on(join_all(observers.into_iter().map(async |mut observer| {
        for length in LENGTHS {
            assert_eq!(observer.expect().await.unwrap().kv.unwrap().value.len(), length);
        }
    })));
}
