//! Many large values at once.

use std::time::Duration;

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_server_client::Retry;
use raft_server_protocol::commands::Put;
use tokio::task::JoinSet;

use super::coordination::{Cluster, put, with_cluster};
use super::virtual_time::pass;

/// Sends large writes to a node and then a small one. Returns how many of them were applied before it.
///
/// While the nodes pause their ports continue, so the log gets the commands in the order in which they were admitted.
async fn large_writes_before_a_small_one(
    cluster: &Cluster,
    node: NodeId,
    count: u64,
    bytes: usize,
) -> u64 {
    let [of_large, of_small] =
        [1, 2].map(|number| cluster.client_with(number, node, Retry::WhenSafe));
    of_large.get("a".into()).await.unwrap();
    let before = of_small.put(put("small", "1")).await.unwrap().revision;
    let mut writes = JoinSet::new();
    for _ in 0..count {
        let (client, value) = (of_large.clone(), vec![7; bytes].into());
        writes.spawn(async move { client.put(Put { value, ..put("large", "") }).await });
    }
    let pause = |node| cluster.nodes.pause(node, Duration::from_millis(1_400));
    let small = async {
        pass(Duration::from_millis(1_300)).await;
        of_small.put(put("small", "2")).await.unwrap().revision
    };
    let (_, small) = tokio::join!(join_all(cluster.nodes.ids().into_iter().map(pause)), small);
    assert!(writes.join_all().await.iter().all(Result::is_ok));
    small.get() - before.get() - 1
}

#[test]
fn small_write_passes_large_ones_that_wait() {
    with_cluster(0, async |cluster, _| {
        let leader = cluster.nodes.leader().unwrap().1;
        assert_eq!(large_writes_before_a_small_one(cluster, leader, 6, 1 << 20).await, 1);
    });
}

/// A follower puts the commands that it forwards into sessions of its own, and has 64 of them.
#[test]
fn small_write_at_a_follower_does_not_wait_for_the_sessions_of_large_ones() {
    with_cluster(0, async |cluster, _| {
        let earlier =
            large_writes_before_a_small_one(cluster, cluster.follower(), 100, 64 << 10).await;
        assert!(earlier <= 24, "{earlier} large writes before the small one");
    });
}
