//! Clusters that are created explicitly, backups, restores, and the recovery from a lost quorum.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use raft_core::ports::{LogStore, PeerAddress, StateMachine};
use raft_core::{
    ClusterId, Entry, HardState, Incarnation, LogId, LogIndex, MemberInfo, Membership, NodeId,
    Persist, Term, recording,
};
use raft_server_node::recovery::{
    Force, LogTail, Part, RecoveryMark, RecoveryRequest, StoppedLog, TERM_FLOOR_MAX, first_change,
};
use raft_server_node::{
    BackupError, CapturedState, Moment, NewCluster, NodeBuilder, NodeHandle, Origin,
    RecordingOptions, SnapshotOptions, SnapshotRequestError, StartError, Survivor,
};
use raft_storage::{
    FileLogOptions, FileLogStore, FileSnapshotStore, MemLogStore, new_identity, open_snapshot_file,
};
use raft_transport_mem::Hub;
use tempfile::tempdir;

use super::cluster::{A_WHILE, WAIT_MAX, bytes, led, nodes, with_queues, write_all};
use super::machine::Machine;
use super::threaded::{patient, within};

fn voters(count: u64) -> Membership {
    Membership::of_voters((1..=count).map(NodeId))
}

/// A node with its stores in a directory.
fn member(hub: &Hub, directory: &Path, node: u64, machine: &Machine) -> NodeBuilder {
    let (log, options) = (directory.join("log"), FileLogOptions::default());
    let (store, identity) =
        FileLogStore::open_node(log, ClusterId(1), NodeId(node), options).unwrap();
    let snapshots = FileSnapshotStore::open(directory.join("snapshots"), identity).unwrap();
    let hub = hub.clone();
    patient(identity)
        .peers((1..=3).map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
        .state_machine(machine.clone())
        .store(store)
        .snapshots(SnapshotOptions::new(snapshots))
        .connect(move |inbox| Ok(hub.join(identity, inbox)))
}

fn alone(directory: &Path) -> NodeBuilder {
    member(&Hub::new(), directory, 1, &Machine::default())
}

async fn create(directory: &Path, cluster: NewCluster) -> Result<NodeHandle, StartError> {
    alone(directory).create_cluster(cluster).start().await
}

/// The only voter of a new cluster, which has applied these commands.
async fn with_commands(directory: &Path, commands: &[&str]) -> NodeHandle {
    let node = create(directory, NewCluster::empty(voters(1))).await.unwrap();
    for command in commands {
        node.propose_within(bytes(command), WAIT_MAX).await.unwrap();
    }
    node
}

fn with_state(founders: u64, state: &'static str) -> NewCluster {
    NewCluster::from_state(voters(founders), move |_| Ok(Box::new(bytes(state))))
}

fn text_of(mut state: CapturedState) -> String {
    String::from_utf8(state.source.read_to_end(100).unwrap()).unwrap()
}

async fn token(node: &NodeHandle) -> Term {
    node.campaign().await;
    within(node.leading()).await.unwrap().term()
}

fn first_membership(directory: &Path) -> Membership {
    let (log, options) = (directory.join("log"), FileLogOptions::default());
    let (mut store, _) = FileLogStore::open_node(log, ClusterId(1), NodeId(1), options).unwrap();
    store.recover().unwrap().memberships.remove(0).1
}

/// Otherwise the step could stay in the code of every start, and run again after the loss of a disk.
#[tokio::test]
async fn cluster_is_created_only_once() {
    let directory = tempdir().unwrap();
    with_commands(directory.path(), &["a"]).await.shutdown().await;
    let again = create(directory.path(), NewCluster::empty(voters(1))).await;
    assert!(matches!(again, Err(StartError::NotEmpty)), "{again:?}");
    let restarted = alone(directory.path()).start().await.unwrap();
    assert_eq!(restarted.propose_within(bytes("b"), WAIT_MAX).await.unwrap(), "2");
}

/// The second founder never starts, so there is no leader.
#[tokio::test]
async fn only_the_same_creation_is_repeated_before_the_first_leader() {
    let directory = tempdir().unwrap();
    let path = directory.path();
    let unreachable = alone(path).transport(|_| Err("the port is in use".into()));
    assert!(unreachable.create_cluster(with_state(2, "a\n")).start().await.is_err());
    for other in [with_state(2, "b\n"), with_state(3, "a\n"), NewCluster::empty(voters(2))] {
        let refused = create(path, other).await;
        assert!(matches!(refused, Err(StartError::NotEmpty)), "{refused:?}");
    }
    let node = create(path, with_state(2, "a\n").term_floor(TERM_FLOOR_MAX)).await.unwrap();
    assert_eq!(node.leadership().term, TERM_FLOOR_MAX);
    assert_eq!(text_of(node.capture().await.unwrap()), "a\n");
}

#[tokio::test]
async fn invalid_creation_leaves_the_log_empty() {
    let (directory, other) = (tempdir().unwrap(), Membership::of_voters([NodeId(2)]));
    let (membership, source) = ((LogIndex::ZERO, voters(1)), Box::new(bytes("")));
    let empty = CapturedState { last: LogId::ORIGIN, membership, source };
    for (cluster, expected) in [
        (NewCluster::empty(other), "node 1 is not among the founders"),
        (NewCluster::empty(voters(1)).term_floor(Term(u64::MAX)), "leaves too few terms"),
        (NewCluster::from_backup(voters(1), empty), "the backup has no entry"),
    ] {
        let error = create(directory.path(), cluster).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let cluster = NewCluster::empty(voters(1)).term_floor(Term(40));
    assert_eq!(token(&create(directory.path(), cluster).await.unwrap()).await, Term(41));
}

/// A program may pass the membership of a running cluster, whose record is that of another history.
#[tokio::test]
async fn only_an_explicit_creation_has_an_origin() {
    type Begin = fn(NodeBuilder, Membership) -> NodeBuilder;
    let ways: [(Begin, _); 4] = [
        (|node, founders| node.create_cluster(NewCluster::empty(founders)), Some(Origin::EMPTY)),
        (|node, _| node.create_cluster(with_state(2, "a\n")), Some(Origin::STATE)),
        (NodeBuilder::bootstrap, None),
        (|node, founders| node.bootstrap_from(founders, |machine| machine.capture()), None),
    ];
    for (begin, origin) in ways {
        let directory = tempdir().unwrap();
        let node = begin(alone(directory.path()), Origin(77).mark(voters(2)));
        node.start().await.unwrap().shutdown().await;
        let expected = origin.map_or_else(|| voters(2), |origin| origin.mark(voters(2)));
        assert_eq!(first_membership(directory.path()), expected);
    }
}

/// The backup knows neither the terms that came after it, nor those of its first restore.
#[tokio::test]
async fn fencing_tokens_rise_when_an_old_backup_is_restored_again_and_again() {
    let directory = tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let old = with_commands(&path("old"), &["a"]).await;
    old.save_backup(path("backup"), WAIT_MAX).await.unwrap();
    let mut node = old;
    for attempt in ["first", "second", "implicit"] {
        for _ in 0..3 {
            node.step_down().await;
            token(&node).await;
        }
        let (highest, machine) = (token(&node).await, Machine::default());
        node.shutdown().await;
        let backup = CapturedState::open(path("backup")).unwrap();
        let new = member(&Hub::new(), &path(attempt), 1, &machine);
        let new = match attempt {
            "implicit" => new.bootstrap_from(voters(1), |_| Ok(backup.source)),
            _ => new.create_cluster(NewCluster::from_backup(voters(1), backup)),
        };
        node = new.recording(RecordingOptions::in_memory()).start().await.unwrap();
        assert!(token(&node).await > highest, "{attempt}: {:?} after {highest}", node.leadership());
        assert_eq!(machine.commands(), ["a"]);
    }
    let recorded = recording::read(node.recording(Moment::Now).await.unwrap().into()).unwrap();
    assert_eq!(recorded.parts[0].verify().unwrap().term(), node.leadership().term);
}

/// A follower applies later than its leader.
#[test]
fn backup_has_every_acknowledged_write_or_fails() {
    let never = Duration::from_secs(3600);
    let (mut c, _) = led(with_queues(nodes(3), |queues| queues.apply_delay_max = never)
        .follower_reads(raft_core::FollowerReads::ReadIndex));
    write_all(&mut c, ["a", "b"]);
    let follower = c.node_handle(2);
    assert_eq!(text_of(c.block_on(follower.backup(WAIT_MAX)).unwrap()), "a\nb\n");
    c.block(2);
    write_all(&mut c, ["c"]);
    let refused = c.block_on(follower.backup(A_WHILE));
    assert!(matches!(refused, Err(BackupError::NotCurrent(_))), "{refused:?}");
}

#[tokio::test]
async fn node_without_the_data_of_its_cluster_is_not_captured() {
    let (hub, directory) = (Hub::new(), tempdir().unwrap());
    let node = |name: &str, id| member(&hub, &directory.path().join(name), id, &Machine::default());
    let found = |name, id| node(name, id).bootstrap_from(voters(2), |_| Ok(Box::new(bytes("a\n"))));
    let (one, two) = (found("1", 1).start().await.unwrap(), found("2", 2).start().await.unwrap());
    one.propose_within(bytes("b"), WAIT_MAX).await.unwrap();
    let mut membership = one.membership();
    within(membership.wait_for(|it| it.membership.incarnation(NodeId(2)).is_some())).await.unwrap();
    // Node 1 refuses another incarnation once that membership is committed.
    one.propose_within(bytes("c"), WAIT_MAX).await.unwrap();
    two.shutdown().await;

    let wiped = found("wiped", 2).start().await.unwrap();
    within(async {
        while wiped.exclusion().is_none() {
            wiped.status().await;
        }
    })
    .await;
    let joining = node("3", 3).start().await.unwrap();
    let unled =
        create(&directory.path().join("unled"), NewCluster::empty(voters(2))).await.unwrap();
    for node in [wiped, joining, unled] {
        assert_eq!(node.capture().await.map(text_of), Err(SnapshotRequestError::NoData));
    }
}

#[tokio::test]
async fn backup_file_has_no_record_replaces_no_file_and_is_verified() {
    let directory = tempdir().unwrap();
    let (data, file) = (directory.path().join("data"), directory.path().join("backup"));
    let node = with_commands(&data, &["a"]).await;
    let mut backup = node.backup(WAIT_MAX).await.unwrap();
    assert!(!backup.membership.1.has_record());
    backup.membership.1 = Origin::EMPTY.mark(voters(1));
    backup.save(&file).unwrap();
    assert_eq!(open_snapshot_file(&file).unwrap().metadata().membership.1, voters(1));
    for (path, expected) in
        [(file.clone(), "exists already"), (data.join("a/b"), "no such directory")]
    {
        let error = node.save_backup(path, WAIT_MAX).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(CapturedState::open(&data).unwrap_err().to_string().contains("no such file"));

    let mut content = fs::read(&file).unwrap();
    let data_at = content.windows(2).rposition(|it| it == b"a\n").unwrap();
    content[data_at] ^= 1;
    fs::write(&file, content).unwrap();
    let damaged = NewCluster::from_backup(voters(1), CapturedState::open(&file).unwrap());
    let refused = create(&directory.path().join("new"), damaged).await;
    assert!(matches!(refused, Err(StartError::FirstState(_))), "{refused:?}");
}

#[tokio::test]
async fn survivor_gives_its_snapshot_and_its_log_and_keeps_them() {
    let directory = tempdir().unwrap();
    let (old, new) = (directory.path().join("old"), directory.path().join("new"));
    let node = with_commands(&old, &["a"]).await;
    node.compact().await.unwrap();
    node.propose(bytes("b")).await.unwrap();
    assert!(Survivor::in_directory(&old).is_err(), "it runs");
    node.shutdown().await;

    let survivor = Survivor::in_directory(&old).unwrap();
    let salvaged = survivor.salvage(Machine::default(), Machine::default()).unwrap();
    let recovered = create(&new, NewCluster::from_backup(voters(1), salvaged)).await.unwrap();
    for node in [recovered, alone(&old).start().await.unwrap()] {
        assert_eq!(text_of(node.backup(WAIT_MAX).await.unwrap()), "a\nb\n");
    }
}

#[tokio::test]
async fn history_without_a_command_is_not_salvaged() {
    let directory = tempdir().unwrap();
    let node = with_commands(directory.path(), &[]).await;
    let id = within(node.history().wait_for(|it| it.id.is_some())).await.unwrap().id;
    node.shutdown().await;
    let survivor = Survivor::in_directory(&directory).unwrap();
    assert_eq!(survivor.history(), id);
    let salvaged = survivor.salvage(Machine::default(), Machine::default());
    assert!(matches!(salvaged, Err(BackupError::NoData)));
}

/// The other two are a majority, and start as the program does with an empty directory.
#[tokio::test]
async fn restored_founder_does_not_take_the_state_of_others_that_were_not_restored() {
    let (directory, hub) = (tempdir().unwrap(), Hub::new());
    let old = with_commands(&directory.path().join("old"), &["saved"]).await;
    let restored = NewCluster::from_backup(voters(3), old.backup(WAIT_MAX).await.unwrap());
    let machine = Machine::default();
    let founder =
        |node: u64, machine| member(&hub, &directory.path().join(node.to_string()), node, machine);
    let first = founder(1, &machine).create_cluster(restored).start().await.unwrap();
    let (others, mut seeded) = ([2, 3].map(|node| (node, Machine::default())), Vec::new());
    for (node, machine) in &others {
        let seed =
            founder(*node, machine).bootstrap_from(voters(3), |_| Ok(Box::new(bytes("seed\n"))));
        seeded.push(seed.start().await.unwrap());
    }
    within(first.history().wait_for(|it| !it.others.is_empty())).await.unwrap();
    assert_eq!(machine.commands(), ["saved"]);
}

/// The log of one of three voters. It begins after entry 2, and its two commands are not known to be committed.
fn log_of_a_survivor() -> MemLogStore {
    let id = |index| LogId::new(Term(3), LogIndex(index));
    let first = first_change(id(2), Origin::EMPTY.mark(voters(3)), Term(4));
    let entries = vec![Entry::command(id(3), bytes("b")), Entry::command(id(4), bytes("c"))].into();
    let mut log = MemLogStore::new();
    log.persist(&[first.clone(), Persist { reset: None, entries, ..first }]).unwrap();
    log
}

/// Its cluster may return after all, and replace those entries.
#[test]
fn state_machine_on_disk_gets_no_entry_that_may_be_uncommitted() {
    let (log, kept) = (log_of_a_survivor(), Machine::default());
    kept.clone().restore(LogId::ORIGIN, &mut bytes("a\n")).unwrap();
    kept.state().durable = LogIndex(2);
    let salvage = |log: &MemLogStore, machine: &Machine, scratch: &Machine| {
        Survivor::new(log.restarted())?.salvage(machine.clone(), scratch.clone()).map(text_of)
    };
    let new = Machine::default;
    assert_eq!(salvage(&log, &kept, &new()).unwrap(), "a\nb\nc\n");
    assert!(matches!(salvage(&log, &new(), &kept), Err(BackupError::ScratchNotEmpty(_))));
    assert_eq!(kept.commands(), ["a"]);
    assert!(matches!(salvage(&log, &new(), &new()), Err(BackupError::Diverged(_))));
    let mut wiped = MemLogStore::new();
    wiped.persist(&[Persist::bootstrap(voters(3))]).unwrap();
    assert!(matches!(salvage(&wiped, &new(), &new()), Err(BackupError::NoData)));
}

#[test]
fn survivors_of_a_recovery_in_place_share_an_origin_and_keep_the_record() {
    let stores = [log_of_a_survivor(), log_of_a_survivor()];
    let read = |node: u64, mark| {
        let mut identity = new_identity(ClusterId(1), NodeId(node));
        identity.incarnation = Incarnation(node);
        let store = Box::new(stores[usize::from(node == 2)].restarted());
        StoppedLog::read(store, identity, mark, LogIndex(2), &[]).unwrap()
    };
    let recover = |mut log: StoppedLog, other: &StoppedLog, survivors: &[u64], term_floor| {
        let survivors = survivors.iter().map(|&it| (NodeId(it), MemberInfo::default())).collect();
        let (others, force) = (vec![other.report().clone()], Force::Yes);
        let request = RecoveryRequest { survivors, others, force, first_command: None, term_floor };
        let plan = log.plan(&request).unwrap();
        log.append(&plan, &request).unwrap();
        (plan.part, log.mark_after(&plan, &request))
    };
    let (none, floor) = (RecoveryMark::default(), Term(1 << 40));
    let terms = stores[0].restarted().recover().unwrap().terms;
    assert_eq!(read(1, none).report().tail, LogTail::of(&terms, LogIndex(2)));
    let (part, mark) = recover(read(2, none), &read(1, none), &[1, 2], floor);
    assert_eq!(part, Part::Leads { index: 5, term: floor.get() });
    assert_eq!(Origin::read(&read(2, mark).membership()), Some(Origin::EMPTY));
    let follower = recover(read(1, none), &read(2, mark), &[1, 2], Term(0));
    assert_eq!(follower, (Part::Follows { node: 2 }, mark));

    assert_eq!(recover(read(2, mark), &read(1, mark), &[1, 2], floor.next()), (part, mark));
    let HardState { term, .. } = stores[1].hard_state();
    assert_eq!((term, stores[1].last().index), (floor.next(), LogIndex(5)));
    let (_, other) = recover(read(1, none), &read(2, none), &[1], floor);
    assert!(other.origin.is_some() && other.origin != mark.origin);
}
