//! What the gate refuses before it reaches the log, and rights that change while a call waits.

use std::pin::pin;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use raft_core::NodeId;
use raft_server_fixtures::etcd_requests::{put, range, txn};
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    AlarmRequest, AlarmType, Empty, LeaseGrantRequest, LeaseRequest, MemberAddRequest, Permission,
    PutRequest, RangeRequest, UserRevokeRoleRequest, permission,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_server_store::etcd_types::{Code, Error};

use super::cluster::{self, with_cluster, with_nodes};
use super::identities::{TESTER, enabling_rights, grant_role, user};
use super::nodes::{Nodes, client_ip, node_ip, peer_address};
use super::virtual_time::pass;
use super::waiting::put_many;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn write_against_an_alarm_takes_no_place_in_the_log() {
    with_cluster(0, async |cluster, _| {
        let leader = cluster.at_leader().await;
        alarm(&leader, AlarmAction::Activate).await;
        let before = last_index(&leader).await;
        assert_eq!(leader.put(&user("root"), put("a", "")).await.unwrap_err(), Error::NO_SPACE);
        assert_eq!(last_index(&leader).await, before);
    });
}

#[test]
fn alarm_that_is_disarmed_stops_no_write_at_a_member_that_lags() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        let (member, client) = (cluster.at(follower).await, cluster.client(1, follower));
        client.put(cluster::put("a", "")).await.unwrap();
        alarm(&member, AlarmAction::Activate).await;
        pass(SECOND).await;
        cluster.nodes.slow_down_apply(follower, SECOND / 2);
        alarm(&leader, AlarmAction::Deactivate).await;
        let root = user("root");
        let puts = tokio::join!(member.put(&root, put("a", "")), client.put(cluster::put("a", "")));
        assert!(matches!(puts, (Ok(_), Ok(_))), "{puts:?}");
    });
}

#[test]
fn transaction_that_is_too_much_work_takes_no_place_in_the_log() {
    with_cluster(0, async |cluster, _| {
        let leader = cluster.at_leader().await;
        put_many(&leader, 80).await;
        let count = Request::RequestRange(RangeRequest { count_only: true, ..range("k", "l") });
        let ops = std::iter::repeat_n(count, 127).chain([Request::RequestPut(put("a", ""))]);
        let before = last_index(&leader).await;
        let refused = leader.txn(&user("root"), txn(ops)).await.unwrap_err();
        assert_eq!((refused.code(), last_index(&leader).await), (Code::ResourceExhausted, before));
    });
}

#[test]
fn read_that_has_waited_until_after_a_revocation_is_refused_at_both_ports() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        let (client, tester) = (cluster.client(1, follower), user(TESTER));
        cluster.network.cut(client_ip(1), node_ip(cluster.leader()));
        enable_rights(&leader).await;
        client.get("own".into()).await.unwrap();
        let request = RangeRequest { serializable: true, ..range("own", "owo") };
        let mut waits_for_a_thread = pin!(leader.range(&tester, request));
        assert!(waits_for_a_thread.as_mut().now_or_never().is_none());

        cluster.nodes.slow_down_apply(follower, SECOND / 2);
        let revoke = UserRevokeRoleRequest { name: TESTER.into(), role: TESTER.into() };
        leader.change_auth(&user("root"), Change::RevokeRole(revoke)).await.unwrap();
        assert_eq!(waits_for_a_thread.await.unwrap_err(), Error::PERMISSION_DENIED);
        let waited_for_its_barrier = client.get("own".into()).await.unwrap_err().to_string();
        assert!(
            waited_for_its_barrier.contains("lacks the right `read`"),
            "{waited_for_its_barrier}"
        );
    });
}

#[test]
fn lease_with_the_keys_of_others_is_not_renewed_at_a_member_that_lacks_them() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        enable_rights(&leader).await;
        let member = cluster.at(follower).await;
        member.range(&user(TESTER), range("own", "")).await.unwrap();
        cluster.nodes.slow_down_apply(follower, SECOND / 20);
        leader.lease_grant(&user("root"), LeaseGrantRequest { ttl: 60, id: 1 }).await.unwrap();
        leader.put(&user("root"), PutRequest { lease: 1, ..put("foreign", "") }).await.unwrap();
        let requests = stream::iter([Ok(LeaseRequest { id: 1 })]);
        let renewed = pin!(member.lease_keep_alive(user(TESTER), requests)).next().await;
        assert_eq!(renewed, Some(Err(Error::PERMISSION_DENIED)));
    });
}

