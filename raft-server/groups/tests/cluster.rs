//! Hosts with real threads, in one process.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, GroupId, Membership, NodeId};
use raft_server_groups::{GroupHost, GroupHostBuilder, Start};
use raft_server_node::{Consistency, NodeHandle};
use raft_storage::{MemLogStore, MemSnapshotStores, new_identity};
use raft_transport_mem::Hub;
use tokio::time::{Instant, sleep};

use crate::machine::Text;

pub(crate) const CLUSTER: ClusterId = ClusterId(7);
/// Only a test that fails waits so long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A host in memory that lists the hosts from 1 to 4.
pub(crate) fn builder(hub: &Hub, node: u64) -> GroupHostBuilder {
    let (identity, hub) = (new_identity(CLUSTER, NodeId(node)), hub.clone());
    let mut settings = GroupHost::settings();
    settings.election_timeout_min = Duration::from_millis(250);
    settings.heartbeat_interval = Duration::from_millis(50);
    GroupHost::builder(identity)
        .settings(settings)
        .peers((1..=4).map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
        .store(MemLogStore::new())
        .snapshots(MemSnapshotStores::new())
        .connect(move |inbox| Ok(hub.join(NodeId(node), inbox)))
}

pub(crate) async fn three_hosts(
    hub: &Hub,
    change: impl Fn(GroupHostBuilder) -> GroupHostBuilder,
) -> Vec<GroupHost> {
    join_all((1..=3).map(|node| start(change(builder(hub, node))))).await
}

async fn start(builder: GroupHostBuilder) -> GroupHost {
    builder.start().await.unwrap()
}

pub(crate) fn voters(nodes: impl IntoIterator<Item = u64>) -> Membership {
    Membership::of_voters(nodes.into_iter().map(NodeId))
}

/// Creates empty groups whose voters are these hosts, from 1 on.
pub(crate) async fn create(hosts: &[GroupHost], groups: Range<u64>) {
    let start = || Start::empty(voters(1..=hosts.len() as u64));
    let all = groups.flat_map(|group| hosts.iter().map(move |host| (host, GroupId(group))));
    for created in
        join_all(all.map(|(host, group)| host.create(group, start(), Text::default()))).await
    {
        created.unwrap();
    }
}

pub(crate) fn member(host: &GroupHost, group: u64) -> NodeHandle {
    host.group(GroupId(group)).unwrap()
}

pub(crate) async fn write(host: &GroupHost, group: u64, text: &'static str) -> Bytes {
    member(host, group).propose_within(text.into(), PATIENCE).await.unwrap()
}

pub(crate) async fn read(host: &GroupHost, group: u64) -> Bytes {
    member(host, group)
        .read_within(Bytes::new(), Consistency::Linearizable, PATIENCE)
        .await
        .unwrap()
        .output
}

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "it does not happen that {what}");
        sleep(Duration::from_millis(2)).await;
    }
}
