//! gRPC, in plain text and over TLS.

use raft_core::{ClusterId, NodeId};
use raft_server::certificates::Validity;
use raft_server::kv::messages::etcd::watch_request::Request;
use raft_server::kv::messages::etcd::{
    Empty, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_transport_quic::tls::PeerIdentity;
use serde_json::json;
use tokio::net::TcpStream;
use tonic::Code;

use super::connection::Connection;
use super::nodes::{Nodes, bytes};
use crate::process::poll::until;
use crate::runtime::runtime;

#[test]
fn large_range_arrives_whole_and_large_requests_are_refused() {
    let nodes = Nodes::started(1);
    runtime().block_on(async {
        let mut connection =
            Connection::over(TcpStream::connect(nodes.address(1)).await.unwrap()).await.unwrap();
        for number in 0..9 {
            connection.put(format!("k{number}"), 900_000).await.unwrap();
        }
        let all =
            RangeRequest { key: "k".into(), range_end: "l".into(), limit: 8, ..Default::default() };
        let range: RangeResponse = connection.call("KV/Range", &all).await.unwrap();
        assert_eq!(
            (range.kvs.len(), range.more, range.count, &range.kvs[7].key[..]),
            (8, true, 9, &b"k7"[..])
        );
        let refused = connection.put("k".into(), 1_600_000).await.unwrap_err();
        assert_eq!(
            (refused.code(), refused.message()),
            (Code::InvalidArgument, "etcdserver: request is too large")
        );
        assert_eq!(
            connection.put("k".into(), 2_200_000).await.unwrap_err().code(),
            Code::ResourceExhausted
        );
        assert_eq!(
            connection.call::<()>("KV/Other", &()).await.unwrap_err().code(),
            Code::Unimplemented
        );
    });
    let range = nodes.ok(1, "kv/range", &json!({ "key": bytes("k"), "range_end": bytes("l") }));
    assert_eq!((range["kvs"].as_array().unwrap().len(), &range["count"]), (9, &json!("9")));
}

#[test]
fn by_default_only_clients_with_a_certificate_of_the_cluster_are_served() {
    let mut nodes = Nodes::new(1, "");
    nodes.cluster.start(1);
    let other =
        PeerIdentity::Node { cluster: ClusterId(nodes.cluster.id().0 ^ 1), node: NodeId(1) };
    nodes.cluster.certify("other", &other, Validity::ten_years());
    let put = async |name| Connection::with_tls(&nodes, name).await?.put("a".into(), 1).await.ok();
    runtime().block_on(async {
        until(async || put(Some("client")).await, || nodes.cluster.log(1)).await;
        assert_eq!((put(None).await, put(Some("other")).await), (None, None));
        if let Some(mut plain) =
            Connection::over(TcpStream::connect(nodes.address(1)).await.unwrap()).await
        {
            plain.put("a".into(), 1).await.unwrap_err();
        }
    });
}

/// Starts a node with TLS and these last lines of its configuration, and connects to it once it accepts writes.
async fn connected(lines: &str) -> (Nodes, Connection) {
    let mut nodes = Nodes::new(1, "");
    let path = nodes.cluster.config(1);
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + lines).unwrap();
    nodes.cluster.start(1);
    let connect = async || {
        let mut connection = Connection::with_tls(&nodes, Some("client")).await?;
        connection.put("k".into(), 1).await.is_ok().then_some(connection)
    };
    let connection = until(connect, || nodes.cluster.log(1)).await;
    (nodes, connection)
}

/// All calls of a connection run in one task, and watches share their events.
#[test]
fn stream_that_is_not_read_delays_no_other_call_and_loses_nothing() {
    const LENGTHS: [usize; 9] = [2, 3, 5_000, 900_000, 900_001, 900_002, 4, 40_000, 5];
    runtime().block_on(async {
        let (_nodes, mut connection) = connected("").await;
        let creations = [false, false, true, false].map(|prev_kv| {
            let create = WatchCreateRequest { key: "k".into(), prev_kv, ..Default::default() };
            WatchRequest { request: Some(Request::CreateRequest(create)) }
        });
        let mut watches = connection.stream("Watch/Watch", &creations).await.unwrap();
        for _ in &creations {
            assert!(watches.next::<WatchResponse>().await.created);
        }
        for length in LENGTHS {
            connection.put("k".into(), length).await.unwrap();
        }
        let mut received = [(); 4].map(|()| Vec::new());
        while received.iter().any(|events| events.len() < LENGTHS.len()) {
            let WatchResponse { watch_id, events, .. } = watches.next().await;
            let lengths =
                events.into_iter().map(|it| [it.prev_kv, it.kv].map(|kv| Some(kv?.value.len())));
            received[usize::try_from(watch_id).unwrap()].extend(lengths);
        }
        let before = [1].into_iter().chain(LENGTHS);
        let with: Vec<_> =
            before.zip(LENGTHS).map(|(before, now)| [Some(before), Some(now)]).collect();
        let without = LENGTHS.map(|now| [None, Some(now)]).to_vec();
        assert_eq!(received, [without.clone(), without.clone(), with, without]);
    });
}

/// The file has every value.
#[test]
fn administrator_who_may_not_read_all_keys_gets_no_snapshot() {
    let role =
        "\n[[roles]]\nclients = [\"*\"]\nread = [\"k\"]\nwrite = [\"\"]\nadminister = true\n";
    runtime().block_on(async {
        let (_nodes, mut connection) = connected(role).await;
        let refused = connection.stream("Maintenance/Snapshot", &[Empty {}]).await.err();
        assert!(refused.is_some_and(|status| status.message().contains("permission denied")));
    });
}
