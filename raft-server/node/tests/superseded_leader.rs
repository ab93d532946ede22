//! A snapshot of a leader that another one has superseded.

use std::sync::Arc;

use raft_core::ports::{
    Inbox, OutgoingSnapshot, SnapshotOffer, SnapshotOutcome, SnapshotTransfer, StorageFailure,
    Transport,
};
use raft_core::{
    Body, ClusterId, GroupId, Incarnation, InstallSnapshot, LogId, LogIndex, Message, NodeId,
    Round, Rpc, Term,
};

use super::cluster::{Cluster, Setup, within};

const STATE: &[u8] = b"0\n";

/// Takes no messages.
struct Deaf;

impl Inbox for Deaf {
    fn deliver(&self, _message: Message) {}

    fn peer_unreachable(&self, _peer: NodeId) {}
}

struct Data;

impl OutgoingSnapshot for Data {
    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), StorageFailure> {
        let from = usize::try_from(offset).expect("a few bytes");
        buffer.copy_from_slice(&STATE[from..from + buffer.len()]);
        Ok(())
    }

    fn ended(self: Box<Self>, _outcome: SnapshotOutcome) {}
}

/// The snapshot of the present leader may need its space.
#[tokio::test]
async fn received_snapshot_that_the_core_does_not_install_is_removed() {
    let mut cluster = Cluster::with_leader(Setup::default().nothing_kept()).await;
    let away = cluster.members.pop().expect("three members");
    within(away.handle.shutdown()).await;
    let receiver = cluster.leader();
    receiver.handle.step_down().await;
    receiver.handle.campaign().await;
    receiver.status_with(|status| status.raft.term == Term(2)).await;

    let last = LogId::new(Term(1), LogIndex(900));
    let membership = cluster.setup.membership();
    let install =
        InstallSnapshot { last, membership_index: LogIndex::ZERO, membership, round: Round(1) };
    let message = Message {
        cluster: ClusterId(1),
        group: GroupId(0),
        from: away.id,
        from_incarnation: Incarnation(1),
        to: receiver.id,
        to_incarnation: None,
        rpc: Rpc::new(Term(1), Body::InstallSnapshot(install)).expect("it is valid"),
    };
    let (size_bytes, checksum) = (STATE.len() as u64, crc32c::crc32c(STATE));
    let offer = SnapshotOffer { message, last, size_bytes, checksum };
    let transport = cluster.hub.join(away.id, Arc::new(Deaf));
    transport.send_snapshot(SnapshotTransfer {
        offer,
        data: Box::new(Data),
        bytes_per_second_max: None,
    });
    let is_removed = |status: &raft_server_node::NodeStatus| {
        status.counters.snapshots_received == 1 && status.snapshots.is_empty()
    };
    let status = receiver.status_with(is_removed).await;
    assert!(status.raft.applied_index < last.index);
}
