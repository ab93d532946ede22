//! How founders begin a cluster, and the bootstrap fingerprint that a node gives its transport.

use std::path::Path;
use std::sync::mpsc;

use raft_core::ports::{BootstrapFingerprint, LogStore, PeerRefusal};
use raft_core::{
    ClusterId, Entry, HardState, Identity, Incarnation, LogId, LogIndex, Membership, NodeId,
    Persist, Settings, Term,
};
use raft_server_node::{NewCluster, NodeBuilder, NodeHandle, SnapshotOptions, StartError};
use raft_storage::{FileLogOptions, FileLogStore, MemLogStore, MemSnapshotStore, new_identity};
use raft_transport_mem::Hub;

use super::cluster::{WAIT_MAX, bytes};
use super::machine::Machine;
use super::site::Site;
use super::threaded::{patient, within};

fn voters(count: u64) -> Membership {
    Membership::of_voters((1..=count).map(NodeId))
}

/// Returns the node, and the fingerprint that its transport was given.
async fn start(
    (hub, directory): (&Hub, &Path),
    node: u64,
    founders: Membership,
) -> (NodeHandle, Option<BootstrapFingerprint>) {
    let (log, hub) = (directory.join(node.to_string()), hub.clone());
    let (store, identity) =
        FileLogStore::open_node(log, ClusterId(1), NodeId(node), FileLogOptions::default())
            .expect("the log opens");
    let (stated, fingerprint) = mpsc::channel();
    let builder = patient(identity)
        .bootstrap(founders)
        .state_machine(Machine::default())
        .store(store)
        .connect(move |inbox| {
            stated.send(inbox.bootstrap_fingerprint())?;
            Ok(hub.join(identity, inbox))
        });
    let node = builder.start().await.expect("the node starts");
    (node, fingerprint.try_recv().expect("the transport was started"))
}

#[tokio::test]
async fn founders_of_different_memberships_refuse_each_other() {
    let (hub, directory) = (Hub::new(), tempfile::tempdir().unwrap());
    let (one, _) = start((&hub, directory.path()), 1, voters(2)).await;
    let (two, _) = start((&hub, directory.path()), 2, voters(3)).await;
    // The hub reports a refusal before the start returns.
    for (node, by) in [(one, NodeId(2)), (two, NodeId(1))] {
        let refusal = node.status().await.refused_by.get(&by).map(|by| by.refusal);
        assert_eq!(refusal, Some(PeerRefusal::OtherBootstrap), "by node {by}");
    }
}

/// A program may pass its present members to `bootstrap` at each start.
#[tokio::test]
async fn restart_takes_the_fingerprint_from_the_log() {
    let (hub, directory) = (Hub::new(), tempfile::tempdir().unwrap());
    let (one, first) = start((&hub, directory.path()), 1, voters(2)).await;
    let (_two, _) = start((&hub, directory.path()), 2, voters(2)).await;
    one.propose_within(bytes("a"), WAIT_MAX).await.unwrap();
    within(one.membership().wait_for(|it| it.membership.incarnation(NodeId(2)).is_some()))
        .await
        .unwrap();
    within(one.shutdown()).await;
    let (_one, second) = start((&hub, directory.path()), 1, voters(3)).await;
    assert_eq!([first, second], [Some(BootstrapFingerprint::of(&voters(2))); 2]);
}

/// Two founders could acknowledge a write. If one lost its disk, it would elect a leader without that write together with
/// the third, which has never run.
#[tokio::test(start_paused = true)]
async fn default_settings_elect_no_first_leader_without_every_founder() {
    let mut site = Site::default();
    site.settings = Some(Settings::default());
    let create = || NewCluster::empty(voters(3));
    for id in [1, 2] {
        site.start(id, |node| node.create_cluster(create())).await;
    }
    assert!(!site.writes(1).await && !site.writes(2).await);

    site.start(3, |node| node.create_cluster(create())).await;
    let leader = site.nodes[&3].wait_for_leader(WAIT_MAX).await.unwrap();
    site.write(leader.get(), "a").await;
}

fn with_constant(log: &MemLogStore) -> NodeBuilder {
    let identity =
        Identity { incarnation: Incarnation(7), ..new_identity(ClusterId(1), NodeId(1)) };
    patient(identity)
        .state_machine(Machine::default())
        .store(log.restarted())
        .snapshots(SnapshotOptions::new(MemSnapshotStore::new()))
        .connect(move |inbox| Ok(Hub::new().join(identity, inbox)))
}

/// Its next empty log would have the same incarnation, and vote for this one.
#[tokio::test]
async fn empty_log_refuses_a_constant_incarnation_however_it_begins() {
    let ways: [fn(NodeBuilder) -> NodeBuilder; 5] = [
        |joining| joining,
        |node| node.bootstrap(voters(1)),
        |node| node.bootstrap_from(voters(1), |machine| machine.capture()),
        |node| node.create_cluster(NewCluster::empty(voters(1))),
        |node| node.create_cluster(NewCluster::empty(voters(1)).term_floor(Term(9))),
    ];
    for (way, begin) in ways.into_iter().enumerate() {
        let log = MemLogStore::new();
        let refused = begin(with_constant(&log)).start().await.map(drop);
        let is_named = matches!(refused, Err(StartError::ConstantIncarnation(Incarnation(7))));
        assert!(is_named, "way {way}: {refused:?}");
        assert_eq!(log.restarted().recover().unwrap().memberships, [], "way {way}");
    }
}

#[tokio::test]
async fn constant_incarnation_starts_only_with_the_entry_of_a_leader() {
    let mut log = MemLogStore::new();
    let hard_state = Some(HardState { term: Term(1), ..HardState::default() });
    let first = Persist { hard_state, ..Persist::bootstrap(voters(1)) };
    log.persist(std::slice::from_ref(&first)).unwrap();
    let refused = with_constant(&log).start().await.map(drop);
    assert!(matches!(refused, Err(StartError::ConstantIncarnation(_))), "{refused:?}");

    let entries = vec![Entry::empty(LogId::new(Term(1), LogIndex(1)))].into();
    log.restarted().persist(&[Persist { reset: None, entries, ..first }]).unwrap();
    let node = with_constant(&log).start().await.unwrap();
    node.propose_within(bytes("a"), WAIT_MAX).await.unwrap();
}
