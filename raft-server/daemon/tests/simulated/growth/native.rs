//! The native protocol. The costs include those of the client library.

use std::time::Duration;

use futures_util::future::join_all;
use quinn::TransportConfig;
use raft_core::NodeId;
use raft_server_client::{Client, Retry};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_protocol::commands::{
    Compare, DeleteRange, Expected, KeyRange, Projection, Put, RangeRequest, Relation, Revision,
    SessionLimit, SessionLimitChange, Txn, TxnOp,
};
use raft_server_protocol::settings::{SettingChange, SettingValue};
use raft_server_protocol::wire::{
    Consistency, LeaseId, MemberChange, Request, RequestBody, WatchRequest,
};
use tokio::sync::Mutex;

use super::elections::QUEUE;
use super::meter::Growth::{Constant, Linear, Scan};
use super::watches::overlapping;
use super::world::{LARGE_LEASE, World};
use crate::simulated::nodes::client_address;
use crate::simulated::virtual_time::pass;

const HOUR: Duration = Duration::from_secs(3_600);

pub(super) async fn cases(world: &World<'_>) {
    // They connect together, so most rounds meet none of their keep-alives.
    let mut slow_clients = join_all((0..2 * world.scale).map(|_| connect(world))).await;
    for slow in &mut slow_clients {
        let (request, consistency) = (RangeRequest::new(prefix("k0/")), Consistency::Serializable);
        slow.send(&Request { id: 1, body: RequestBody::Range { request, consistency } }).await;
    }
    let raw = Mutex::new(connect(world).await);
    let ping = async |_| _ = raw.lock().await.call(1, RequestBody::Ping).await;
    world.repeat(Constant, "RequestBody::Ping", ping).await;
    let open =
        async |_| _ = world.client(2, Retry::ExactlyOnce).put(put("other/key")).await.unwrap();
    world.repeat(Constant, "Op::OpenSession: a new client", open).await;

    let client = world.client(3, Retry::ExactlyOnce);
    // New connections exchange packets for a while.
    client.leases().await.unwrap();
    pass(Duration::from_secs(3)).await;
    ranges(world, &client).await;
    writes(world, &client).await;
    watches_and_locks(world, &client).await;
    leases(world, &client).await;
    assert!(slow_clients.iter().all(|slow| slow.connection.close_reason().is_none()));
    // The node would close them during the next cases.
    drop(slow_clients);
    reports(world, &client).await;
    administration(world, &client).await;
}

async fn ranges(world: &World<'_>, client: &Client) {
    let all = RangeRequest { limit: Some(10_000), ..RangeRequest::new(prefix("k")) };
    let past = RangeRequest { revision: Some(Revision(1 + 3 * world.scale as u64)), ..all.clone() };
    let count = RangeRequest { projection: Projection::CountOnly, ..all.clone() };
    let page = RangeRequest { limit: Some(5), ..all.clone() };
    let table = [
        (Constant, "RequestBody::Range: a key", RangeRequest::new(KeyRange::Key("k0/0".into())), 1),
        (Constant, "RequestBody::Range: a page", page, 5),
        (Scan, "RequestBody::Range: a count", count, 0),
        (Linear, "RequestBody::Range: all keys", all, 300 * world.scale),
        (Linear, "RequestBody::Range: a past revision", past, 300 * world.scale),
    ];
    for (growth, name, request, keys) in table {
        let read = async |_| {
            let read = client.range(request.clone(), Consistency::Linearizable).await.unwrap();
            assert_eq!(read.value.kvs.len(), keys, "{name}");
        };
        world.repeat(growth, name, read).await;
    }
}

async fn writes(world: &World<'_>, client: &Client) {
    let scale = world.scale;
    let write = async |_| _ = client.put(put("other/key")).await.unwrap();
    world.repeat(Constant, "Op::Put: with prev_kv", write).await;
    let mut txn = Txn { compare: Vec::new(), then: Vec::new(), otherwise: Vec::new() };
    for key in (0..scale).flat_map(|first| (1..6).map(move |it| format!("k{first}/{it}"))) {
        let (relation, expected) = (Relation::Greater, Expected::Version(0));
        txn.then.push(TxnOp::Put(put(&format!("other/written/{key}"))));
        txn.then.push(TxnOp::Range(RangeRequest::new(prefix(&key))));
        txn.compare.push(Compare { key: key.into(), relation, expected });
    }
    let txn = async |_| assert!(client.txn(txn.clone()).await.unwrap().value.succeeded);
    world.repeat(Linear, "Op::Txn: comparisons, puts and ranges", txn).await;

    world.write("other/native", 3 * scale, 0).await;
    let delete = async |keys: &str| {
        client.delete(DeleteRange { range: prefix(keys), prev_kv: true }).await.unwrap();
    };
    let some = async |round| delete(&format!("other/native0/{}", round + 1)).await;
    world.repeat(Constant, "Op::DeleteRange: some keys", some).await;
    let _unread = world.watch(overlapping("other/native", 100 * scale)).await;
    world
        .once(Linear, "Op::DeleteRange: many keys with many watches", delete("other/native"))
        .await;
}

