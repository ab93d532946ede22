//! Sets of files on their way from a state machine through two stores to another one.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::ports::{SnapshotMetadata, SnapshotSource, SnapshotStore};
use raft_storage::file_set::{self, CapturedFiles};
use raft_storage::{FileSnapshotStore, MemSnapshotStore};
use tempfile::TempDir;

use crate::directory::IDENTITY;
use crate::history::{id, voters};

const FILES: [(&str, usize); 4] =
    [("1.table", 200_000), ("2.table", 150_000), ("empty", 0), ("manifest", 70)];
const CHUNK_BYTES: u64 = 64 << 10;

/// The directories of a test.
struct Disk(TempDir);

impl Disk {
    fn new() -> Self {
        Self(TempDir::new().expect("a temporary directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn store(&self) -> FileSnapshotStore {
        FileSnapshotStore::open(self.path("store"), IDENTITY).expect("opens")
    }

    fn capture(&self) -> CapturedFiles {
        fs::create_dir(self.path("captured")).expect("creates");
        for (name, size) in FILES {
            fs::write(self.path("captured").join(name), contents(size)).expect("writes");
        }
        let is_immutable = |name: &str| name.ends_with(".table");
        CapturedFiles::new(self.path("captured"), b"label", is_immutable).expect("lists")
    }

    /// The directories of file sets in the store.
    fn sets(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path("store")).expect("reads");
        entries.map(|entry| entry.expect("reads").path()).filter(|path| path.is_dir()).collect()
    }

    fn restore(&self, source: &mut dyn SnapshotSource) {
        assert_eq!(file_set::restore(source, &self.path("restored")), Ok(b"label".to_vec()));
        assert_eq!(fs::read_dir(self.path("restored")).expect("reads").count(), FILES.len());
        for (name, size) in FILES {
            let restored = fs::read(self.path("restored").join(name)).expect("reads");
            assert!(restored == contents(size), "{name}");
        }
    }
}

fn contents(size: usize) -> Vec<u8> {
    (size..2 * size).map(|number| u8::try_from(number % 251).expect("it is small")).collect()
}

fn inode(path: &Path) -> u64 {
    fs::metadata(path).expect("exists").ino()
}

/// Stores a captured state as a node does, with the links from this directory.
fn take(store: &dyn SnapshotStore, captured: &mut CapturedFiles, from: &Path) -> SnapshotMetadata {
    let mut writer = store.create(id(2, 7), (id(1, 1).index, voters(&[1]))).expect("begins");
    writer.link_from(from.to_str().expect("UTF-8"));
    writer.write(&captured.read_to_end(1 << 20).expect("reads")).expect("writes");
    writer.finish().expect("publishes")
}

/// A snapshot of another node, and its bytes.
fn sent() -> (SnapshotMetadata, Vec<u8>) {
    let (sender, store) = (Disk::new(), MemSnapshotStore::new());
    let metadata = take(&store, &mut sender.capture(), &sender.path("captured"));
    let mut reader = store.open(metadata.last).expect("opens").expect("exists");
    (metadata, reader.read_to_end(1 << 20).expect("reads"))
}

/// Returns where the reception has continued.
fn receive(store: &FileSnapshotStore, until: Option<usize>) -> u64 {
    let (metadata, bytes) = sent();
    let mut writer = store.receive(&metadata).expect("begins");
    let offset = writer.offset();
    let part = usize::try_from(offset).expect("it is small")..until.unwrap_or(bytes.len());
    writer.write(&bytes[part]).expect("writes");
    if until.is_none() {
        writer.finish().expect("publishes");
    }
    offset
}

#[test]
fn sender_links_the_captured_files_and_writes_only_their_checksums() {
    let disk = Disk::new();
    let (store, mut captured) = (disk.store(), disk.capture());
    let from = PathBuf::from(captured.files_directory().expect("it has one"));
    assert_eq!(take(&store, &mut captured, &from), sent().0, "every store has the same bytes");
    for (name, _) in FILES {
        assert_eq!(inode(&disk.sets()[0].join(name)), inode(&from.join(name)), "{name}");
    }
    assert!(fs::metadata(disk.path("store/7-2.snapshot")).expect("exists").len() < 300);
    drop((captured, store));
    assert!(!from.exists());
    disk.restore(&mut *disk.store().open(id(2, 7)).expect("opens").expect("exists"));
}

/// As from another file system.
#[test]
fn files_that_cannot_be_linked_are_written() {
    let disk = Disk::new();
    let store = disk.store();
    take(&store, &mut disk.capture(), &disk.path("elsewhere"));
    disk.restore(&mut *store.open(id(2, 7)).expect("opens").expect("exists"));
    Disk::new().restore(&mut Bytes::from(sent().1));
}

/// A database that changed a linked file would damage the snapshot.
#[test]
fn restore_links_the_immutable_files_that_were_received_and_copies_the_others() {
    let disk = Disk::new();
    let store = disk.store();
    receive(&store, None);
    let mut reader = store.open(id(2, 7)).expect("opens").expect("exists");
    disk.restore(&mut *reader);
    for (name, _) in FILES {
        let is_linked =
            inode(&disk.sets()[0].join(name)) == inode(&disk.path("restored").join(name));
        assert_eq!(is_linked, name.ends_with(".table"), "{name}");
    }
}

type Damage = fn(&Path);

/// Each concerns the fourth chunk first.
const DAMAGES: [Damage; 3] = [
    |set| fs::remove_file(set.join("2.table")).expect("removes"),
    |set| fs::write(set.join("2.table"), &contents(150_000)[..9]).expect("writes"),
    |set| fs::write(set.join("2.table"), vec![0; 150_000]).expect("writes"),
];

#[test]
fn missing_short_or_altered_file_fails_the_restore() {
    for damage in DAMAGES {
        let disk = Disk::new();
        let store = disk.store();
        receive(&store, None);
        damage(&disk.sets()[0]);
        let mut reader = store.open(id(2, 7)).expect("opens").expect("exists");
        file_set::restore(&mut *reader, &disk.path("restored")).expect_err("it is damaged");
        assert!(!disk.path("restored").exists());
    }
}

#[test]
fn reception_continues_after_a_restart_with_what_verifies() {
    let intact: Damage = |_| {};
    for (damage, chunks) in DAMAGES.map(|damage| (damage, 3)).into_iter().chain([(intact, 5)]) {
        let disk = Disk::new();
        receive(&disk.store(), Some(340_000));
        damage(&disk.sets()[0]);
        let store = disk.store();
        assert_eq!(store.prepare_reception(&sent().0).expect("reads"), 5 * CHUNK_BYTES);
        assert_eq!(receive(&store, None), chunks * CHUNK_BYTES);
        disk.restore(&mut *store.open(id(2, 7)).expect("opens").expect("exists"));
    }
}

#[test]
fn directory_is_removed_after_its_snapshot_and_its_last_reader() {
    let disk = Disk::new();
    let store = disk.store();
    receive(&store, Some(100_000));
    store.remove_before(id(2, 8).index).expect("removes");
    assert_eq!(disk.sets().len(), 0, "that of a reception");
    receive(&store, None);
    let mut reader = store.open(id(2, 7)).expect("opens").expect("exists");
    take(&store, &mut disk.capture(), &disk.path("captured"));
    disk.restore(&mut *reader);
    drop(reader);
    assert_eq!(disk.sets().len(), 1, "that of a replaced snapshot");
    store.remove(id(2, 7)).expect("removes");
    assert_eq!(disk.sets().len(), 0);

    receive(&store, None);
    drop(store);
    fs::write(disk.path("store/7-2.snapshot"), "damaged").expect("writes");
    assert_eq!((disk.store().damaged().len(), disk.sets().len()), (1, 1));
    fs::remove_file(disk.path("store/7-2.snapshot")).expect("removes");
    assert_eq!((disk.store().list(), disk.sets()), (vec![], vec![]), "as after a crash");
}

#[test]
fn restore_refuses_what_is_not_exactly_a_set() {
    let (disk, (_, bytes)) = (Disk::new(), sent());
    for (state, error) in [
        (b"a state of another kind".to_vec(), "not a set of files"),
        (bytes[..30].to_vec(), "ends before the listing"),
        (bytes[..bytes.len() - 1].to_vec(), "ends before its last file"),
        ([&bytes[..], &[0]].concat(), "bytes follow the last file"),
    ] {
        let refused = file_set::restore(&mut Bytes::from(state), &disk.path("restored"));
        assert!(refused.as_ref().is_err_and(|it| it.reason.contains(error)), "{refused:?}");
        assert!(!disk.path("restored").exists());
    }
    file_set::restore(&mut Bytes::from(bytes), disk.0.path()).expect_err("it exists");
    assert!(disk.0.path().exists());
}

/// A set that silently lacked them would be restored as an incomplete state.
#[test]
fn capture_refuses_directories_and_symbolic_links() {
    let disk = Disk::new();
    let others: [fn(&Path) -> _; 2] = [|path| fs::create_dir(path), |path| symlink("..", path)];
    for create in others {
        fs::create_dir(disk.path("captured")).expect("creates");
        create(&disk.path("captured/other")).expect("creates");
        let refused =
            CapturedFiles::new(disk.path("captured"), b"", |_| true).expect_err("refuses");
        assert!(refused.reason.contains("other: a set contains only regular files"), "{refused}");
    }
}
