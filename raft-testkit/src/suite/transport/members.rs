//! The nodes of a transport test.

use std::sync::Arc;

use raft_core::ports::Transport;
use raft_core::{ClusterId, Message, NodeId};

use super::factory::{TestNode, TransportFactory};
use super::inbox::RecordingInbox;
use super::messages::probe;
use super::snapshot_host::ReleaseAtFailure;
use super::wait::Patience;

/// A node of a test.
pub(super) struct Member<T> {
    /// Dropped before the transport, which may wait for the calls of its host.
    _release: ReleaseAtFailure,
    pub(super) node: NodeId,
    pub(super) inbox: Arc<RecordingInbox>,
    pub(super) transport: Arc<T>,
}

impl<T: Transport> Member<T> {
    /// Fails if the call blocks. Costs a thread, so bursts call the transport itself.
    pub(super) fn send(&self, message: Message) {
        let transport = Arc::clone(&self.transport);
        let call = std::iter::once_with(move || transport.send(message));
        self.inbox.patience.without_blocking("`send` has returned", call).for_each(drop);
    }

    /// Sends probes to another node until one arrives.
    pub(super) fn reach(&self, cluster: ClusterId, other: &Self) {
        other.inbox.wait_for_probe(self.node, || {
            self.send(probe(cluster, self.node, other.node));
        });
    }
}

/// Starts nodes 1 to `count`, all peers of each other, and waits until all are connected. A node
/// that dials before the other side has configured it is refused and reports an unreachable peer;
/// these reports are removed.
pub(super) fn connected<F: TransportFactory>(
    factory: &mut F,
    count: u64,
) -> Vec<Member<F::Transport>> {
    let members: Vec<_> = (1..=count).map(|id| start(factory, NodeId(id))).collect();
    for member in &members {
        set_peers(factory, member, &members.iter().map(|other| other.node).collect::<Vec<_>>());
    }
    for from in &members {
        for to in members.iter().filter(|to| to.node != from.node) {
            from.reach(F::CLUSTER, to);
        }
    }
    for member in &members {
        let mut record = member.inbox.record();
        record.unreachable.clear();
        record.refusals.clear();
    }
    members
}

pub(super) fn start<F: TransportFactory>(
    factory: &mut F,
    node: impl Into<TestNode>,
) -> Member<F::Transport> {
    let node = node.into();
    start_with_fingerprint(factory, node, node.bootstrap_fingerprint)
}

/// Starts a node whose inbox returns this fingerprint.
pub(super) fn start_with_fingerprint<F: TransportFactory>(
    factory: &mut F,
    node: TestNode,
    fingerprint: Option<u64>,
) -> Member<F::Transport> {
    let inbox = Arc::new(RecordingInbox::new(Patience(F::PATIENCE), fingerprint));
    let transport = factory.start(node, inbox.clone());
    let _release = ReleaseAtFailure(inbox.snapshots.clone());
    Member { _release, node: node.node, inbox, transport }
}

pub(super) fn set_peers<F: TransportFactory>(
    factory: &mut F,
    member: &Member<F::Transport>,
    peers: &[NodeId],
) {
    let others = peers.iter().filter(|&&peer| peer != member.node);
    let addresses: Vec<_> = others.map(|&peer| factory.address(peer)).collect();
    member.transport.set_peers(&addresses, None);
}
