//! Clients that make a node keep as much memory as they can.

use bench_kit::Footprint;
use bytes::Bytes;
use futures_util::future::join_all;
use raft_server::kv::protocol::{Consistency, Request, RequestBody};
use raft_server::kv::state_machine::{KeyRange, Put, RangeRequest};
use raft_server_fixtures::raw_client::{HELLO, dial, frame};
use raft_server_fixtures::tls::CLUSTER;
use raft_transport_quic::tls::Protocol;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::keys::put_of;
use super::poll;

const MIB: u64 = 1 << 20;
const CONNECTIONS: u64 = 200;
/// What docs/operating/budgets.md states: of 64 connections, of each further one, and of the responses to one client.
const COUNTED_MAX: u64 = 64 * 5 * MIB / 2 + (CONNECTIONS - 64) * MIB / 5 + 128 * MIB;
/// What is not counted, such as the unused parts of the allocator's pages, is up to half as much.
const MEMORY_MAX: u64 = COUNTED_MAX * 3 / 2;

fn put(key: &str, value_bytes: usize) -> Put {
    put_of(key.to_owned(), vec![b'v'; value_bytes])
}

/// More requests than a node accepts on a connection. The first responses are larger than what QUIC buffers on
/// both sides; so the node cannot write them, and the other requests stay in progress.
fn requests() -> Vec<u8> {
    let long_prefix = || KeyRange::Prefix(vec![b'k'; 8 << 10].into());
    let ranges = std::iter::repeat_n(KeyRange::all(), 3).chain(std::iter::repeat_with(long_prefix));
    let request = |(id, range)| {
        let (request, consistency) = (RangeRequest::new(range), Consistency::Serializable);
        frame(&Request { id, body: RequestBody::Range { request, consistency } })
    };
    (0..300).zip(ranges).flat_map(request).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_without_a_reader_use_little_memory() {
    let mut cluster = Cluster::with_id(CLUSTER, 1);
    cluster.start(1);
    let client = cluster.client();
    for key in 0..16 {
        client.put(put(&key.to_string(), 64 << 10)).await.unwrap();
    }
    let before = Footprint::of(cluster.pid(1)).unwrap().peak_bytes;

    let (address, identity) = (cluster.ports(1).client, cluster.client_tls());
    let connecting = (0..CONNECTIONS).map(async |_| {
        let connection = dial(address, &identity, Protocol::Client).await;
        let (mut send, mut receive) = connection.open_bi().await.unwrap();
        send.write_all(&frame(&HELLO)).await.unwrap();
        receive.read_exact(&mut [0]).await.expect("the node begins its hello");
        (send, receive)
    });
    let requests = Bytes::from(requests());
    let mut senders = JoinSet::new();
    for (mut send, unread) in join_all(connecting).await {
        let requests = requests.clone();
        // The node stops reading before it has all of them.
        senders.spawn(async move { (send.write_all(&requests).await, unread) });
    }
    let (mut peak, mut unchanged) = (0, 0);
    poll::until_within(
        poll::TIME_MAX,
        async || {
            let now = Footprint::of(cluster.pid(1)).unwrap().peak_bytes;
            unchanged = if now == peak { unchanged + 1 } else { 0 };
            peak = now;
            (unchanged == 20).then_some(())
        },
        || "its memory grows without end".to_owned(),
    )
    .await;
    let used = peak - before;
    println!("{} KiB for each connection", used / CONNECTIONS / 1024);
    assert!(used <= MEMORY_MAX, "{CONNECTIONS} connections use {} MiB", used / MIB);
    client.put(put("a", 1)).await.unwrap();
    while let Some(ended) = senders.try_join_next() {
        assert!(ended.unwrap().0.is_err(), "the node has received all requests of a connection");
    }
    // A node that is short of CPU time drops datagrams of this flood, so that a connection may time out.
    let open = senders.len() as u64;
    assert!(open >= CONNECTIONS * 3 / 4, "only {open} connections are still open");
}
