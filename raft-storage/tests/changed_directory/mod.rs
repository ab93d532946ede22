//! Stores whose directory is exchanged or deleted while they are open. For a store, an exchange is the same as a mount.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::ports::{LogStore, SnapshotStore, StoreError};
use raft_core::{GroupId, Incarnation};
use raft_storage::data_directory::{
    self, DirectoryChange, DirectoryChanged, HeldDirectory, wait_until_closed,
};
use raft_storage::{
    FileLogOptions, FileLogStore, FileSnapshotStore, FileSnapshotStores, SnapshotStores,
};
use tempfile::TempDir;

use crate::directory::{IDENTITY, content, copy_directory};
use crate::history::{append, id, voters};

const SMALL: FileLogOptions = FileLogOptions { segment_bytes: 16 << 10, segments_min: 2 };

fn site() -> (TempDir, PathBuf) {
    let root = TempDir::new().unwrap();
    let data = root.path().join("data");
    (root, data)
}

/// Puts a copy in the place of a directory, with further files whose names a store would take for its own.
fn exchange(root: &TempDir, directory: &Path, further: &[&str]) {
    let hidden = root.path().join("hidden");
    fs::rename(directory, &hidden).unwrap();
    copy_directory(&hidden, directory);
    fs::create_dir_all(directory).unwrap();
    further.iter().for_each(|name| fs::write(directory.join(name), "of the volume").unwrap());
}

/// Writes and compacts until the log refuses that, and closes it.
fn change_that_stops(mut log: impl LogStore) -> DirectoryChanged {
    for first in (11..2_000_000).step_by(100) {
        let written = log.persist(&[append(1, first, first + 99)]);
        if let Err(error) = written.and_then(|()| log.compact(id(1, first))) {
            let StoreError::Io { source, .. } = error else { panic!("{error}") };
            return *source.downcast().unwrap();
        }
    }
    panic!("the log goes on");
}

fn leaves_the_other_directory_alone<L: LogStore>(open: impl Fn(&Path) -> L, inner: &str) {
    for exchanged in [".", inner] {
        let (root, data) = site();
        let mut log = open(&data);
        log.recover().unwrap();
        log.persist(&[append(1, 1, 10)]).unwrap();
        exchange(&root, &PathBuf::from_iter(&data.join(exchanged)), &[]);
        fs::write(data.join(inner).join("000002.sst"), "of the volume").unwrap();
        let before = content(&data.join(exchanged));
        let changed = change_that_stops(log);
        assert!(content(&data.join(exchanged)) == before, "{exchanged} is changed");
        assert_eq!(changed.path, data.join(exchanged));
        assert_eq!(changed.change, DirectoryChange::Replaced);
    }
}

#[test]
fn log_in_files_stops_and_leaves_the_other_directory_alone() {
    let open = |data: &Path| FileLogStore::open(data, IDENTITY, SMALL).unwrap();
    leaves_the_other_directory_alone(open, "segments");
}

#[cfg(feature = "rocksdb")]
#[test]
fn log_in_rocksdb_stops_and_leaves_the_other_directory_alone() {
    let options = raft_storage::RocksOptions { write_buffer_bytes: 64 << 10, ..<_>::default() };
    let open = |data: &Path| raft_storage::RocksLogStore::open(data, IDENTITY, options).unwrap();
    leaves_the_other_directory_alone(open, "db");
}

#[test]
fn log_in_a_deleted_directory_acknowledges_nothing() {
    let (_root, data) = site();
    let mut log = FileLogStore::open(&data, IDENTITY, SMALL).unwrap();
    log.recover().unwrap();
    fs::remove_dir_all(&data).unwrap();
    let error = log.persist(&[append(1, 1, 10)]).unwrap_err();
    let changed: &DirectoryChanged = error.source().unwrap().downcast_ref().unwrap();
    assert_eq!((&changed.path, changed.change), (&data, DirectoryChange::Deleted));
}

#[test]
fn snapshots_are_neither_published_nor_removed_in_the_other_directory() {
    let write = |store: &dyn SnapshotStore, index| {
        store.create(id(1, index), (id(1, 1).index, voters(&[1])))?.finish()
    };
    let (root, data) = site();
    let store = FileSnapshotStore::open(&data, IDENTITY).unwrap();
    write(&store, 3).unwrap();
    exchange(&root, &data, &["5-1.draft"]);
    let before = content(&data);
    let refused = write(&store, 5).unwrap_err().to_string();
    assert!(refused.contains(data.to_str().unwrap()), "{refused}");
    store.remove(id(1, 3)).unwrap();
    assert!(content(&data) == before);

    let (root, data) = site();
    let stores = FileSnapshotStores::open(&data, IDENTITY).unwrap();
    write(&*stores.of_group(GroupId(1), Incarnation(1)).unwrap(), 3).unwrap();
    exchange(&root, &data, &[]);
    let before = content(&data);
    write(&*stores.of_group(GroupId(2), Incarnation(1)).unwrap(), 3).unwrap_err();
    stores.remove(GroupId(1), Incarnation(1)).unwrap();
    assert!(content(&data) == before);
}

#[test]
fn directory_is_checked_with_those_in_it_while_they_are_open() {
    let (_root, data) = site();
    let outer = data_directory::hold(&data).unwrap();
    drop(data_directory::hold(&outer.join("closed")).unwrap());
    fs::create_dir(data.join("apart")).unwrap();
    let _apart = HeldDirectory::open_apart(outer.join("apart")).unwrap();
    ["closed", "apart"].iter().for_each(|name| fs::remove_dir(data.join(name)).unwrap());
    outer.check().unwrap();

    let _inner = data_directory::hold(&outer.join("inner")).unwrap();
    fs::rename(data.join("inner"), data.join("away")).unwrap();
    let changed = outer.check().unwrap_err();
    assert_eq!(changed.path, data.join("inner"));
    assert_eq!(changed.change, DirectoryChange::Unreachable);
    fs::rename(data.join("away"), data.join("inner")).unwrap();
    assert_eq!(outer.check(), Err(changed), "a change stays");
}

#[test]
fn link_that_leads_elsewhere_is_a_change() {
    let (root, link) = site();
    let [one, other] = ["one", "other"].map(|name| root.path().join(name));
    [&one, &other].iter().for_each(|it| fs::create_dir(it).unwrap());
    std::os::unix::fs::symlink(one, &link).unwrap();
    let held = HeldDirectory::open(&link).unwrap();
    held.check().unwrap();
    fs::remove_file(&link).unwrap();
    std::os::unix::fs::symlink(other, &link).unwrap();
    assert_eq!(held.check().unwrap_err().change, DirectoryChange::Replaced);
}

#[test]
fn waiting_for_the_stores_does_not_depend_on_what_is_at_their_path() {
    let (root, data) = site();
    let store = FileSnapshotStore::open(data.join("snapshots"), IDENTITY).unwrap();
    exchange(&root, &data, &[]);
    assert!(!wait_until_closed(&data, Duration::ZERO));
    drop(store);
    assert!(wait_until_closed(&data, Duration::ZERO));
}
