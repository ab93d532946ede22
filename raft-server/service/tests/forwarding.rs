//! Every node serves every client: followers forward writes to the leader.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_client::{Client, Retry};
use raft_server_fixtures::setup::within;
use raft_server_node::NodeHandle;
use raft_server_protocol::commands::{Command, Op, Revision, SessionLimit, SessionLimitChange};
use raft_server_protocol::wire::{MemberChange, Request, RequestBody};

use super::cluster::{Cluster, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_that_reaches_only_a_follower_writes_and_reads() {
    let cluster = Cluster::led().await;
    cluster.is_reachable_at(3);
    for retry in [Retry::ExactlyOnce, Retry::WhenSafe] {
        let client = cluster.client_with(3, retry);
        let first = within(client.put(put("a", "1"))).await.unwrap();
        let second = within(client.put(put("a", "2"))).await.unwrap();
        assert_eq!(second.revision, Revision(first.revision.0 + 1));
        assert_eq!(second.value.unwrap().value, "1", "the output is that of its own command");
        let read = within(client.get("a".into())).await.unwrap().value.unwrap();
        assert_eq!(read.value, "2");
    }
}

/// The client cannot repeat a write whose outcome is unknown: the node does, in a session of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_without_a_session_are_applied_once_when_leaders_change() {
    let cluster = Cluster::led_with_elections().await;
    cluster.is_reachable_at(3);
    let client = cluster.client_with(3, Retry::WhenSafe);
    // A leader does not repeat its own writes.
    let follows = MemberChange::SetPriority { node: NodeId(3), priority: 0 };
    within(cluster.client(1).change_membership(follows, None)).await.unwrap();
    cluster.expect_writes_once_while_leaders_change(&client).await;
}

/// The leader has the write and cannot replicate it: the next leader gets it from the follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_repeats_a_write_whose_leader_is_lost() {
    // Node 1 must still lead when it is cut off, also on a busy machine.
    let cluster = Cluster::led_with_timeout(Duration::from_millis(1200), |_| {}).await;
    cluster.is_reachable_at(3);
    let client = cluster.client_with(3, Retry::WhenSafe);
    within(client.put(put("a", "1"))).await.unwrap();
    let leader = &cluster.members[0].node;
    let before = last_index(leader).await;
    for follower in [2, 3] {
        cluster.hub.cut_one_way(NodeId(1), NodeId(follower));
    }
    let write = tokio::spawn(async move { client.put(put("a", "2")).await });
    within(async { while last_index(leader).await == before {} }).await;
    let written = within(write).await.unwrap().unwrap();
    assert_eq!(written.value.unwrap().value, "1");
}

/// The client gets no redirection, which it might be unable to follow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_passes_a_write_that_its_leader_never_received_to_the_next_one() {
    let cluster = Cluster::led().await;
    within(cluster.client_with(3, Retry::WhenSafe).put(put("a", "1"))).await.unwrap();
    let follower = &cluster.members[2];
    let mut client = cluster.raw_client(NodeId(3)).await;
    cluster.hub.cut_one_way(NodeId(3), NodeId(1));
    let body = RequestBody::Command(Command::without_session(Op::Put(put("a", "2"))));
    client.send(&Request { id: 1, body }).await;
    within(async { while follower.node.status().await.queues.pending_proposals == 0 {} }).await;
    within(cluster.members[0].node.transfer_leadership(Some(NodeId(2)))).await.unwrap();
    assert_eq!(client.expect_output().await.revision, Revision(2));
}

/// A write without a session is one entry at the leader. A follower opens a session for its first one, and keeps
/// it for the next ones until it is evicted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_keeps_its_session_for_the_next_write() {
    let cluster = Cluster::led().await;
    cluster.is_reachable_at(3);
    let clients = [1, 3].map(|node| cluster.client_with(node, Retry::WhenSafe));
    let leader = &cluster.members[0].node;
    let entries = async |client: &Client| {
        let before = last_index(leader).await;
        within(client.put(put("a", "1"))).await.unwrap();
        last_index(leader).await - before
    };
    let [at_leader, at_follower] = &clients;
    assert_eq!([entries(at_leader).await, entries(at_leader).await], [1, 1]);
    assert_eq!([entries(at_follower).await, entries(at_follower).await], [2, 1]);

    let one = SessionLimitChange { limit: SessionLimit::Sessions, value: Some(1) };
    let limits = within(at_leader.change_session_limits(vec![one])).await.unwrap();
    assert_eq!(limits.sessions_max, Some(1));
    let with_a_session = cluster.client_with(1, Retry::ExactlyOnce);
    within(with_a_session.put(put("a", "1"))).await.unwrap();
    // It is refused in the evicted session, and applied in a new one.
    assert_eq!([entries(at_follower).await, entries(at_follower).await], [3, 1]);
}

async fn last_index(node: &NodeHandle) -> u64 {
    node.status().await.raft.last_log.index.get()
}
