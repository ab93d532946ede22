//! The compaction of a log that a leader has kept for a follower.
#![cfg(unix)]

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use raft_core::ports::LogStore;
use raft_core::{Entry, Persist};
use raft_storage::{FileLogOptions, FileLogStore};

use crate::history::{append, found_in, id};
use crate::setup::IDENTITY;

const MEBIBYTES: u64 = 400;
/// Each is too small for a table file of its own, which would be freed in one step.
const ENTRIES: u64 = 4 * MEBIBYTES;

/// No entry is persisted while the thread of the log frees space: after seconds a leader steps down.
fn space_is_freed_in_the_background<S: LogStore>(open: impl Fn(&Path) -> S, files: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path());
    store.recover().unwrap();
    for index in 1..=ENTRIES {
        let entries = vec![Entry::command(id(1, index), vec![7; 256 << 10].into())].into();
        store.persist(&[Persist { entries, ..append(1, 1, 0) }]).unwrap();
    }
    let listed = fs::read_dir(directory.path().join(files)).unwrap();
    let files: Vec<_> = listed.filter_map(|file| File::open(file.ok()?.path()).ok()).collect();
    let mebibytes = |has_name: bool| {
        let all = files.iter().map(|file| file.metadata().unwrap());
        all.filter(|it| (it.nlink() > 0) == has_name).map(|it| it.len()).sum::<u64>() >> 20
    };
    store.compact(id(1, ENTRIES - 1)).unwrap();
    store.persist(&[append(1, ENTRIES + 1, ENTRIES + 3)]).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while mebibytes(true) > MEBIBYTES / 2 {
        assert!(Instant::now() < deadline, "{} MiB are left", mebibytes(true));
        std::thread::yield_now();
    }
    // An open file without a name has the length that was freed at once.
    assert!(mebibytes(false) < MEBIBYTES / 2, "{} MiB are freed in whole files", mebibytes(false));
    drop(store);
    let mut store = open(directory.path());
    assert!(!directory.path().join("removed-0").exists(), "a start may need the space");
    assert_eq!(found_in(&mut store).unwrap().1.len(), 4);
}

#[test]
fn long_log_in_files_is_freed_in_the_background() {
    let options = FileLogOptions { segment_bytes: 26 << 20, segments_min: 1 };
    space_is_freed_in_the_background(
        |path| FileLogStore::open(path, IDENTITY, options).unwrap(),
        "segments",
    );
}

#[test]
#[cfg(feature = "rocksdb")]
fn long_log_in_rocksdb_is_freed_in_the_background() {
    use raft_storage::{RocksLogStore, RocksOptions};
    let options = RocksOptions { write_buffer_bytes: 18 << 20, ..RocksOptions::default() };
    space_is_freed_in_the_background(
        |path| RocksLogStore::open(path, IDENTITY, options).unwrap(),
        "db",
    );
}
