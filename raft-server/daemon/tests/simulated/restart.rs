//! A node whose process starts again.

use std::sync::Arc;
use std::time::Duration;

use raft_server_client::Retry;
use raft_server_protocol::commands::Put;
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};

use super::nodes::{Certificates, Nodes, node_ip};
use super::run::client;
use super::virtual_time::{in_virtual_time, pass};

fn put() -> Put {
    Put { key: "a".into(), value: "1".into(), prev_kv: false }
}

/// A node repeats a write whose outcome is unknown once it knows a leader. When the node has stopped, it never
/// does: a request that waits all the same keeps the database open, and the next process cannot use it.
#[test]
fn write_that_waits_for_a_leader_ends_with_its_node() {
    let (certificates, stores) = (Certificates::new(), tempfile::tempdir().unwrap());
    in_virtual_time(0, async {
        let shared = Arc::new(Shared::new(0));
        let network = LossyUdp::new(Arc::clone(&shared), Conditions::GOOD);
        let nodes = Nodes::new(&shared, &network, &certificates, &stores, true);
        let ids = nodes.ids();
        for &node in &ids {
            nodes.start(node).await;
        }
        let of_all = client(&network, &certificates, &ids, 1, Retry::WhenSafe);
        of_all.put(put()).await.unwrap();

        for (&from, &to) in ids.iter().flat_map(|from| ids.iter().map(move |to| (from, to))) {
            network.cut(node_ip(from), node_ip(to));
        }
        for (number, node) in (2..).zip(&ids) {
            let of_one = client(&network, &certificates, &[*node], number, Retry::WhenSafe);
            tokio::spawn(async move { of_one.put(put()).await });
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
        assert_eq!(shared.violation(), None);
    });
}

#[test]
fn node_that_was_away_gets_a_snapshot_and_the_entries_after_it() {
    let (certificates, stores) = (Certificates::new(), tempfile::tempdir().unwrap());
    in_virtual_time(0, async {
        let shared = Arc::new(Shared::new(0));
        let network = LossyUdp::new(Arc::clone(&shared), Conditions::GOOD);
        let mut nodes = Nodes::new(&shared, &network, &certificates, &stores, true);
        nodes.keep_small_logs();
        let ids = nodes.ids();
        for &node in &ids {
            nodes.start(node).await;
        }
        let client = client(&network, &certificates, &ids[..2], 1, Retry::WhenSafe);
        client.put(put()).await.unwrap();
        assert!(nodes.crash(ids[2]));
        let large = Put { value: vec![b'v'; 1 << 10].into(), ..put() };
        for _ in 0..20 {
            client.put(large.clone()).await.unwrap();
        }
        for &node in &ids[..2] {
            nodes.compact(node).await;
        }
        client.put(put()).await.unwrap();
        nodes.start(ids[2]).await;
        nodes.agree().await;
        assert_eq!(shared.statistics().snapshots, 1);
        assert_eq!(shared.violation(), None);
    });
}
