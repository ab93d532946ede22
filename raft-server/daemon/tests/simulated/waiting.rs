//! Calls of etcd's API beside a member that is cut off or lags, and beside long commands.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use raft_core::NodeId;
use raft_server_fixtures::etcd_requests::{put, range, txn};
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    LeaseGrantRequest, LeaseRequest, LockRequest, RangeRequest, TxnRequest, UnlockRequest,
};
use tokio::time::timeout;

use super::cluster::{Cluster, with_cluster};
use super::identities::caller;
use super::virtual_time::pass;

const SECOND: Duration = Duration::from_secs(1);
/// So many times 128 keys are more than a short range.
const LONG: u32 = 170;

#[test]
fn key_of_an_abandoned_lock_is_withdrawn_after_a_long_partition() {
    with_cluster(0, async |cluster, _| {
        let (follower, caller) = (cluster.follower(), &caller());
        let (leader, member) = (cluster.at_leader().await, cluster.at(follower).await);
        for id in 1..=3 {
            leader.lease_grant(caller, LeaseGrantRequest { ttl: 600, id }).await.unwrap();
        }
        let request = |lease| LockRequest { name: "lock".into(), lease };
        let key = leader.lock(caller, request(1)).await.unwrap().key;
        let mut waiter = Box::pin(member.lock(caller, request(2)));
        timeout(SECOND, &mut waiter).await.unwrap_err();
        cluster.nodes.isolate(follower);
        drop(waiter);
        pass(60 * SECOND).await;
        cluster.nodes.reconnect(follower);
        leader.unlock(caller, UnlockRequest { key }).await.unwrap();
        timeout(30 * SECOND, leader.lock(caller, request(3))).await.unwrap().unwrap();
    });
}

#[test]
fn lease_is_renewed_at_a_member_that_has_not_applied_its_grant() {
    with_cluster(0, async |cluster, _| {
        let (leader, member) = (cluster.at_leader().await, cluster.at(cluster.follower()).await);
        member.range(&caller(), range("a", "")).await.unwrap();
        cluster.nodes.slow_down_apply(cluster.follower(), 10 * SECOND);
        leader.lease_grant(&caller(), LeaseGrantRequest { ttl: 5, id: 1 }).await.unwrap();
        let requests = stream::iter([1, 2].map(|id| Ok(LeaseRequest { id })));
        let times = member.lease_keep_alive(caller(), requests).map(|it| it.unwrap().ttl);
        assert_eq!(timeout(SECOND, pin!(times).collect::<Vec<_>>()).await.unwrap(), [5, 0]);
    });
}

#[test]
fn short_write_passes_commands_that_read_many_keys() {
    with_cluster(0, async |cluster, _| {
        let (leader, caller) = (cluster.at_leader().await, &caller());
        put_many(&leader, LONG).await;
        let long = long_command();
        let before = leader.put(caller, put("b", "")).await.unwrap().header.unwrap().revision;
        cluster.nodes.slow_down_apply(cluster.leader(), SECOND);
        let short = async {
            pass(SECOND / 2).await;
            leader.put(caller, put("b", "")).await.unwrap().header.unwrap().revision
        };
        let longs = try_join_all((0..4).map(|_| leader.txn(caller, long.clone())));
        let (longs, revision) = tokio::join!(longs, short);
        assert_eq!((longs.unwrap().len(), revision), (4, before + 2));
    });
}

#[test]
fn burst_of_commands_that_read_many_keys_waits() {
    with_cluster(0, async |cluster, _| {
        let (leader, caller) = (cluster.at_leader().await, &caller());
        put_many(&leader, LONG).await;
        let longs = try_join_all((0..12).map(|_| leader.txn(caller, long_command())));
        while_slow(cluster, cluster.leader(), longs).await.unwrap();
    });
}

#[test]
fn long_commands_whose_clients_leave_do_not_pile_up_in_the_log() {
    with_cluster(0, async |cluster, _| {
        let (leader, caller) = (cluster.at_leader().await, &caller());
        put_many(&leader, LONG).await;
        let before = leader.put(caller, put("b", "")).await.unwrap().header.unwrap().revision;
        cluster.nodes.slow_down_apply(cluster.leader(), 3 * SECOND);
        for _ in 0..4 {
            timeout(SECOND / 2, leader.txn(caller, long_command())).await.unwrap_err();
        }
        let after = leader.put(caller, put("b", "")).await.unwrap().header.unwrap().revision;
        assert!(after <= before + 2, "{} long commands were applied", after - before - 1);
    });
}

/// Runs calls while the state machine of a node works only once a second.
pub(super) async fn while_slow<T>(
    cluster: &Cluster,
    node: NodeId,
    calls: impl Future<Output = T>,
) -> T {
    let mut calls = pin!(calls);
    loop {
        cluster.nodes.slow_down_apply(node, SECOND);
        if let Ok(ended) = timeout(SECOND + SECOND / 500, &mut calls).await {
            return ended;
        }
    }
}

/// Puts 128 keys that begin with `k`, so many times.
pub(super) async fn put_many(services: &Services, times: u32) {
    for first in 0..times {
        let puts = (0..128).map(|it| Request::RequestPut(put(&format!("k{first}/{it}"), "")));
        services.txn(&caller(), txn(puts)).await.unwrap();
    }
}

/// It counts the keys of [`put_many`].
fn long_command() -> TxnRequest {
    let page = RangeRequest { limit: 1, ..range("k", "l") };
    txn([Request::RequestPut(put("a", "")), Request::RequestRange(page)])
}
