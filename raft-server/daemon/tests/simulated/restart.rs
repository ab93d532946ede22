//! A node whose process starts again.

use std::time::Duration;

use raft_server_client::Retry;
use raft_server_protocol::commands::Put;

use super::cluster::{defaults, put, with_nodes};
use super::nodes::Nodes;
use super::virtual_time::pass;

/// A node repeats a write whose outcome is unknown once it knows a leader. When the node has stopped, it never
/// does: a request that waits all the same keeps the database open, and the next process cannot use it.
#[test]
fn write_that_waits_for_a_leader_ends_with_its_node() {
    with_nodes(0, defaults, async |cluster| {
        let (nodes, ids) = (&cluster.nodes, cluster.nodes.ids());
        let of_all = cluster.client_with(1, &ids, Retry::WhenSafe);
        of_all.put(put("a", "1")).await.unwrap();

        ids.iter().for_each(|&node| nodes.isolate(node));
        for (number, node) in (2..).zip(&ids) {
            let of_one = cluster.client_with(number, &[*node], Retry::WhenSafe);
            tokio::spawn(async move { of_one.put(put("a", "1")).await });
        }
        // The followers lose the leader, and it steps down.
        pass(Duration::from_secs(3)).await;
        for &node in &ids {
            assert!(nodes.crash(node));
        }
        pass(Duration::from_millis(100)).await;
        for node in ids {
            nodes.start(node).await;
        }
    });
}

#[test]
fn node_that_was_away_gets_a_snapshot_and_the_entries_after_it() {
    with_nodes(0, Nodes::keep_small_logs, async |cluster| {
        let (nodes, ids) = (&cluster.nodes, cluster.nodes.ids());
        let client = cluster.client_with(1, &ids[..2], Retry::WhenSafe);
        client.put(put("a", "1")).await.unwrap();
        assert!(nodes.crash(ids[2]));
        let large = Put { value: vec![b'v'; 1 << 10].into(), ..put("a", "1") };
        for _ in 0..20 {
            client.put(large.clone()).await.unwrap();
        }
        for &node in &ids[..2] {
            nodes.compact(node).await;
        }
        client.put(put("a", "1")).await.unwrap();
        nodes.start(ids[2]).await;
        nodes.agree().await;
        assert_eq!(cluster.shared.statistics().snapshots, 1);
    });
}
