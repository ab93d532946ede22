//! Many large values at once.

use std::time::Duration;

use futures_util::future::join_all;
use raft_server::kv::client::Retry;
use raft_server::kv::state_machine::Put;
use tokio::task::JoinSet;

use super::coordination::{put, with_cluster};
use super::virtual_time::pass;

const LARGE: u64 = 6;

/// While the nodes pause their ports continue, so the log gets the commands in the order in which they were admitted.
#[test]
fn small_write_passes_large_ones_that_wait() {
    with_cluster(0, async |cluster, _| {
        let leader = cluster.nodes.leader().unwrap().1;
        let clients = [1, 2].map(|number| cluster.client_with(number, leader, Retry::WhenSafe));
        let [of_large, of_small] = clients;
        of_large.get("a".into()).await.unwrap();
        let before = of_small.put(put("small", "1")).await.unwrap().revision;
        let mut writes = JoinSet::new();
        for _ in 0..LARGE {
            let (client, value) = (of_large.clone(), vec![7; 1 << 20].into());
            writes.spawn(async move { client.put(Put { value, ..put("large", "") }).await });
        }
        let pause = |node| cluster.nodes.pause(node, Duration::from_millis(1_400));
        let small = async {
            pass(Duration::from_millis(1_300)).await;
            of_small.put(put("small", "2")).await.unwrap().revision
        };
        let (_, small) = tokio::join!(join_all(cluster.nodes.ids().into_iter().map(pause)), small);
        assert_eq!(small.get() - before.get() - 1, 1, "the large writes before the small one");
        assert!(writes.join_all().await.iter().all(Result::is_ok));
    });
}

/// A follower puts the commands that it forwards into sessions of its own, and has 64 of them.
#[test]
fn small_write_at_a_follower_does_not_wait_for_the_sessions_of_large_ones() {
    const WRITES: u64 = 100;
    with_cluster(0, async |cluster, _| {
        let leader = cluster.nodes.leader().unwrap().1;
        let follower = cluster.nodes.ids().into_iter().find(|node| *node != leader).unwrap();
        let clients = [1, 2].map(|number| cluster.client_with(number, follower, Retry::WhenSafe));
        let [of_large, of_small] = clients;
        of_large.get("a".into()).await.unwrap();
        let before = of_small.put(put("small", "1")).await.unwrap().revision;
        let mut writes = JoinSet::new();
        for _ in 0..WRITES {
            let (client, value) = (of_large.clone(), vec![7; 64 << 10].into());
            writes.spawn(async move { client.put(Put { value, ..put("large", "") }).await });
        }
        let pause = |node| cluster.nodes.pause(node, Duration::from_millis(1_400));
        let small = async {
            pass(Duration::from_millis(1_300)).await;
            of_small.put(put("small", "2")).await.unwrap().revision
        };
        let (_, small) = tokio::join!(join_all(cluster.nodes.ids().into_iter().map(pause)), small);
        let earlier = small.get() - before.get() - 1;
        assert!(earlier <= 24, "{earlier} large writes before the small one");
        assert!(writes.join_all().await.iter().all(Result::is_ok));
    });
}
