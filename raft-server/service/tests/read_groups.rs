//! Linearizable reads that arrive together, and so wait for one barrier.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_server_fixtures::raw_client::{RawClient, frame};
use raft_server_fixtures::setup::{WAIT_MAX, within};
use raft_server_protocol::commands::{KeyRange, QueryResultBody, RangeRequest};
use raft_server_protocol::wire::{
    Consistency, Refusal, Request, RequestBody, Response, ResponseBody,
};
use raft_server_service::service::Caller;
use raft_server_service::timing::{RequestReporter, Stage};
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::{UserAddOptions, UserAddRequest, UserGrantRoleRequest};
use raft_server_store::etcd_types::store::auth_change::Change;

use super::cluster::{Cluster, put};

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(3);
const PING: u64 = 99;

fn key(key: &str) -> KeyRange {
    KeyRange::Key(key.to_owned().into())
}

/// Sends reads with the ids from `first` on, and a ping, all in one write.
async fn send(client: &mut RawClient, first: u64, ranges: impl IntoIterator<Item = KeyRange>) {
    let read = |(id, range)| {
        let (request, consistency) = (RangeRequest::new(range), Consistency::Linearizable);
        Request { id, body: RequestBody::Range { request, consistency } }
    };
    let ping = Request { id: PING, body: RequestBody::Ping };
    let requests = (first..).zip(ranges).map(read).chain([ping]);
    client.send_bytes(&requests.flat_map(|request| frame(&request)).collect::<Vec<_>>()).await;
}

/// As [`send`]. Returns when the node has the reads, none of which may have a response yet.
async fn send_waiting(client: &mut RawClient, first: u64, ranges: Vec<KeyRange>) {
    send(client, first, ranges).await;
    let response: Response = client.read().await;
    assert_eq!(response.id, PING, "{response:?}");
}

/// The next responses, in the order of their ids.
async fn responses(client: &mut RawClient, count: usize) -> Vec<ResponseBody> {
    let mut bodies = BTreeMap::new();
    for _ in 0..count {
        let Response { id, body, .. } = client.read().await;
        assert_eq!(bodies.insert(id, body), None, "a second response to {id}");
    }
    bodies.into_values().collect()
}

/// The values of a result, one after the other.
fn values(response: &ResponseBody) -> String {
    let ResponseBody::Range { result, .. } = response else { panic!("{response:?}") };
    let QueryResultBody::Range(range) = &result.body else { panic!("{result:?}") };
    range.kvs.iter().map(|kv| str::from_utf8(&kv.value).unwrap()).collect()
}

/// The reads arrive before the next heartbeat. A prefix is read by another thread, and needs no second barrier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_lags_serves_each_read_with_the_acknowledged_writes() {
    let cluster = Cluster::led().await;
    let (writer, mut reader) = (cluster.client(1), cluster.raw_client(FOLLOWER).await);
    within(writer.put(put("a", "0"))).await.unwrap();
    cluster.members[2].node.wait_for_leader(WAIT_MAX).await.unwrap();
    cluster.hub.cut_one_way(LEADER, FOLLOWER);
    within(writer.put(put("a", "1"))).await.unwrap();
    within(writer.put(put("b", "2"))).await.unwrap();
    cluster.hub.heal_all();
    send(&mut reader, 0, [key("b"), KeyRange::all(), key("none"), key("a")]).await;
    let read: Vec<_> = responses(&mut reader, 5).await[..4].iter().map(values).collect();
    assert_eq!(read, ["2", "12", "", "1"]);
    assert_eq!(cluster.members[2].node.status().await.counters.reads, 4);
}

/// A leader without a quorum passes no barrier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_wait_as_one_request_of_the_node_and_an_invalid_one_does_not_wait() {
    let cluster = Cluster::led().await;
    within(cluster.client(1).put(put("a", "1"))).await.unwrap();
    let (node, mut reader) = (&cluster.members[0].node, cluster.raw_client(LEADER).await);
    cluster.hub.isolate(LEADER);
    send_waiting(&mut reader, 0, vec![key("a"); 10]).await;
    send_waiting(&mut reader, 10, vec![key("a"); 10]).await;
    assert_eq!(node.status().await.queues.pending, 2, "later reads need a later barrier");

    send(&mut reader, 20, [key(&"a".repeat(9 << 10))]).await;
    let refused = &responses(&mut reader, 2).await[0];
    assert!(matches!(refused, ResponseBody::Refused(Refusal::Invalid { .. })), "{refused:?}");

    node.step_down().await;
    for response in responses(&mut reader, 20).await {
        assert!(matches!(response, ResponseBody::Refused(_)), "{response:?}");
    }
    let counters = node.status().await.counters;
    assert_eq!((counters.reads, counters.reads_failed), (20, 20));
}

/// The follower learns only with the barrier that the client needs a user now.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_are_those_after_the_barrier() {
    let cluster = Cluster::led().await;
    let services = cluster.members[0].api.services();
    let caller = Caller::new(
        Access::default().grants_without_certificate(),
        Ipv4Addr::LOCALHOST.into(),
        false,
    );
    let change = async |change| within(services.change_auth(&caller, change)).await.unwrap();
    let (name, options) = ("root".to_owned(), Some(UserAddOptions { no_password: true }));
    change(Change::AddUser(UserAddRequest { name: name.clone(), options, ..Default::default() }))
        .await;
    change(Change::GrantRole(UserGrantRoleRequest { user: name.clone(), role: name })).await;
    let mut reader = cluster.raw_client(FOLLOWER).await;
    cluster.hub.cut_one_way(LEADER, FOLLOWER);
    change(Change::SetEnabled(true)).await;
    cluster.hub.heal_all();
    send(&mut reader, 0, vec![key("a"); 2]).await;
    for response in &responses(&mut reader, 3).await[..2] {
        assert!(matches!(response, ResponseBody::Refused(Refusal::Invalid { .. })), "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_slow_read_is_reported_also_if_its_client_leaves() {
    let (reporter, mut reports) = RequestReporter::new(Some(Duration::ZERO), None);
    let reporter = Arc::new(reporter);
    let cluster =
        Cluster::led_with(move |api| api.services.reporter = Some(reporter.clone())).await;
    within(cluster.client(1).put(put("a", "1"))).await.unwrap();
    for leaves in [false, true] {
        let mut reader = cluster.raw_client(LEADER).await;
        cluster.hub.isolate(LEADER);
        send_waiting(&mut reader, 0, vec![key("b"), key("c")]).await;
        let (waiting, mut keys) = (std::time::SystemTime::now(), Vec::new());
        if leaves {
            reader.connection.close(0_u32.into(), b"");
        } else {
            cluster.hub.heal_all();
        }
        while keys.len() < 2 {
            let report = within(reports.recv()).await.unwrap();
            if report.method == "Range" {
                assert!(report.began < waiting, "{report:?}");
                assert_eq!(report.stages[1].stage, Stage::ReadIndex, "{report:?}");
                assert_eq!(report.failure.is_some(), leaves, "{report:?}");
                keys.extend(report.key);
            }
        }
        cluster.hub.heal_all();
        keys.sort();
        assert_eq!(keys, [b"b", b"c"]);
    }
}
