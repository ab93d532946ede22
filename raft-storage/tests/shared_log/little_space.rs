//! Cleaning on a disk that is low on space.

use raft_core::{ClusterId, Entry, GroupId, Incarnation, NodeId, Persist};
use raft_storage::shared_log::{SharedLog, SharedLogOptions};
use raft_storage::{FileLogOptions, FileLogStore};

use super::disk::{Disk, found, settle};
use crate::history::{append, id};

/// Creates ten groups with an entry of 1 MiB each, and destroys these.
fn fill(log: &mut SharedLog, destroyed: impl IntoIterator<Item = u64>) {
    let entries = vec![Entry::command(id(1, 1), vec![7; 1 << 20].into())].into();
    let change = Persist { entries, ..append(1, 1, 0) };
    for group in (0..10).map(GroupId) {
        log.create(group, Incarnation(1)).unwrap();
        log.persist(group, &change).unwrap();
        settle(log);
    }
    destroyed.into_iter().for_each(|group| log.destroy(GroupId(group)).unwrap());
    settle(log);
}

#[test]
fn cleaning_frees_what_needs_no_copy_and_waits_for_room_for_the_rest() {
    let mut log = SharedLog::open(Box::new(Disk::default()), SharedLogOptions::default()).unwrap();
    fill(&mut log, [0, 1, 3, 4, 5]);
    let before = found(&log, GroupId(2));
    let mut mebibytes_with = |room_bytes, is_low| {
        log.set_room(room_bytes, is_low);
        settle(&mut log);
        (log.usage().stored_bytes >> 20, log.usage().copied_bytes >> 20)
    };
    assert_eq!(mebibytes_with(u64::MAX, false), (10, 0));
    assert_eq!(mebibytes_with(1 << 20, true), (8, 0));
    assert_eq!(mebibytes_with(3 << 20, true), (6, 1));
    assert!(found(&log, GroupId(2)) == before);
}

/// On a small disk they would keep the free space below the reserve forever.
#[test]
fn segments_that_are_kept_for_reuse_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let options = FileLogOptions { segment_bytes: 1 << 20, segments_min: 20 };
    let (store, _) = FileLogStore::open_host(&directory, ClusterId(1), NodeId(1), options).unwrap();
    let mut log = SharedLog::open(Box::new(store), SharedLogOptions::default()).unwrap();
    fill(&mut log, 0..10);
    for _ in 0..2 {
        log.set_room(1 << 20, true);
        settle(&mut log);
    }
    let segments = log.directory().unwrap().join("segments").read_dir().unwrap().count();
    assert!(segments <= 3, "{segments} segments");
}
