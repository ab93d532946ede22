//! The snapshot stores of many groups.

use std::fs;
use std::sync::Arc;

use raft_core::ports::{
    SnapshotError, SnapshotMetadata, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use raft_core::{GroupId, Identity, Incarnation, LogId, LogIndex, Membership};
use raft_storage::conformance::snapshots::SnapshotStoreFactory;
use raft_storage::shared_log::HOST_GROUP;
use raft_storage::{
    FileSnapshotStore, FileSnapshotStores, MemSnapshotStores, OpenError, SnapshotStores,
};
use tempfile::TempDir;

use crate::directory::IDENTITY;
use crate::history::{id, voters};

const HOST: Identity = Identity { group: HOST_GROUP, ..IDENTITY };

/// The suite needs a type that is a store.
struct OfGroup(Arc<dyn SnapshotStore>);

type Writer = Result<Box<dyn SnapshotWriter>, SnapshotError>;

impl SnapshotStore for OfGroup {
    raft_core::without! { set_aside }

    fn list(&self) -> Vec<SnapshotMetadata> {
        self.0.list()
    }

    fn create(&self, last: LogId, membership: (LogIndex, Membership)) -> Writer {
        self.0.create(last, membership)
    }

    fn receive(&self, metadata: &SnapshotMetadata) -> Writer {
        self.0.receive(metadata)
    }

    fn prepare_reception(&self, metadata: &SnapshotMetadata) -> Result<u64, SnapshotError> {
        self.0.prepare_reception(metadata)
    }

    fn open(&self, last: LogId) -> Result<Option<Box<dyn SnapshotReader>>, SnapshotError> {
        self.0.open(last)
    }

    fn remove(&self, last: LogId) -> Result<(), SnapshotError> {
        self.0.remove(last)
    }

    fn remove_before(&self, index: LogIndex) -> Result<(), SnapshotError> {
        self.0.remove_before(index)
    }
}

struct OnDisk(TempDir);

impl SnapshotStoreFactory for OnDisk {
    type Store = OfGroup;

    fn open(&mut self) -> OfGroup {
        let stores = FileSnapshotStores::open(&self.0, HOST).unwrap();
        OfGroup(stores.of_group(GroupId(3), Incarnation(4)).unwrap())
    }

    fn receptions_take_space(&self) -> bool {
        true
    }
}

raft_storage::snapshot_store_suite!(OnDisk(TempDir::new().unwrap()));

fn begin(store: &dyn SnapshotStore, index: u64) -> Writer {
    store.create(id(1, index), (LogIndex(0), voters(&[1])))
}

fn check_groups_are_apart<S: SnapshotStores>(open: impl Fn() -> S) {
    let keys = [(2, 1), (2, 2), (10, 1)].map(|(group, it)| (GroupId(group), Incarnation(it)));
    let stores = open();
    stores.of_group(GroupId(5), Incarnation(1)).unwrap();
    for (index, (group, incarnation)) in (1..).zip(keys) {
        let writer = begin(&*stores.of_group(group, incarnation).unwrap(), index).unwrap();
        let again = stores.of_group(group, incarnation).unwrap();
        assert!(matches!(begin(&*again, index), Err(SnapshotError::Busy(_))));
        writer.finish().unwrap();
    }
    assert_eq!(stores.list().unwrap(), keys);
    for _ in 0..2 {
        stores.remove(keys[0].0, keys[0].1).unwrap();
    }
    drop(stores);
    let stores = open();
    assert_eq!(stores.list().unwrap(), keys[1..]);
    let latest = keys.map(|(group, it)| Some(stores.of_group(group, it).unwrap().latest()?.last));
    assert_eq!(latest, [None, Some(id(1, 2)), Some(id(1, 3))]);
}

/// A group that is created again must not start from the state of its predecessor.
#[test]
fn each_incarnation_of_a_group_has_its_own_snapshots() {
    let (directory, memory) = (TempDir::new().unwrap(), MemSnapshotStores::new());
    check_groups_are_apart(|| FileSnapshotStores::open(&directory, HOST).unwrap());
    check_groups_are_apart(|| memory.restarted());
}

/// Most groups never take a snapshot, and a late one must not bring a removed group back.
#[test]
fn group_has_a_directory_from_its_first_snapshot_to_its_removal() {
    let directory = TempDir::new().unwrap();
    let stores = FileSnapshotStores::open(&directory, HOST).unwrap();
    let store = stores.of_group(GroupId(3), Incarnation(4)).unwrap();
    store.remove_before(LogIndex(9)).unwrap();
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 2, "the lock and the identity");
    begin(&*store, 1).unwrap().finish().unwrap();
    assert!(directory.path().join("3-4/1-1.snapshot").exists());
    let late = begin(&*store, 2).unwrap();
    stores.remove(GroupId(3), Incarnation(4)).unwrap();
    assert!(late.finish().is_err());
    assert!(begin(&*store, 3).is_err());
    assert_eq!((store.list(), stores.list().unwrap()), (vec![], vec![]));
}

/// The subdirectories have neither a lock nor an identity.
#[test]
fn directory_in_use_or_of_another_owner_is_refused() {
    let directory = TempDir::new().unwrap();
    let open = |identity| FileSnapshotStores::open(&directory, identity);
    let store = open(HOST).unwrap().of_group(GroupId(3), Incarnation(4)).unwrap();
    assert!(matches!(open(HOST), Err(OpenError::Locked { .. })));
    drop(store);
    let other = Identity { incarnation: Incarnation(2), ..HOST };
    assert!(matches!(open(other), Err(OpenError::OtherIdentity { .. })));
    FileSnapshotStore::open(&directory, HOST).unwrap_err();
}
