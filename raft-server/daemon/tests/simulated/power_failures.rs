//! Nodes lose what their stores had in memory, while rights change. Clients read and watch from the moment of the start.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use raft_core::{NodeId, Prng};
use raft_server_fixtures::tls::CLUSTER;
use raft_server_service::service::{Caller, Services};
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::{
    NameRequest, Permission, PutRequest, RangeRequest, RoleGrantPermissionRequest,
    RoleRevokePermissionRequest, UserAddOptions, UserAddRequest, UserGrantRoleRequest,
    WatchCreateRequest, WatchRequest, watch_request,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_server_store::etcd_types::{Code, Error};
use raft_transport_quic::tls::PeerIdentity;

use super::coordination::with_cluster;
use super::nodes::{Nodes, client_ip};
use super::virtual_time::pass;

/// In each round the reader loses the right to another key.
const ROUNDS: u64 = 3;

#[test]
fn rights_never_go_back_and_a_watch_from_now_gets_nothing_old() {
    for seed in 0..std::env::var("CLIENT_SEEDS").map_or(3, |seeds| seeds.parse().unwrap()) {
        with_cluster(seed, async |cluster, _| {
            let (nodes, prng) = (&cluster.nodes, &mut Prng::new(seed));
            enable_rights(nodes).await;
            let mut denied = BTreeSet::new();
            for round in 0..ROUNDS {
                let mut acknowledged = 0;
                for _ in 0..=prng.below(30) {
                    acknowledged = write(nodes).await;
                }
                let revoke = RoleRevokePermissionRequest {
                    role: "reader".into(),
                    key: secret(round).into(),
                    ..Default::default()
                };
                change(nodes, Change::RevokePermission(revoke)).await;
                pass(cluster.shared.millis(0..100)).await;
                for node in nodes.ids() {
                    if read(nodes, node, round).await == Err(Error::PERMISSION_DENIED) {
                        denied.insert((node, round));
                    }
                }
                let all = prng.one_in(2);
                let failing = if all { nodes.ids() } else { vec![NodeId(1 + prng.below(3))] };
                failing.iter().for_each(|node| nodes.fail_power(*node));
                // The first one may be without a quorum for longer than it waits for a leader.
                let restart = async |node: NodeId| {
                    pass(cluster.shared.millis(100..6_000)).await;
                    nodes.start(node).await;
                    let reads =
                        denied.iter().filter(|(at, _)| *at == node).map(async |(_, key)| {
                            let read = read(nodes, node, *key).await;
                            assert!(
                                read.is_err(),
                                "seed {seed}: node {node} serves key {key} again"
                            );
                        });
                    let (_, first) = tokio::join!(join_all(reads), first_event(nodes, node));
                    assert!(first > acknowledged, "seed {seed}: an event of revision {first}");
                };
                join_all(failing.into_iter().map(restart)).await;
            }
            assert!(denied.len() as u64 >= ROUNDS, "seed {seed}");
        });
    }
}

async fn enable_rights(nodes: &Nodes) {
    for name in ["root", "reader"].map(str::to_owned) {
        let options = Some(UserAddOptions { no_password: true });
        let user = UserAddRequest { name: name.clone(), options, ..Default::default() };
        change(nodes, Change::AddUser(user)).await;
        change(nodes, Change::AddRole(NameRequest { name: name.clone() })).await;
        change(nodes, Change::GrantRole(UserGrantRoleRequest { user: name.clone(), role: name }))
            .await;
    }
    for key in 0..ROUNDS {
        let perm = Some(Permission { key: secret(key).into(), ..Default::default() });
        let grant = RoleGrantPermissionRequest { name: "reader".into(), perm };
        change(nodes, Change::GrantPermission(grant)).await;
    }
    change(nodes, Change::SetEnabled(true)).await;
    read(nodes, NodeId(1), 0).await.unwrap();
}

async fn change(nodes: &Nodes, change: Change) {
    let change = async |it: Services| it.change_auth(&user("root"), change).await;
    nodes.call(NodeId(1), change).await.unwrap().unwrap();
}

/// Returns the revision of a put, once there is a quorum.
async fn write(nodes: &Nodes) -> i64 {
    let put = PutRequest { key: "written".into(), ..Default::default() };
    for node in nodes.ids().into_iter().cycle() {
        let written = nodes.call(node, async |it| it.put(&user("root"), put.clone()).await).await;
        if let Some(Ok(written)) = written {
            return written.header.unwrap().revision;
        }
        pass(std::time::Duration::from_millis(10)).await;
    }
    unreachable!("the nodes are tried again and again")
}

async fn read(nodes: &Nodes, node: NodeId, key: u64) -> Result<(), Error> {
    let range = RangeRequest { key: secret(key).into(), serializable: true, ..Default::default() };
    nodes.call(node, async |it| it.range(&user("reader"), range).await.map(drop)).await.unwrap()
}

/// The revision of the first event of a watch from now.
async fn first_event(nodes: &Nodes, node: NodeId) -> i64 {
    loop {
        let create = WatchCreateRequest { key: "written".into(), ..Default::default() };
        let request = WatchRequest { request: Some(watch_request::Request::CreateRequest(create)) };
        let watch =
            async |it: Services| it.watch(user("root"), stream::iter([Ok(request)])).boxed();
        let mut responses = nodes.call(node, watch).await.unwrap();
        match responses.next().await.unwrap() {
            Ok(created) => assert!(created.created && !created.canceled, "{created:?}"),
            Err(error) if error.code() == Code::Unavailable => continue,
            Err(error) => panic!("{error}"),
        }
        write(nodes).await;
        return responses.next().await.unwrap().unwrap().events[0]
            .kv
            .as_ref()
            .unwrap()
            .mod_revision;
    }
}

/// The name in a certificate is that of a user.
fn user(name: &str) -> Caller {
    let client = PeerIdentity::Client { cluster: CLUSTER, name: name.into() };
    Caller::new(Access::default().grants(&client), client_ip(1), true)
}

fn secret(number: u64) -> String {
    format!("secret/{number}")
}
