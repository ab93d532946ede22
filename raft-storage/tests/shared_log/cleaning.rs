//! Freeing space, and reads beside it.

use std::sync::{Arc, Mutex};

use raft_core::ports::LogStore;
use raft_core::{GroupId, Incarnation, LogIndex};
use raft_storage::shared_log::SharedLog;
use raft_storage::{FileLogOptions, FileLogStore};

use super::disk::{Disk, found, settle, stage_garbage, tiny_slack};
use crate::directory::content;
use crate::history::{append, id, replace};
use crate::setup::{IDENTITY, directory_in_memory};

const IDLE: GroupId = GroupId(1);
const BUSY: GroupId = GroupId(2);

fn with_two_groups(store: impl LogStore) -> SharedLog {
    let mut log = SharedLog::open(Box::new(store), tiny_slack()).unwrap();
    log.create(IDLE, Incarnation(1)).unwrap();
    log.create(BUSY, Incarnation(1)).unwrap();
    log.persist(IDLE, &append(1, 1, 5)).unwrap();
    settle(&mut log);
    log
}

fn churn(log: &mut SharedLog, rounds: u64) {
    for _ in 0..rounds {
        stage_garbage(log, BUSY);
        settle(log);
    }
}

/// Its records are the oldest, and a store frees only a prefix.
#[test]
fn idle_group_pins_no_old_files() {
    let directory = directory_in_memory();
    let options = FileLogOptions { segment_bytes: 16 << 10, segments_min: 2 };
    let open = || FileLogStore::open(&directory, IDENTITY, options).unwrap();
    let size_bytes = || content(directory.path()).values().map(Vec::len).sum::<usize>();
    let mut log = with_two_groups(open());
    let before = found(&log, IDLE);
    churn(&mut log, 2_000);
    assert!(size_bytes() < 80 << 10, "{} bytes", size_bytes());

    // The space of a destroyed group is freed although nobody writes afterwards.
    for first in (2_001..22_000).step_by(100) {
        log.persist(BUSY, &append(1, first, first + 99)).unwrap();
        settle(&mut log);
    }
    assert!(size_bytes() > 400 << 10, "{} bytes", size_bytes());
    log.destroy(BUSY).unwrap();
    settle(&mut log);
    assert!(size_bytes() < 80 << 10, "{} bytes", size_bytes());
    drop(log);
    assert_eq!(found(&SharedLog::open(Box::new(open()), tiny_slack()).unwrap(), IDLE), before);
}

/// A busy host takes one step for each batch.
#[test]
fn one_step_for_each_batch_keeps_pace() {
    let mut log = with_two_groups(Disk::default());
    for _ in 0..100 {
        (0..20).for_each(|_| stage_garbage(&mut log, BUSY));
        log.sync().unwrap();
        log.clean().unwrap();
        assert!(log.usage().stored_bytes < 64 << 10, "{log:?}");
    }
}

/// Without it a destroyed incarnation could return and vote again.
#[test]
fn tombstone_survives_cleaning() {
    let disk = Disk::default();
    let mut log = with_two_groups(disk.clone());
    log.destroy(IDLE).unwrap();
    churn(&mut log, 50);
    assert!(disk.state().store.base().index > LogIndex(50));
    let mut log = disk.open();
    assert_eq!(log.tombstones().collect::<Vec<_>>(), [(IDLE, Incarnation(1))]);
    log.create(IDLE, Incarnation(1)).unwrap_err();
}

/// The record is compacted between the lookup and the read.
#[test]
fn reader_follows_entries_that_are_copied_meanwhile() {
    let disk = Disk::default();
    let log = Arc::new(Mutex::new(with_two_groups(disk.clone())));
    let (mut reader, writer) = (log.lock().unwrap().reader(IDLE), Arc::clone(&log));
    disk.state().before_read = Some(Box::new(move || churn(&mut writer.lock().unwrap(), 20)));
    let entries = reader.read(LogIndex(1), LogIndex(5), u64::MAX).unwrap();
    assert_eq!(entries, append(1, 1, 5).entries[..]);
}

/// A read of several calls must not join old entries with the successors of their replacements.
#[test]
fn truncation_during_a_read_ends_it() {
    let disk = Disk::default();
    let log = Arc::new(Mutex::new(with_two_groups(disk.clone())));
    let (mut reader, writer) = (log.lock().unwrap().reader(IDLE), Arc::clone(&log));
    disk.state().before_read = Some(Box::new(move || {
        let mut log = writer.lock().unwrap();
        log.persist(IDLE, &replace(2, 4, 9)).and_then(|()| log.sync()).unwrap();
    }));
    let entries = reader.read(LogIndex(1), LogIndex(9), u64::MAX).unwrap();
    assert_eq!(entries, append(1, 1, 5).entries[..]);
}

/// The reader must not look it up again without end.
#[test]
fn read_of_a_missing_record_is_an_error() {
    let disk = Disk::default();
    let log = with_two_groups(disk.clone());
    disk.state().store.compact(id(1, 3)).unwrap();
    let error = log.reader(IDLE).read(LogIndex(1), LogIndex(5), u64::MAX).unwrap_err();
    assert!(error.to_string().contains("record 3 of the shared log is damaged"), "{error}");
}
