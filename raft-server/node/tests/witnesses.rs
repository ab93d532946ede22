//! Witnesses in the life cycle of nodes.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::collections::BTreeMap;

use raft_core::ports::PeerAddress;
use raft_core::{LogIndex, MemberInfo, Membership, MembershipRefusal, NodeId, Refusal, Term};
use raft_server_node::recovery::{Force, Objection, RecoveryMark, RecoveryRequest, StoppedLog};
use raft_server_node::{
    BackupError, ChangeMembershipError, Conflict, Consistency, NewCluster, NodeBuilder, NodeHandle,
    SnapshotOptions, SnapshotRequestError, StartError, Survivor,
};
use raft_storage::MemSnapshotStore;

use crate::machine::Machine;
use crate::site::{LONG, Site, voters};

#[derive(Default)]
struct World {
    site: Site,
    snapshots: BTreeMap<u64, MemSnapshotStore>,
}

fn founders() -> Membership {
    voters(&[1, 2]).with_witness(NodeId(3))
}

fn peer(id: u64) -> PeerAddress {
    PeerAddress::new(NodeId(id), "")
}

fn refused(refusal: MembershipRefusal) -> Result<(), ChangeMembershipError> {
    Err(Refusal::Membership(refusal).into())
}

impl World {
    /// Node 1 leads nodes 2 and the witness 3.
    async fn found(mut self) -> Self {
        for id in 1..=3 {
            self.start(id, id == 3, |it| it.create_cluster(NewCluster::empty(founders())))
                .await
                .unwrap();
        }
        self.site.write(2, "first").await;
        self.node(1).transfer_leadership_within(Some(NodeId(1)), LONG).await.unwrap();
        assert_eq!(self.site.count(2).await, "1");
        self
    }

    async fn without_budget() -> Self {
        let mut world = Self::default();
        world.site.keeps_nothing_for_followers = true;
        world.found().await
    }

    async fn start(
        &mut self,
        id: u64,
        is_witness: bool,
        change: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) -> Result<(), StartError> {
        let builder = if is_witness {
            self.site.without_machine(id).witness()
        } else {
            self.site.builder(id)
        };
        let snapshots = SnapshotOptions::new(self.snapshots.entry(id).or_default().restarted());
        self.site.nodes.insert(id, change(builder.snapshots(snapshots)).start().await?);
        Ok(())
    }

    fn node(&self, id: u64) -> NodeHandle {
        self.site.nodes[&id].clone()
    }

    /// The witness drops a write that only node 1 has.
    async fn leave_node_2_behind(&mut self) {
        self.site.stop(&[2]).await;
        self.site.write(1, "second").await;
        self.node(1).compact().await.unwrap();
        self.site.write(1, "third").await;
        self.site.write(1, "fourth").await;
    }
}

#[tokio::test(start_paused = true)]
async fn witness_joins_a_compacted_log_without_a_snapshot_and_saves_a_write() {
    let mut world = World::default().found().await;
    let leader = world.node(1);
    leader.remove_member(NodeId(3), LONG).await.unwrap();
    let first = leader.compact().await.unwrap();
    world.start(4, true, |it| it).await.unwrap();
    leader.add_witness(peer(4), LONG).await.unwrap();
    assert!(first > LogIndex(1) && world.node(4).status().await.raft.first_index >= first);
    assert_eq!(leader.status().await.counters.snapshots_sent, 0);

    world.site.stop(&[2]).await;
    world.site.write(1, "second").await;
    world.site.stop(&[1, 4]).await;
    for id in [2, 4] {
        world.start(id, id == 4, |it| it).await.unwrap();
    }
    assert_eq!(world.site.count(2).await, "2");
}

#[tokio::test(start_paused = true)]
async fn witness_serves_nothing_and_is_no_source_of_a_state() {
    let mut world = World::default().found().await;
    let witness = world.node(3);
    let redirect = Refusal::NotLeader { leader: NodeId(1) };
    assert_eq!(witness.propose_within("a".into(), LONG).await, Err(redirect.into()));
    for consistency in [Consistency::Linearizable, Consistency::Local { staleness_max: None }] {
        assert!(witness.read_within("count".into(), consistency, LONG).await.is_err());
    }
    let backup = witness.backup(LONG).await;
    world.site.stop(&[3]).await;
    let survivor = Survivor::new(world.site.disks[&3].1.restarted())
        .unwrap()
        .snapshots(world.snapshots[&3].restarted());
    for state in [backup, survivor.salvage(Machine::default(), Machine::default())] {
        assert!(matches!(state, Err(BackupError::Capture(SnapshotRequestError::Witness))));
    }
}