#[test]
fn lease_of_a_user_is_renewed_in_time_at_a_member_that_lags() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        enable_rights(&leader).await;
        let member = cluster.at(follower).await;
        member.range(&user(TESTER), range("own", "")).await.unwrap();
        cluster.nodes.slow_down_apply(follower, 10 * SECOND);
        leader.lease_grant(&user(TESTER), LeaseGrantRequest { ttl: 3, id: 1 }).await.unwrap();
        let requests = stream::iter([Ok(LeaseRequest { id: 1 })]);
        let renewed = pin!(member.lease_keep_alive(user(TESTER), requests)).next().await;
        assert_eq!(renewed.unwrap().unwrap().ttl, 3);
    });
}

#[test]
fn member_that_is_cut_off_does_not_report_an_alarm_that_may_be_disarmed() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        let member = cluster.at(follower).await;
        alarm(&member, AlarmAction::Activate).await;
        cluster.nodes.isolate(follower);
        alarm(&leader, AlarmAction::Deactivate).await;
        let refused = member.put(&user("root"), put("a", "")).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    });
}

#[test]
fn new_right_holds_at_the_native_port_of_a_member_that_lags() {
    with_cluster(0, async |cluster, _| {
        let (leader, follower) = (cluster.at_leader().await, cluster.follower());
        let client = cluster.client(1, follower);
        cluster.network.cut(client_ip(1), node_ip(cluster.leader()));
        enable_rights(&leader).await;
        client.put(cluster::put("own", "")).await.unwrap();
        cluster.nodes.slow_down_apply(follower, SECOND / 2);
        leader.change_auth(&user("root"), grant_role(TESTER, "root")).await.unwrap();
        client.put(cluster::put("foreign", "")).await.unwrap();
    });
}

/// The member has applied the secret, and not yet the entry that enables authentication.
#[test]
fn new_member_serves_no_earlier_state_while_it_catches_up() {
    let new = NodeId(3);
    let configure = |nodes: &mut Nodes| nodes.join_slowly(new);
    with_nodes(0, configure, async |cluster| {
        let (nodes, root) = (&cluster.nodes, user("root"));
        pass(5 * SECOND).await;
        let leader = cluster.at_leader().await;
        let secret = leader.put(&root, put("secret", "")).await.unwrap().header.unwrap().revision;
        for _ in 0..100 {
            leader.put(&root, put("filler", "")).await.unwrap();
        }
        enable_rights(&leader).await;
        let peer_ur_ls = vec![format!("https://{}", peer_address(new))];
        leader.member_add(&root, MemberAddRequest { peer_ur_ls, is_learner: true }).await.unwrap();

        nodes.start(new).await;
        while nodes.reader(new).unwrap().revision().field() < secret {
            pass(SECOND / 1000).await;
        }
        nodes.isolate(new);
        for start in ["first", "second"] {
            pass(10 * SECOND).await;
            assert!(!nodes.reader(new).unwrap().tables(|it| it.users.is_enabled));
            let request = RangeRequest { serializable: true, ..range("secret", "") };
            let read =
                async |it: Services| it.range(&user(TESTER), request).await.map(|it| it.0.kvs);
            let read = nodes.call(new, read).await.unwrap();
            assert_eq!(read.map_err(|it| it.code()), Err(Code::Unavailable), "{start} start");
            assert!(nodes.crash(new));
            pass(SECOND / 10).await;
            nodes.start(new).await;
        }
    });
}

/// The tester may read and write the keys that begin with `own`.
async fn enable_rights(services: &Services) {
    let perm_type = permission::Type::Readwrite.into();
    let own = Permission { perm_type, key: "own".into(), range_end: "owo".into() };
    for change in enabling_rights([own]) {
        services.change_auth(&user("root"), change).await.unwrap();
    }
}

async fn alarm(services: &Services, action: AlarmAction) {
    let (action, alarm) = (action.into(), AlarmType::Nospace.into());
    let request = AlarmRequest { action, alarm, member_id: NodeId(1).get() };
    services.alarm(&user("root"), request).await.unwrap();
}

async fn last_index(services: &Services) -> u64 {
    pass(SECOND).await;
    services.status(&user("root"), Empty {}).await.unwrap().raft_index
}
