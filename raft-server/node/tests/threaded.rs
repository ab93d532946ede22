//! Nodes on real threads and in real time, for what a simulated cluster cannot show.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::PeerAddress;
use raft_core::{
    ClusterId, Config, FirstElection, GroupId, Identity, Incarnation, MemberInfo, Membership,
    NodeId, Settings,
};
use raft_server_node::{Node, NodeBuilder, NodeHandle, ProposeError};
use raft_transport_mem::Hub;

use super::cluster::{WAIT_MAX, bytes, without_elections};
use super::disk::{Disk, DiskStore};
use super::machine::Machine;

/// That of the first disk of every node.
pub(crate) const INCARNATION: Incarnation = Incarnation(1 << 40);

/// Waits for something that must happen.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_MAX, future).await.expect("it happens in time")
}

pub(crate) fn config(node: u64, change: impl FnOnce(&mut Settings)) -> Config {
    let (cluster, group, incarnation) = (ClusterId(1), GroupId(0), INCARNATION);
    let mut settings = Settings::default();
    // Some tests start a founder after the first election.
    settings.first_election = FirstElection::Majority;
    without_elections(&mut settings);
    change(&mut settings);
    Config::new(Identity { cluster, group, node: NodeId(node), incarnation }, node, settings)
        .expect("valid settings")
}

pub(crate) fn membership(size: u64) -> Membership {
    let mut membership = Membership::of_voters((1..=size).map(NodeId));
    // With the incarnations in the first configuration, no leader appends them.
    let info = MemberInfo { incarnation: Some(INCARNATION), ..MemberInfo::default() };
    membership.nodes = membership.voters.iter().map(|&node| (node, info.clone())).collect();
    membership
}

/// The builder of a node with the settings of embedders, which waits for a slow disk.
pub(crate) fn patient(identity: Identity) -> NodeBuilder {
    let mut settings = Node::settings();
    settings.storage_stall_timeout = Some(WAIT_MAX);
    Node::builder()
        .identity(identity, settings)
        .response_time_max(WAIT_MAX)
        .shutdown_time_max(WAIT_MAX)
}

/// The state machine and the disk of a node. They outlive it.
#[derive(Default)]
pub(crate) struct Ports {
    pub(crate) machine: Machine,
    pub(crate) disk: Arc<Disk>,
}

impl Ports {
    /// The builder of one of `size` voters, without a snapshot store.
    pub(crate) fn builder(&self, hub: &Hub, id: u64, size: u64) -> NodeBuilder {
        let peers = (1..=size).filter(|&peer| peer != id);
        let hub = hub.clone();
        Node::builder()
            .config(config(id, |_| {}))
            .bootstrap(membership(size))
            .peers(peers.map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
            .response_time_max(WAIT_MAX)
            .shutdown_time_max(WAIT_MAX)
            .state_machine(self.machine.clone())
            .store(DiskStore::open(&self.disk))
            .connect(move |inbox| Ok(hub.join(NodeId(id), inbox)))
    }

    /// The builder of the only voter.
    pub(crate) fn single(&self) -> NodeBuilder {
        self.builder(&Hub::new(), 1, 1)
    }
}

/// Starts a node, and waits until it leads and has committed the identity of its history. It then writes nothing by
/// itself, so that a fault hits the write of the test.
pub(crate) async fn leader(builder: NodeBuilder) -> NodeHandle {
    let node = builder.start().await.expect("it starts");
    node.campaign().await;
    within(node.leading()).await.expect("it leads");
    within(node.history().wait_for(|history| history.id.is_some())).await.expect("it runs");
    node
}

/// Three voters with these settings. The first one is elected, unless the timeout of another one passes before.
pub(crate) async fn three(hub: &Hub, change: fn(&mut Settings)) -> [(NodeHandle, Ports); 3] {
    let [first, second, third] = [(); 3].map(|()| Ports::default());
    let builder = |id, ports: &Ports| ports.builder(hub, id, 3).config(config(id, change));
    let two = builder(2, &second).start().await.expect("it starts");
    let three = builder(3, &third).start().await.expect("it starts");
    let one = builder(1, &first).start().await.expect("it starts");
    one.campaign().await;
    one.wait_for_leader(WAIT_MAX).await.expect("a node is elected");
    // The leader then writes nothing by itself, so that a fault hits the write of the test.
    within(one.history().wait_for(|history| history.id.is_some())).await.expect("it runs");
    // The followers alone may have committed that entry.
    let last = one.status().await.raft.last_log.index;
    one.wait_for_applied(last, WAIT_MAX).await.expect("its own disk has the entry");
    [(one, first), (two, second), (three, third)]
}

pub(crate) async fn propose(node: &NodeHandle, command: &str) -> Result<Bytes, ProposeError> {
    within(node.propose(bytes(command))).await
}
