//! The conformance suite of snapshot stores on our own, and files after crashes and damage.

mod damage;
mod file;
#[cfg(unix)]
mod file_sets;
mod groups;
mod receptions;
mod removal;

mod mem {
    use raft_core::ports::SnapshotStore;
    use raft_storage::MemSnapshotStore;
    use raft_storage::conformance::snapshots::SnapshotStoreFactory;

    use crate::history::{id, voters};

    #[derive(Default)]
    struct InMemory(MemSnapshotStore);

    impl SnapshotStoreFactory for InMemory {
        type Store = MemSnapshotStore;

        fn open(&mut self) -> MemSnapshotStore {
            self.0.restarted()
        }
    }

    raft_storage::snapshot_store_suite!(InMemory::default());

    /// The last entry of the snapshot is its membership.
    #[test]
    fn clone_is_an_independent_copy() {
        let original = MemSnapshotStore::new();
        let last = id(1, 3);
        let writer = original.create(last, (last.index, voters(&[1]))).expect("begins");
        let written = writer.finish().expect("publishes");
        let fork = original.clone();
        assert_eq!(fork.list(), [written]);
        fork.remove(last).expect("removes");
        assert_eq!(original.list().len(), 1);
    }
}

mod files {
    use raft_storage::FileSnapshotStore;
    use raft_storage::conformance::snapshots::SnapshotStoreFactory;
    use tempfile::TempDir;

    use crate::directory::IDENTITY;

    struct OnDisk(TempDir);

    impl OnDisk {
        fn new() -> Self {
            Self(TempDir::new().expect("a temporary directory"))
        }
    }

    impl SnapshotStoreFactory for OnDisk {
        type Store = FileSnapshotStore;

        fn open(&mut self) -> FileSnapshotStore {
            let store = FileSnapshotStore::open(self.0.path(), IDENTITY).expect("opens");
            assert_eq!(store.damaged(), []);
            store
        }

        fn receptions_take_space(&self) -> bool {
            true
        }
    }

    raft_storage::snapshot_store_suite!(OnDisk::new());
}
