//! A put with a lease whose response is lost.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_protocol::commands::Put;

use super::cluster::{put, with_cluster};
use super::nodes::{client_ip, node_ip};
use super::virtual_time::pass;

const TTL: Duration = Duration::from_secs(600);

#[test]
fn put_with_a_lease_is_repeated_and_applied_once() {
    with_cluster(0, async |cluster, client| {
        let lease = client.grant(TTL).await.unwrap().id;
        client.put_with_lease(put("a", "0"), lease).await.unwrap();
        for round in 1..=8 {
            pass(Duration::from_secs(3)).await;
            // The client learns the leader from a write.
            client.put(put("b", "")).await.unwrap();
            let (_, leader) = cluster.nodes.leader().unwrap();
            cluster.network.cut(node_ip(leader), client_ip(9));
            let crash = async {
                pass(Duration::from_millis(round)).await;
                round % 2 == 0 && cluster.nodes.crash(leader)
            };
            let put = Put { prev_kv: true, ..put("a", &round.to_string()) };
            let (written, _) = tokio::join!(client.put_with_lease(put, lease), crash);
            assert_eq!(written.unwrap().value.unwrap().version, round);
            cluster.network.heal(node_ip(leader), client_ip(9));
            cluster.nodes.start(leader).await;
        }
        assert_eq!(client.get("a".into()).await.unwrap().value.unwrap().version, 9);
        client.revoke(lease).await.unwrap();
        assert_eq!(client.get("a".into()).await.unwrap().value, None);
    });
}

/// It may run release 0.1.1, which would stop at a command of version 4.
#[test]
fn put_with_a_lease_has_no_session_while_a_member_has_not_confirmed_its_version() {
    with_cluster(0, async |cluster, client| {
        let lease = client.grant(TTL).await.unwrap().id;
        let last_version = || cluster.nodes.log().commands().pop().unwrap().1[0];
        assert!(cluster.nodes.ids().into_iter().all(|node| cluster.nodes.crash(node)));
        pass(Duration::from_millis(100)).await;
        for node in [1, 2] {
            cluster.nodes.start(NodeId(node)).await;
        }
        client.put(put("b", "")).await.unwrap();
        client.put_with_lease(put("a", "1"), lease).await.unwrap();
        assert_eq!(last_version(), 3);

        cluster.nodes.start(NodeId(3)).await;
        pass(Duration::from_secs(15)).await;
        client.put_with_lease(put("a", "2"), lease).await.unwrap();
        assert_eq!(last_version(), 4);
    });
}
