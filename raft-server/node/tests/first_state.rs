//! Clusters that begin with a state.

use raft_core::ports::{PeerAddress, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{
    Config, FirstElection, Identity, Incarnation, LogIndex, MembershipChange, NodeId, RoleKind,
};
use raft_server_node::{Node, NodeBuilder, SnapshotOptions, StartError};
use raft_storage::{MemLogStore, MemSnapshotStore};
use raft_transport_mem::Hub;

use super::cluster::{WAIT_MAX, bytes};
use super::machine::Machine;
use super::threaded::{INCARNATION, Ports, config, leader, membership, propose, within};

fn imported(_: &mut dyn StateMachine) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
    Ok(Box::new(bytes("imported\n")))
}

/// One of `size` voters that begin with the imported state. It has no data.
fn founder(hub: &Hub, id: u64, size: u64) -> NodeBuilder {
    let snapshots = SnapshotOptions::new(MemSnapshotStore::new());
    let builder = Ports::default().builder(hub, id, size);
    builder.snapshots(snapshots).bootstrap_from(membership(size), imported)
}

/// The log does not carry the state, and its policy keeps every entry.
#[tokio::test]
async fn member_without_the_first_state_receives_it() {
    let (hub, machine) = (Hub::new(), Machine::default());
    let founder = founder(&hub, 1, 2);
    let other = Node::builder()
        .config(config(2, |_| {}))
        .peers(vec![PeerAddress::new(NodeId(1), "")])
        .state_machine(machine.clone())
        .store(MemLogStore::new())
        .snapshots(SnapshotOptions::new(MemSnapshotStore::new()))
        .connect(move |inbox| Ok(hub.join(NodeId(2), inbox)));
    let other = other.start().await.unwrap();
    let founder = leader(founder).await;
    assert_eq!(propose(&founder, "later").await.unwrap(), "2");
    other.wait_for_applied(founder.status().await.raft.applied_index, WAIT_MAX).await.unwrap();
    assert_eq!(machine.commands(), ["imported", "later"]);
}

#[tokio::test]
async fn first_state_is_read_only_while_the_log_is_empty() {
    let (ports, snapshots) = (Ports::default(), MemSnapshotStore::new());
    let node = |machine: &Machine| {
        let snapshots = SnapshotOptions::new(snapshots.restarted());
        ports.single().state_machine(machine.clone()).snapshots(snapshots)
    };
    let [refusing, first, second] = [(); 3].map(|()| Machine::default());
    refusing.state().restore_fails = true;
    let failed = node(&refusing).bootstrap_from(membership(1), |_| Ok(Box::new(bytes("bad\n"))));
    assert!(matches!(failed.start().await, Err(StartError::FirstState(_))));

    let started = node(&first).bootstrap_from(membership(1), imported).start().await;
    started.unwrap().shutdown().await;
    let restart = node(&second).bootstrap_from(membership(1), |_| panic!("it is read again"));
    restart.start().await.unwrap();
    assert_eq!([first.commands(), second.commands()], [["imported"]; 2]);
}

#[tokio::test]
async fn first_state_needs_a_snapshot_store_and_replaces_no_applied_entries() {
    let machine = Machine::default();
    machine.state().durable = LogIndex(9);
    let without_store = Ports::default().single().bootstrap_from(membership(1), imported);
    for (node, expected) in [
        (without_store, "needs a snapshot store"),
        (founder(&Hub::new(), 1, 1), "has applied up to entry 9"),
    ] {
        let error = node.state_machine(machine.clone()).start().await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(machine.commands(), [""; 0]);
}

/// Otherwise two founders that have lost their disks would begin again, without the writes that the third one has.
#[tokio::test]
async fn first_election_after_a_first_state_needs_every_voter() {
    let hub = Hub::new();
    let start = async |id| {
        let config = config(id, |settings| settings.first_election = FirstElection::EveryVoter);
        founder(&hub, id, 3).config(config).start().await.unwrap()
    };
    // The later founder has the higher term, and so gets the pre-vote of the other one.
    let (_second, first) = (start(2).await, start(1).await);
    first.campaign().await;
    within(async { while first.status().await.counters.messages_received == 0 {} }).await;
    assert_eq!(first.status().await.raft.role, RoleKind::PreCandidate);
    let _third = start(3).await;
    first.campaign().await;
    within(first.leading()).await.unwrap();
}

/// Its log and that of the leader begin with the same entry, and its state is another one.
#[tokio::test]
async fn founder_that_lost_its_disk_and_bootstraps_again_gets_a_snapshot() {
    let (hub, machine) = (Hub::new(), Machine::default());
    let (node, incarnation) = (NodeId(3), Incarnation(INCARNATION.get() + 1));
    let config = config(3, |_| {});
    let config =
        Config::new(Identity { incarnation, ..config.identity() }, 3, (*config).clone()).unwrap();
    let again = founder(&hub, 3, 3).config(config).state_machine(machine.clone());
    let again = again.bootstrap_from(membership(3), |_| Ok(Box::new(bytes("other\n"))));
    // After a later start its term would depose the leader, and these nodes have no election timeout.
    let replaced = again.start().await.unwrap();

    let _second = founder(&hub, 2, 3).start().await.unwrap();
    let leader = leader(founder(&hub, 1, 3)).await;
    let replacement = MembershipChange::Replace { node, incarnation };
    within(leader.change_membership(replacement, None)).await.unwrap();
    let later = within(leader.propose_entry(bytes("later"))).await.unwrap();
    replaced.wait_for_applied(later.index, WAIT_MAX).await.unwrap();
    assert_eq!(machine.commands(), ["imported", "later"]);
}
