//! Staging, syncing, and what is refused.

use raft_core::ports::{LogStore, StoreError};
use raft_core::{Entry, GroupId, HardState, Incarnation, LogIndex, NodeId, Persist, Term};
use raft_storage::shared_log::{HOST_GROUP, SharedLog};
use raft_storage::{FileLogOptions, FileLogStore, MemLogStore};
use tempfile::TempDir;

use super::disk::{Disk, found, tiny_slack};
use crate::history::{append, id, replace, voters};
use crate::setup::IDENTITY;

const ONE: GroupId = GroupId(1);
const TWO: GroupId = GroupId(2);

/// Groups from 1 on with three staged entries each.
fn with_groups(disk: &Disk, count: u64) -> SharedLog {
    let mut log = disk.open();
    for group in (1..=count).map(GroupId) {
        log.create(group, Incarnation(5)).unwrap();
        log.persist(group, &append(1, 1, 3)).unwrap();
    }
    log
}

/// That is the purpose of the shared log.
#[test]
fn changes_of_many_groups_take_one_sync() {
    let disk = Disk::default();
    let mut log = with_groups(&disk, 1_000);
    assert_eq!((disk.state().persists, found(&log, ONE).1), (0, vec![]));
    log.sync().unwrap();
    log.sync().unwrap();
    assert_eq!(disk.state().persists, 1);
    assert_eq!(found(&disk.open(), GroupId(1_000)).1, append(1, 1, 3).entries[..]);
}

/// Also one that only the next recovery would refuse.
#[test]
fn invalid_change_stops_no_group() {
    let disk = Disk::default();
    let mut log = with_groups(&disk, 2);
    log.destroy(TWO).unwrap();
    log.sync().unwrap();
    let before = found(&log, ONE);
    let state = |term, commit| Some(HardState { term: Term(term), voted_for: None, commit });
    let mut membership = voters(&[1]);
    membership.learners.insert(NodeId(1));
    let entries = vec![Entry::membership(id(1, 4), membership)].into();
    let outcomes = [
        log.persist(ONE, &append(1, 5, 5)),
        log.persist(ONE, &Persist { hard_state: state(0, LogIndex(0)), ..replace(2, 2, 5) }),
        log.persist(ONE, &Persist { hard_state: None, ..append(2, 4, 5) }),
        log.persist(ONE, &Persist { hard_state: state(2, LogIndex(6)), ..append(2, 4, 5) }),
        log.persist(ONE, &Persist { entries, ..append(1, 4, 4) }),
        log.compact(ONE, id(1, 4)),
        log.create(ONE, Incarnation(6)),
        log.create(TWO, Incarnation(5)),
        log.create(HOST_GROUP, Incarnation(5)),
        log.persist(TWO, &append(1, 4, 4)),
        log.compact(TWO, id(1, 1)),
        log.destroy(TWO),
    ];
    for (number, outcome) in outcomes.iter().enumerate() {
        assert!(matches!(outcome, Err(StoreError::Invalid(_))), "{number}: {outcome:?}");
    }
    assert!(!log.has_staged());
    assert_eq!(found(&log, ONE), before);
    log.persist(ONE, &append(1, 4, 4)).unwrap();
    log.create(TWO, Incarnation(6)).unwrap();
    log.sync().unwrap();
    assert_eq!(found(&disk.open(), ONE).1.len(), 4);
}

/// A second sync could succeed without writing what the first has lost.
#[test]
fn after_a_failed_sync_everything_is_refused() {
    let disk = Disk::default();
    let mut log = with_groups(&disk, 1);
    disk.state().is_full = true;
    assert!(matches!(log.sync(), Err(StoreError::Io { .. })));
    disk.state().is_full = false;
    let read = log.reader(ONE).read(LogIndex(1), LogIndex(1), 1).map(drop);
    for outcome in [log.sync(), log.clean(), log.destroy(ONE), log.create(TWO, 1.into()), read] {
        assert!(matches!(outcome, Err(StoreError::Poisoned(_))), "{outcome:?}");
    }
}

/// A late read of a destroyed group must not return entries of its successor.
#[test]
fn reader_is_bound_to_its_incarnation() {
    let mut log = with_groups(&Disk::default(), 1);
    let mut reader = log.reader(ONE);
    log.destroy(ONE).unwrap();
    log.create(ONE, Incarnation(6)).unwrap();
    log.persist(ONE, &append(2, 1, 3)).unwrap();
    log.sync().unwrap();
    assert_eq!(reader.read(LogIndex(1), LogIndex(3), u64::MAX).unwrap(), []);
}

/// A host that stops must be able to start again while a read is still queued.
#[test]
fn reader_does_not_keep_the_directory_locked() {
    let directory = TempDir::new().unwrap();
    let options = FileLogOptions::default();
    let open = || FileLogStore::open_host(&directory, IDENTITY.cluster, IDENTITY.node, options);
    let (store, identity) = open().unwrap();
    let mut reader = SharedLog::open(Box::new(store), tiny_slack()).unwrap().reader(ONE);
    assert_eq!((open().unwrap().1, identity.group), (identity, HOST_GROUP));
    reader.read(LogIndex(1), LogIndex(1), 1).unwrap_err();
}

/// Each would take the entries of the other for its own.
#[test]
fn hosts_and_single_nodes_refuse_the_directories_of_each_other() {
    let (of_host, of_node) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (cluster, node, options) = (IDENTITY.cluster, IDENTITY.node, FileLogOptions::default());
    FileLogStore::open_host(&of_host, cluster, node, options).unwrap();
    FileLogStore::open_node(&of_node, cluster, node, options).unwrap();
    let error = FileLogStore::open_node(&of_host, cluster, node, options).unwrap_err().to_string();
    assert!(error.contains("a single node cannot use the directory of a host"), "{error}");
    let error = FileLogStore::open_host(&of_node, cluster, node, options).unwrap_err().to_string();
    assert!(error.contains("cannot use the directory of a single node"), "{error}");
}

/// A store in memory, or of another crate, has no identity that shows it.
#[test]
fn log_of_a_single_node_is_refused() {
    let vote = HardState { term: Term(1), voted_for: Some(NodeId(1)), commit: LogIndex(0) };
    let only = |entry| Persist { entries: vec![entry].into(), ..append(1, 1, 0) };
    for (change, expected) in [
        (Persist::bootstrap(voters(&[1])), "a membership, so it is the log of a single node"),
        (Persist { hard_state: Some(vote), ..append(1, 1, 0) }, "a vote"),
        (append(2, 1, 0), "a term after the first"),
        (only(Entry::empty(id(1, 1))), "not the log of a host"),
        (only(Entry::command(id(1, 1), "put".into())), "not the log of a host"),
    ] {
        let mut store = MemLogStore::new();
        store.persist(&[change]).unwrap();
        let error = SharedLog::open(Box::new(store), tiny_slack()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// A host has a hundred thousand of them.
#[test]
fn idle_group_takes_a_few_hundred_bytes() {
    const GROUPS: u64 = 1_500;
    let disk = Disk::default();
    with_groups(&disk, GROUPS).sync().unwrap();
    let mut log = None;
    let bytes = allocation_counter::measure(|| log = Some(disk.open())).bytes_current;
    assert!(bytes.unsigned_abs() < 600 * GROUPS, "{bytes} bytes");
}
