//! A snapshot is kept while it is needed, replaced when it is damaged, and taken one at a time.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use raft_core::ports::{Inbox, SnapshotMetadata, SnapshotOffer, SnapshotResponse, SnapshotStore};
use raft_core::{
    Body, ClusterId, GroupId, Incarnation, InstallSnapshot, LogId, LogIndex, Message, NodeId,
    Round, Rpc, Term,
};
use raft_transport_mem::Hub;

use super::cluster::{Cluster, Member, Setup, builder, bytes, within};
use super::disk::Disk;
use super::snapshots::{converges, with_member_that_needs_a_snapshot};

const STATE: &[u8] = b"0\n";

/// Node 3, to which the test offers the snapshots of both other nodes.
struct Follower {
    member: Member,
    inbox: Arc<dyn Inbox>,
}

impl Follower {
    async fn start() -> Self {
        let (machine, disk, hub) = (Arc::default(), Arc::default(), Hub::new());
        let inbox = Arc::new(OnceLock::new());
        let slot = Arc::clone(&inbox);
        let builder = builder(&Setup::default().nothing_kept(), &hub, 3, &machine, &disk)
            .connect(move |inbox| Ok(hub.join(NodeId(3), Arc::clone(slot.get_or_init(|| inbox)))));
        let handle = builder.start().await.expect("it starts");
        let inbox = Arc::clone(inbox.get().expect("the transport has started"));
        Self { member: Member { id: NodeId(3), handle, machine, disk }, inbox }
    }

    /// The node `term` leads in that term. Returns once the core has handled its snapshot.
    async fn install(&self, term: u64, index: u64) {
        if let SnapshotResponse::Receive { mut into, .. } = self.offer(term, index) {
            into.write_at(0, STATE).expect("it is written");
            into.finish().expect("it is complete");
        }
        self.member.handle.status().await;
    }

    fn offer(&self, term: u64, index: u64) -> SnapshotResponse {
        let last = LogId::new(Term(term), LogIndex(index));
        let membership = Setup::default().membership();
        let install =
            InstallSnapshot { last, membership_index: LogIndex::ZERO, membership, round: Round(1) };
        let message = Message {
            cluster: ClusterId(1),
            group: GroupId(0),
            from: NodeId(term),
            from_incarnation: Incarnation(1),
            to: NodeId(3),
            to_incarnation: None,
            rpc: Rpc::new(Term(term), Body::InstallSnapshot(install)).expect("it is valid"),
        };
        let (size_bytes, checksum) = (STATE.len() as u64, crc32c::crc32c(STATE));
        let offer = SnapshotOffer { message, last, size_bytes, checksum };
        self.inbox.snapshot_offered(NodeId(term), &offer)
    }

    /// Offers the snapshot up to entry 100 again, and waits for the removals that this causes: they come before that
    /// of a snapshot that is of no use.
    async fn offer_late(&self) {
        self.install(1, 100).await;
        self.install(1, 900).await;
        let is_useless = |held: &SnapshotMetadata| held.last.index.get() == 900;
        self.member.status_with(|status| !status.snapshots.iter().any(is_useless)).await;
    }

    fn held(&self) -> Vec<u64> {
        self.member.disk.snapshots.list().iter().map(|held| held.last.index.get()).collect()
    }
}

/// After a power failure the log would begin after entries that nothing holds.
#[tokio::test]
async fn late_offer_leaves_the_snapshot_after_which_the_durable_log_begins() {
    let follower = Follower::start().await;
    follower.install(1, 100).await;
    within(follower.member.machine.has_flushed(LogIndex(100))).await;
    let hang = follower.member.disk.hang();
    follower.install(2, 200).await;
    follower.offer_late().await;
    assert_eq!(follower.held(), [100, 200]);
    drop(hang);
    follower.member.status_with(|status| status.snapshots.len() == 1).await;
    assert_eq!(follower.held(), [200]);
}

#[tokio::test]
async fn late_offer_leaves_a_snapshot_whose_restore_waits() {
    let follower = Follower::start().await;
    let member = &follower.member;
    member.machine.hold_restore();
    for (term, index) in [(1, 50), (1, 100), (2, 200)] {
        follower.install(term, index).await;
        member.status_with(|status| status.raft.persisted_index.get() == index).await;
    }
    follower.offer_late().await;
    let held = follower.held();
    member.machine.release();
    assert_eq!(held, [50, 100, 200]);
    within(member.machine.has_flushed(LogIndex(200))).await;
}

/// The next start could not lock it.
#[tokio::test]
async fn transport_that_outlives_its_node_does_not_keep_the_snapshot_store() {
    let follower = Follower::start().await;
    within(follower.member.handle.shutdown()).await;
    assert_eq!(Arc::strong_count(&follower.member.disk.creations), 1, "the store is dropped");
    assert!(matches!(follower.offer(1, 100), SnapshotResponse::Refuse(_)));
}

async fn member_catches_up_after(harm: impl FnOnce(&Disk)) {
    let (cluster, disk) = with_member_that_needs_a_snapshot().await;
    let leader = cluster.leader();
    harm(&leader.disk);
    let returned = cluster.start_member(3, Arc::default(), disk).await.expect("it starts");
    converges(&returned, leader).await;
    assert_eq!(leader.handle.status().await.counters.snapshots_taken, 2);
}

#[tokio::test]
async fn leader_replaces_a_damaged_snapshot() {
    member_catches_up_after(|disk| disk.has_damaged_snapshots.store(true, Ordering::SeqCst)).await;
}

#[tokio::test]
async fn leader_replaces_a_missing_snapshot() {
    member_catches_up_after(|disk| {
        disk.snapshots.remove_before(LogIndex(u64::MAX)).expect("it is removed");
    })
    .await;
}

/// Each captured state of a state machine in memory is a whole copy.
#[tokio::test]
async fn captures_that_wait_for_a_slow_store_share_the_next_one() {
    let cluster = Cluster::with_leader(Setup::single_member().nothing_kept()).await;
    let member = cluster.leader();
    member.disk.creations.hold();
    let mut compactions = Vec::new();
    for _ in 0..3 {
        // More than make a snapshot due.
        let outcomes = within(member.handle.propose_all(vec![bytes("x"); 1_100])).await;
        assert!(outcomes.iter().all(Result::is_ok));
        within(member.disk.creations.is_holding()).await;
        let handle = member.handle.clone();
        compactions.push(tokio::spawn(async move { handle.compact().await }));
    }
    member.propose("after the requests").await.expect("applied");
    let while_held = member.machine.captures();
    member.disk.creations.release();
    assert_eq!(while_held, 1);
    for (first, applied) in
        within(join_all(compactions)).await.into_iter().zip([1_100, 2_200, 3_300])
    {
        assert!(first.expect("no panic").expect("the log is compacted") > LogIndex(applied));
    }
    assert_eq!(member.machine.captures(), 2);
}
