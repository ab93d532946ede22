//! A log in files frees the space of compacted entries on request.

use std::path::Path;

use raft_core::ports::LogStore;
use raft_core::{Entry, Persist};
use raft_storage::{FileLogOptions, FileLogStore};

use crate::history::{append, found, id};
use crate::setup::{IDENTITY, directory_in_memory};

fn mebibytes(directory: &Path) -> u64 {
    let files = directory.join("segments").read_dir().unwrap();
    files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() >> 20
}

/// A witness that refuses entries makes no further persist.
#[test]
fn compacted_segments_are_removed_without_a_persist_and_the_last_one_too() {
    let directory = directory_in_memory();
    let options = FileLogOptions { segment_bytes: 5 << 20, ..FileLogOptions::default() };
    let open = || FileLogStore::open(directory.path(), IDENTITY, options).unwrap();
    let mut store = open();
    store.recover().unwrap();
    for index in 1..=11 {
        let entries = vec![Entry::command(id(1, index), vec![7; 1 << 20].into())].into();
        store.persist(&[Persist { entries, ..append(1, 1, 0) }]).unwrap();
    }
    drop(store);
    for (base, left) in [(0, 11), (9, 3), (11, 0)] {
        let mut store = open();
        store.recover().unwrap();
        if base > 0 {
            store.compact(id(1, base)).unwrap();
        }
        store.release_spare_space();
        assert_eq!(mebibytes(directory.path()), left);
        drop(store);
        let (recovered, entries) = found(open());
        assert_eq!((recovered.base.index.get(), entries.len() as u64), (base, 11 - base));
    }
}