#[tokio::test(start_paused = true)]
async fn stores_start_only_as_their_own_kind() {
    let mut world = World::default().found().await;
    // Only the marker tells the kind of node 4, and only the log that of node 3.
    world.start(4, true, |it| it).await.unwrap();
    world.site.stop(&[2, 3, 4]).await;
    world.snapshots.remove(&3);
    for (id, kind) in [(2, false), (3, true), (4, true)] {
        let started = world.start(id, !kind, |it| it).await;
        assert!(
            matches!(started, Err(StartError::OtherKind { is_witness }) if is_witness == kind),
            "{id}"
        );
        world.start(id, kind, |it| it).await.unwrap();
    }
    let founder = world.start(5, true, |it| it.bootstrap(voters(&[5]))).await;
    assert!(matches!(founder, Err(StartError::OtherKind { is_witness: false })));
}

#[tokio::test(start_paused = true)]
async fn node_that_is_added_as_the_other_kind_gets_nothing_until_that_is_corrected() {
    for is_witness in [true, false] {
        let mut world = World::default().found().await;
        world.start(4, is_witness, |it| it).await.unwrap();
        let leader = world.node(1);
        let add = async |as_witness| {
            if as_witness {
                leader.add_witness(peer(4), LONG).await
            } else {
                leader.add_member(peer(4), LONG).await
            }
        };
        assert!(add(!is_witness).await.is_err());
        assert_eq!(leader.history_now().others[&NodeId(4)], Conflict::OtherKind);
        assert_eq!(world.node(4).status().await.raft.last_log.index, LogIndex::ZERO);
        assert_eq!(add(is_witness).await, refused(MembershipRefusal::OtherKind(NodeId(4))));
        leader.remove_member(NodeId(4), LONG).await.unwrap();
        add(is_witness).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn witness_is_refused_beside_an_earlier_release_and_while_a_rollback_is_allowed() {
    for allows in [true, false] {
        let mut world = World::default();
        world.site.earlier_release.extend((!allows).then_some(2));
        for id in [1, 2] {
            world
                .start(id, false, |it| it.bootstrap(voters(&[1, 2])).allow_rollback(allows))
                .await
                .unwrap();
        }
        world.site.write(1, "first").await;
        world.node(1).transfer_leadership_within(Some(NodeId(1)), LONG).await.unwrap();
        assert_eq!(
            world.node(1).add_witness(peer(3), LONG).await,
            refused(MembershipRefusal::WitnessUnsupported)
        );
    }
}

/// The runbook of an upgrade sets it on every member.
#[tokio::test(start_paused = true)]
async fn allowing_a_rollback_changes_nothing_with_a_witness() {
    let mut world = World::default();
    for id in [1, 2, 3] {
        let founders = voters(&[1, 2]).with_witness(NodeId(3));
        world.start(id, id == 3, |it| it.bootstrap(founders).allow_rollback(true)).await.unwrap();
    }
    world.site.until(3, |it| it.id.is_some()).await;
    world.site.stop(&[2]).await;
    world.site.write(1, "first").await;
}

#[tokio::test(start_paused = true)]
async fn agreement_neither_waits_for_a_witness_nor_excludes_it() {
    let mut world = World::default().found().await;
    world.site.stop(&[1, 2, 3]).await;
    for id in [1, 2] {
        world.start(id, false, |it| it.supports("rules", 2)).await.unwrap();
    }
    world.site.until(1, |it| it.agreements.contains_key("rules")).await;
    world.start(3, true, |it| it).await.unwrap();
    world.site.stop(&[2]).await;
    assert_eq!(world.site.count(1).await, "1");
}

#[tokio::test(start_paused = true)]
async fn one_full_copy_is_reported_and_its_loss_stops_the_cluster() {
    let mut world = World::without_budget().await;
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(2));
    world.leave_node_2_behind().await;
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(1));
    assert!(world.node(1).explain().await.to_string().contains("one full copy"));
    world.site.stop(&[1]).await;
    world.start(2, false, |it| it).await.unwrap();
    assert!(
        world.node(2).read_within("count".into(), Consistency::Linearizable, LONG).await.is_err()
    );
    world.start(1, false, |it| it).await.unwrap();
    assert_eq!(world.site.count(2).await, "4");
}

