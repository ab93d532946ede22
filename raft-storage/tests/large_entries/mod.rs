//! What large entries cost the log in files.

use std::path::Path;

use allocation_counter::measure;
use raft_core::ports::LogStore;
use raft_core::{Entry, GroupId, Identity, Incarnation, LogIndex, Persist};
use raft_storage::shared_log::{HOST_GROUP, SharedLog, SharedLogOptions};
use raft_storage::{FileLogOptions, FileLogStore};

use crate::history::{append, found_in, id};
use crate::setup::{IDENTITY, directory_in_memory};

fn recovered(directory: &Path) -> FileLogStore {
    let mut store = FileLogStore::open(directory, IDENTITY, FileLogOptions::default()).unwrap();
    store.recover().unwrap();
    store
}

fn commands(first: u64, sizes: &[usize]) -> [Persist; 1] {
    let entry = |(index, &bytes): (u64, _)| {
        Entry::command(id(1, index), vec![index.to_le_bytes()[0]; bytes].into())
    };
    [Persist { entries: (first..).zip(sizes).map(entry).collect(), ..append(1, 1, 0) }]
}

/// The batch has more parts than one system call takes.
#[test]
fn large_batch_is_written_recovered_and_read_with_little_memory() {
    let directory = directory_in_memory();
    let mut store = recovered(directory.path());
    let change = commands(1, &[[9_001, 0, 13].repeat(700), vec![1 << 20; 4]].concat());
    let writing = measure(|| store.persist(&change).unwrap());
    assert!(writing.bytes_max < 512 << 10, "{writing:?}");
    drop(store);
    let reading = measure(|| {
        let mut reader = recovered(directory.path()).reader();
        assert_eq!(reader.read(LogIndex(2_101), LogIndex(3_000), 1).unwrap().len(), 1);
    });
    assert!(reading.bytes_max < 3 << 20, "{reading:?}");
    let (_, entries) = found_in(&mut recovered(directory.path())).unwrap();
    assert!(entries.iter().eq(change[0].entries.iter()));
}

#[test]
fn buffer_of_a_large_batch_is_freed() {
    let directory = directory_in_memory();
    let (mut store, change) = (recovered(directory.path()), commands(1, &[1_000; 2_000]));
    let writing = measure(|| store.persist(&change).unwrap());
    assert!(writing.bytes_current < 300 << 10, "{writing:?}");
}

/// The disk would write zeros, and then the next large entry in their place.
#[test]
fn zeros_follow_only_a_series_of_small_batches() {
    let directory = directory_in_memory();
    let (mut store, mut written) = (recovered(directory.path()), 0);
    for index in 1..60 {
        let bytes = if index <= 21 && index % 2 == 1 { 16 << 10 } else { 10 };
        store.persist(&commands(index, &[bytes])).unwrap();
        written += bytes as u64 + 200;
        let length = directory.path().join("segments/00000000").metadata().unwrap().len();
        assert_eq!(length > written, index >= 21 + 16, "batch {index}");
    }
}

/// Whether the log of a host has zeros behind 20 batches, in each of which one group appends commands of these sizes.
fn host_writes_zeros(sizes: &[usize]) -> bool {
    let (directory, group) = (directory_in_memory(), GroupId(1));
    let identity = Identity { group: HOST_GROUP, ..IDENTITY };
    let store = FileLogStore::open(directory.path(), identity, FileLogOptions::default()).unwrap();
    let mut log = SharedLog::open(Box::new(store), SharedLogOptions::default()).unwrap();
    log.create(group, Incarnation(1)).unwrap();
    for first in (1..).step_by(sizes.len()).take(20) {
        log.persist(group, &commands(first, sizes)[0]).unwrap();
        log.sync().unwrap();
    }
    let segment = std::fs::read(directory.path().join("segments/00000000")).unwrap();
    segment.ends_with(&[0; 4 << 10])
}

/// Without zeros each sync also writes the size of the file, which doubles the requests to the disk.
#[test]
fn many_small_commands_in_one_record_of_a_host_are_no_large_entry() {
    assert!(host_writes_zeros(&[100; 200]));
    assert!(!host_writes_zeros(&[20_000]));
}
