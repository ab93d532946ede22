//! Many large values at once.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use raft_core::NodeId;
use raft_server_client::Retry;
use raft_server_fixtures::etcd_requests;
use raft_server_fixtures::raw_client::put_request;
use raft_server_protocol::commands::Put;
use raft_testkit::node_swarm::Conditions;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster::{Cluster, put, with_cluster};
use super::identities::caller;
use super::slow_clients::connect;
use super::virtual_time::pass;
use super::waiting::while_slow;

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
        [1, 2].map(|number| cluster.client_with(number, &[node], Retry::WhenSafe));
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
    let failed = Vec::from_iter(writes.join_all().await.into_iter().filter_map(Result::err));
    assert!(failed.is_empty(), "{failed:?}");
    small.get() - before.get() - 1
}

#[test]
fn small_write_passes_large_ones_that_wait() {
    with_cluster(0, async |cluster, _| {
        let leader = cluster.leader();
        assert_eq!(large_writes_before_a_small_one(cluster, leader, 6, 1 << 20).await, 1);
    });
}

/// A follower puts the commands that it forwards into sessions of its own, and has 64 of them.
#[test]
fn small_write_at_a_follower_does_not_wait_for_the_sessions_of_large_ones() {
    with_cluster(0, async |cluster, _| {
        // On the usual network each long delay stalls a link, and the 6 MB would take about as long as their clients wait.
        cluster.network.set_conditions(Conditions { delay_millis: 1, ..Conditions::GOOD });
        let earlier =
            large_writes_before_a_small_one(cluster, cluster.follower(), 100, 64 << 10).await;
        assert!(earlier <= 24, "{earlier} large writes before the small one");
    });
}

/// The burst takes far longer than a single call may.
#[test]
fn burst_of_large_writes_waits_while_the_node_applies_others() {
    for is_at_leader in [true, false] {
        with_cluster(0, async |cluster, _| {
            let (term, leader) = cluster.nodes.leader().unwrap();
            let node = if is_at_leader { leader } else { cluster.follower() };
            let (services, caller) = (cluster.at(node).await, caller());
            let put = |bytes| etcd_requests::put("a", vec![7_u8; bytes]);
            services.put(&caller, put(0)).await.unwrap();
            let puts = try_join_all((0..12).map(|_| services.put(&caller, put(1_000_000))));
            while_slow(cluster, node, puts).await.unwrap();
            assert_eq!(cluster.nodes.leader(), Some((term, leader)));
        });
    }
}

/// The client library would hide a refusal.
#[test]
fn burst_at_the_native_port_gets_no_refusal() {
    with_cluster(0, async |cluster, client| {
        client.put(put("small", "1")).await.unwrap();
        let mut client = connect(cluster).await;
        let burst = async {
            for id in 1..=12 {
                client.send_bytes(&put_request(id, 1_000_000)).await;
            }
            for _ in 1..=12 {
                client.expect_output().await;
            }
        };
        while_slow(cluster, NodeId(1), burst).await;
    });
}

#[test]
fn burst_fails_in_time_without_a_quorum() {
    with_cluster(0, async |cluster, _| {
        let (member, caller) = (cluster.follower(), caller());
        let services = cluster.at(member).await;
        let others = cluster.nodes.ids().into_iter().filter(|it| *it != member);
        others.for_each(|node| assert!(cluster.nodes.crash(node)));
        let put = etcd_requests::put("a", vec![7_u8; 1 << 20]);
        let puts = join_all((0..200).map(|_| services.put(&caller, put.clone())));
        let ended = timeout(Duration::from_secs(30), puts).await.expect("they end together");
        assert!(ended.iter().all(Result::is_err));
    });
}
