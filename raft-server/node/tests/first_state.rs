//! Clusters that begin with a state.

use std::sync::Arc;

use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_core::{
    Config, FirstElection, Identity, Incarnation, LogIndex, MembershipChange, NodeId, RoleKind,
};
use raft_server_node::{Node, NodeBuilder, StartError};
use raft_transport_mem::Hub;

use super::cluster::{Member, Setup, WAIT_MAX, builder, bytes, within};
use super::disk::{Disk, DiskStore};
use super::machine::{Machine, MachinePort};

fn imported(_: &mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
    Ok(Box::new(bytes("imported\n")))
}

fn setup(members: u64) -> Setup {
    Setup { members, compaction: Some(Default::default()), ..Setup::default() }
}

/// Starts a node without data.
async fn start(
    setup: &Setup,
    hub: &Hub,
    id: u64,
    change: impl FnOnce(NodeBuilder) -> NodeBuilder,
) -> Member {
    let (machine, disk) = (Arc::default(), Arc::default());
    let handle = change(builder(setup, hub, id, &machine, &disk)).start().await.expect("it starts");
    Member { id: NodeId(id), handle, machine, disk }
}

/// The log does not carry the state, and its policy keeps every entry.
#[tokio::test]
async fn member_without_the_first_state_receives_it() {
    let (setup, hub) = (setup(2), Hub::new());
    let founder =
        start(&setup, &hub, 1, |it| it.bootstrap_from(setup.membership(), imported)).await;
    let (machine, disk) = (Arc::<Machine>::default(), Arc::<Disk>::default());
    let other = Node::builder()
        .config(setup.config(2))
        .peers(vec![raft_core::ports::PeerAddress::new(NodeId(1), "")])
        .state_machine(MachinePort(Arc::clone(&machine)))
        .store(DiskStore::open(&disk))
        .snapshots(disk.snapshot_options(true))
        .connect(move |inbox| Ok(hub.join(NodeId(2), inbox)));
    let other = other.start().await.unwrap();
    founder.handle.campaign().await;
    within(founder.handle.leading()).await.unwrap();
    assert_eq!(founder.propose("later").await.unwrap(), "2");
    other
        .wait_for_applied(founder.handle.status().await.raft.applied_index, WAIT_MAX)
        .await
        .unwrap();
    assert_eq!(machine.commands(), ["imported", "later"]);
}

#[tokio::test]
async fn first_state_is_read_only_while_the_log_is_empty() {
    let (setup, hub, disk) = (setup(1), Hub::new(), Arc::default());
    let node = |machine| builder(&setup, &hub, 1, machine, &disk);
    let [refusing, first, second] = [(); 3].map(|()| Arc::<Machine>::default());
    refusing.fail_to_restore();
    let failed =
        node(&refusing).bootstrap_from(setup.membership(), |_| Ok(Box::new(bytes("bad\n"))));
    assert!(matches!(failed.start().await, Err(StartError::FirstState(_))));

    let started = node(&first).bootstrap_from(setup.membership(), imported).start().await;
    started.unwrap().shutdown().await;
    let restart = node(&second).bootstrap_from(setup.membership(), |_| panic!("it is read again"));
    restart.start().await.unwrap();
    assert_eq!([first.commands(), second.commands()], [["imported"]; 2]);
}

#[tokio::test]
async fn first_state_needs_a_snapshot_store_and_replaces_no_applied_entries() {
    let (hub, machine) = (Hub::new(), Arc::new(Machine::durable_to(LogIndex(9))));
    let mut errors = Vec::new();
    for setup in [Setup::single_member(), setup(1)] {
        let node = builder(&setup, &hub, 1, &machine, &Arc::default());
        errors.push(
            node.bootstrap_from(setup.membership(), imported)
                .start()
                .await
                .unwrap_err()
                .to_string(),
        );
    }
    assert!(errors[0].contains("needs a snapshot store"), "{errors:?}");
    assert!(errors[1].contains("has applied up to entry 9"), "{errors:?}");
    assert_eq!(machine.commands(), [""; 0]);
}

/// Otherwise two founders that have lost their disks would begin again, without the writes that the third one has.
#[tokio::test]
async fn first_election_after_a_first_state_needs_every_voter() {
    let (setup, hub) = (setup(3), Hub::new());
    let founder = |id| {
        let config = setup.config(id);
        let mut settings = (*config).clone();
        settings.first_election = FirstElection::EveryVoter;
        let config = Config::new(config.identity(), id, settings).unwrap();
        start(&setup, &hub, id, |it| it.config(config).bootstrap_from(setup.membership(), imported))
    };
    let (first, second) = (founder(1).await, founder(2).await);
    first.handle.campaign().await;
    let status = first.status_with(|status| status.counters.messages_received > 0).await;
    assert_eq!(status.raft.role, RoleKind::PreCandidate);
    let third = founder(3).await;
    first.handle.campaign().await;
    within(first.handle.leading()).await.unwrap();
    drop((second, third));
}

/// Its log and that of the leader begin with the same entry, and its state is another one.
#[tokio::test]
async fn founder_that_lost_its_disk_and_bootstraps_again_gets_a_snapshot() {
    let (setup, hub) = (setup(3), Hub::new());
    let mut founders = Vec::new();
    for id in 1..=2 {
        founders.push(
            start(&setup, &hub, id, |it| it.bootstrap_from(setup.membership(), imported)).await,
        );
    }
    let leader = &founders[0];
    leader.handle.campaign().await;
    within(leader.handle.leading()).await.unwrap();
    let (node, incarnation) = (NodeId(3), Incarnation(2));
    within(leader.handle.change_membership(MembershipChange::Replace { node, incarnation }, None))
        .await
        .unwrap();

    let config = setup.config(3);
    let config =
        Config::new(Identity { incarnation, ..config.identity() }, 3, (*config).clone()).unwrap();
    let again = |it: NodeBuilder| {
        it.config(config).bootstrap_from(setup.membership(), |_| Ok(Box::new(bytes("other\n"))))
    };
    let replaced = start(&setup, &hub, 3, again).await;
    let later = within(leader.handle.propose_entry(bytes("later"))).await.unwrap();
    replaced.handle.wait_for_applied(later.index, WAIT_MAX).await.unwrap();
    assert_eq!(replaced.machine.commands(), ["imported", "later"]);
}