#[tokio::test(start_paused = true)]
async fn recovery_takes_no_witness_and_names_the_writes_that_only_it_has() {
    let mut world = World::without_budget().await;
    let identities = [2, 3].map(|id| world.node(id).identity());
    world.leave_node_2_behind().await;
    world.site.stop(&[1, 3]).await;
    let [full, witness] = identities.map(|it| {
        let store = Box::new(world.site.disks[&it.node.get()].1.restarted());
        StoppedLog::read(store, it, RecoveryMark::default(), LogIndex::ZERO, &[]).unwrap()
    });
    let plan = |own: &StoppedLog, other: &StoppedLog, survivors: &[u64], force| {
        let survivors = survivors.iter().map(|&it| (NodeId(it), MemberInfo::default())).collect();
        let others = vec![other.report().clone()];
        own.plan(&RecoveryRequest {
            survivors,
            others,
            force,
            first_command: None,
            term_floor: Term(0),
        })
    };
    assert_eq!(plan(&witness, &full, &[3], Force::Yes), Err(Objection::Witness(3)));
    assert_eq!(plan(&full, &witness, &[2, 3], Force::Yes), Err(Objection::Witness(3)));
    assert!(matches!(
        plan(&full, &witness, &[2], Force::No),
        Err(Objection::WitnessAhead { node: 3, .. })
    ));
    assert_eq!(plan(&full, &witness, &[2], Force::Yes).unwrap().members, [2]);

    // The log of a learner reaches that of the witness, but only with entries of an earlier term.
    let mut other = witness.report().clone();
    let mut learner = full.report().clone();
    (learner.node, learner.last_index) = (9, other.last_index);
    other.last_term += 1;
    let with = |other| {
        full.plan(&RecoveryRequest {
            survivors: [(NodeId(2), MemberInfo::default())].into(),
            others: vec![other, learner.clone()],
            force: Force::No,
            first_command: None,
            term_floor: Term(0),
        })
    };
    assert!(matches!(with(other.clone()), Err(Objection::WitnessAhead { .. })));
    other.cluster.push('0');
    assert!(matches!(with(other), Err(Objection::OtherCluster { .. })));
}

#[tokio::test(start_paused = true)]
async fn restored_cluster_may_begin_with_a_witness() {
    let (old, mut new) = (World::default().found().await, World::default());
    for id in 1..=3 {
        let cluster = NewCluster::from_backup(founders(), old.node(1).backup(LONG).await.unwrap());
        new.start(id, id == 3, |it| it.create_cluster(cluster)).await.unwrap();
    }
    new.site.write(1, "second").await;
    new.site.stop(&[1]).await;
    assert_eq!(new.site.count(2).await, "2");
    assert!(new.node(3).status().await.raft.first_index > LogIndex(2));

    let even = NewCluster::from_backup(
        founders().with_witness(NodeId(4)),
        old.node(1).backup(LONG).await.unwrap(),
    );
    let started = World::default().start(1, false, |it| it.create_cluster(even)).await;
    assert!(started.unwrap_err().to_string().contains("fewer witnesses"));
}

#[tokio::test(start_paused = true)]
async fn founders_with_a_witness_refuse_a_founder_of_an_earlier_release() {
    let mut world = World::default();
    world.site.earlier_release.push(2);
    let mut founders = founders();
    founders.nodes.entry(NodeId(2)).or_default().priority = raft_core::Priority::NEVER;
    for id in 1..=3 {
        world.start(id, id == 3, |it| it.bootstrap(founders.clone())).await.unwrap();
    }
    world.site.until(1, |it| it.others.get(&NodeId(2)) == Some(&Conflict::EarlierRelease)).await;
}

#[tokio::test(start_paused = true)]
async fn member_that_has_lost_its_disk_is_no_full_copy() {
    let mut world = World::default().found().await;
    world.site.wipe(&[2]).await;
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(2));
    world.start(2, false, |it| it.bootstrap(founders())).await.unwrap();
    world.site.until(2, |it| it.has_lost_data).await;
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(1));
    assert!(world.node(1).explain().await.to_string().contains("one full copy"));
}
