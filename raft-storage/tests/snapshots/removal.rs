//! Large snapshots are removed in the background.
#![cfg(unix)]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

use raft_core::ports::{SnapshotSource, SnapshotStore};
use raft_core::{LogId, LogIndex, Term};
use raft_storage::FileSnapshotStore;
use raft_storage::file_set::CapturedFiles;
use tempfile::TempDir;

use crate::directory::IDENTITY;
use crate::history::voters;

/// The space of more than 64 MiB is not freed at once.
const MIB: usize = 66;

fn open(directory: &Path) -> FileSnapshotStore {
    FileSnapshotStore::open(directory, IDENTITY).expect("opens")
}

fn write(store: &FileSnapshotStore, last: LogId, byte: u8) {
    let mut writer = store.create(last, (LogIndex::ZERO, voters(&[1]))).expect("begins");
    let data = vec![byte; 1 << 20];
    for _ in 0..MIB {
        writer.write(&data).expect("writes");
    }
    writer.finish().expect("publishes");
}

/// The length of the file that is being removed.
fn removed(directory: &Path) -> Option<u64> {
    fs::metadata(directory.join("removed-0")).ok().map(|metadata| metadata.len())
}

/// To free gigabytes at once would hold up the syncs of the log. A reader needs the data until its end, and a
/// restart must not take the rest of a file for a snapshot.
#[test]
fn space_of_a_large_snapshot_is_freed_after_its_last_reader() {
    let directory = TempDir::new().expect("a temporary directory");
    let store = open(directory.path());
    let last = LogId::new(Term(1), LogIndex(5));
    write(&store, last, 1);
    let mut first = store.open(last).expect("opens").expect("exists");
    // Another one of the same entry replaces it.
    write(&store, last, 2);
    let mut second = store.open(last).expect("opens").expect("exists");
    store.remove(last).expect("removes");
    assert!(store.list().is_empty());
    assert!(store.open(last).expect("succeeds").is_none());
    for (reader, byte) in [(&mut first, 1), (&mut second, 2)] {
        let data = reader.read_to_end(MIB << 20).expect("readable");
        assert!(data.len() == MIB << 20 && data.iter().all(|found| *found == byte));
    }
    assert!(removed(directory.path()).is_some_and(|bytes| bytes > (MIB as u64) << 20));
    assert!(directory.path().join("removed-1").exists(), "the second one is freed at once");
    drop((first, second, store));
    // What the process did not complete is continued by the next one.
    let store = open(directory.path());
    assert!(store.list().is_empty() && store.damaged().is_empty());
    while removed(directory.path()).is_some() {
        std::thread::yield_now();
    }
}

/// The engine has replaced a table that a query still reads. The snapshot has its last name.
#[test]
fn removal_does_not_shorten_a_linked_file_that_the_engine_has_open() {
    let directory = TempDir::new().expect("a temporary directory");
    let [checkpoint, snapshots] = ["checkpoint", "snapshots"].map(|it| directory.path().join(it));
    fs::create_dir(&checkpoint).expect("creates");
    let table = fs::File::create(checkpoint.join("table")).expect("creates");
    table.set_len((MIB as u64) << 20).expect("grows");
    let of_query = fs::File::open(checkpoint.join("table")).expect("opens");

    let (store, last) = (open(&snapshots), LogId::new(Term(1), LogIndex(5)));
    let mut captured = CapturedFiles::new(&checkpoint, b"", |_| true).expect("lists");
    let mut writer = store.create(last, (LogIndex::ZERO, voters(&[1]))).expect("begins");
    writer.link_from(captured.files_directory().expect("UTF-8"));
    writer.write(&captured.read_to_end((MIB + 1) << 20).expect("reads")).expect("writes");
    writer.finish().expect("publishes");
    drop(captured);
    assert_eq!(of_query.metadata().expect("is open").nlink(), 1);

    store.remove(last).expect("removes");
    while removed(&snapshots).is_some() {
        std::thread::yield_now();
    }
    let metadata = of_query.metadata().expect("is open");
    assert_eq!((metadata.nlink(), metadata.len() >> 20), (0, MIB as u64));
}

#[test]
fn removal_does_not_shorten_a_snapshot_that_another_process_copies() {
    let directory = TempDir::new().expect("a temporary directory");
    let (store, last) = (open(directory.path()), LogId::new(Term(1), LogIndex(5)));
    write(&store, last, 1);
    let file = fs::File::open(directory.path().join("5-1.snapshot")).expect("opens");
    let bytes = file.metadata().expect("is open").len();
    // It waits until its output is read.
    let mut copy = Command::new("cat").stdin(file).stdout(Stdio::piped()).spawn().expect("starts");
    store.remove(last).expect("removes");
    while removed(directory.path()).is_some() {
        std::thread::yield_now();
    }
    let mut output = copy.stdout.take().expect("a pipe");
    assert_eq!(std::io::copy(&mut output, &mut std::io::sink()).expect("reads"), bytes);
    copy.wait().expect("ends");
}