async fn watches_and_locks(world: &World<'_>, client: &Client) {
    let watch = async |keys: &str, from| {
        client.watch(WatchRequest { from, ..WatchRequest::new(prefix(keys)) }).await.unwrap()
    };
    let mut watches = Vec::new();
    for _ in 0..5 * world.scale {
        watches.push(watch("other/watched", None).await);
    }
    world.repeat(Constant, "Call::Watch: one more", async |_| _ = watch("k", None).await).await;
    let event = async {
        client.put(put("other/watched")).await.unwrap();
        for watch in &mut watches {
            watch.next().await.unwrap();
        }
    };
    world.once(Linear, "Call::Watch: an event for many watches", event).await;
    let catch_up = async {
        let (mut watch, mut events) = (watch("k", Some(Revision(1))).await, 600 * world.scale);
        while events > 0 {
            events -= watch.next().await.unwrap().len();
        }
    };
    world.once(Linear, "Call::Watch: the history of all keys", catch_up).await;

    let lock = async |_| client.lock(b"other/free", HOUR).await.unwrap().release().await.unwrap();
    world.repeat(Constant, "Client::lock: without waiters", lock).await;
    // The client reads all contenders.
    let leader = async |_| assert!(client.elected(QUEUE.as_bytes()).await.unwrap().value.is_some());
    world.repeat(Linear, "Client::elected: with waiters", leader).await;
}

async fn leases(world: &World<'_>, client: &Client) {
    let large = LeaseId(LARGE_LEASE);
    let without_session = world.client(4, Retry::WhenSafe);
    for (name, client) in [("Call::PutInSession", client), ("Call::Put", &without_session)] {
        let write = async |_| _ = client.put_with_lease(put("other/leased"), large).await.unwrap();
        world.repeat(Constant, name, write).await;
    }
    world.repeat(Constant, "Call::Renew", async |_| _ = client.renew(large).await.unwrap()).await;
    let ask = async |_| _ = client.time_left(large).await.unwrap();
    world.repeat(Constant, "Call::TimeLeft", ask).await;
    world.repeat(Linear, "Call::Leases", async |_| _ = client.leases().await.unwrap()).await;
    let empty = async |_| client.revoke(client.grant(HOUR).await.unwrap().id).await.unwrap();
    world.repeat(Constant, "Call::Grant Call::Revoke: without keys", empty).await;
    world.grant(4_000.., 1, 3_600).await;
    world.write("other/native", 3 * world.scale, 4_000).await;
    let _unread = world.watch(overlapping("other/native", 100 * world.scale)).await;
    let revoke = async { client.revoke(LeaseId(4_000)).await.unwrap() };
    world.once(Linear, "Call::Revoke: many keys with many watches", revoke).await;
}

async fn reports(world: &World<'_>, client: &Client) {
    let node = &client_address(world.node).to_string();
    let status = async |_| _ = client.status_of(node).await.unwrap();
    world.repeat(Constant, "RequestBody::Status", status).await;
    let explain = async |_| _ = client.explain(node).await.unwrap();
    world.repeat(Constant, "RequestBody::Explain", explain).await;
    let members = async |_| _ = client.members().await.unwrap();
    world.repeat(Constant, "RequestBody::Members", members).await;
    let membership = async |_| _ = client.membership().await.unwrap();
    world.repeat(Constant, "RequestBody::Membership", membership).await;
    let settings = async |_| _ = client.settings().await.unwrap();
    world.repeat(Constant, "RequestBody::Settings", settings).await;
    let save = async {
        let mut snapshot = client.save_snapshot(node).await.unwrap();
        while snapshot.next().await.unwrap().is_some() {}
    };
    world.once(Linear, "SnapshotRequest::Begin SnapshotRequest::Read", save).await;
}

async fn administration(world: &World<'_>, client: &Client) {
    let setting = async |round| {
        let value = Some(SettingValue::Boolean(round % 2 == 0));
        let changes = vec![SettingChange { name: "commit_at_once".into(), value }];
        client.change_settings(changes, None).await.unwrap();
    };
    world.repeat(Constant, "RequestBody::ChangeSettings", setting).await;
    let limits = async |round: i64| {
        let (limit, value) = (SessionLimit::Sessions, Some(5_000 + round.unsigned_abs()));
        client.change_session_limits(vec![SessionLimitChange { limit, value }]).await.unwrap();
    };
    world.repeat(Constant, "Op::ChangeSessionLimits", limits).await;
    let change = async |round: i64| {
        let node = NodeId(100 + round.unsigned_abs());
        let [peer_address, client_address] = [7_001, 7_002].map(|it| format!("10.0.0.{node}:{it}"));
        let add = MemberChange::Add { node, peer_address, client_address, incarnation: None };
        client.change_membership(add, None).await.unwrap();
        client.force_membership_change(MemberChange::Remove { node }, None).await.unwrap();
    };
    world
        .repeat(Constant, "RequestBody::ChangeMembership Call::ForceMembershipChange", change)
        .await;
    let compact = async |round: i64| {
        client.compact(Revision((2 + round.unsigned_abs()) * world.scale as u64)).await.unwrap();
    };
    world.repeat(Constant, "Op::Compact", compact).await;
    let node = client_address(world.node).to_string();
    let compact = async { _ = client.compact_log(&node).await.unwrap() };
    world.once(Linear, "SnapshotRequest::CompactLog: frees each entry", compact).await;
    // The new leader starts the time of each lease.
    let transfer = async |_| _ = client.transfer(Some(world.cluster.follower())).await.unwrap();
    world.repeat(Linear, "RequestBody::Transfer", transfer).await;
}

/// A client that accepts so little at a time that a response which it does not read stays at the node.
async fn connect(world: &World<'_>) -> RawClient {
    let mut transport = TransportConfig::default();
    transport.stream_receive_window(256_u32.into());
    transport.keep_alive_interval(Some(Duration::from_secs(2)));
    world.cluster.raw_client(5, world.node, transport).await
}

fn put(key: &str) -> Put {
    Put { key: key.to_owned().into(), value: "value".into(), prev_kv: true }
}

fn prefix(prefix: &str) -> KeyRange {
    KeyRange::Prefix(prefix.to_owned().into())
}
