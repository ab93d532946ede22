//! Damage in the files of a shared log costs at most the groups whose records it hits.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use raft_core::ports::StoreError;
use raft_core::{ClusterId, GroupId, Incarnation, NodeId};
use raft_storage::shared_log::SharedLog;
use raft_storage::{FileLogOptions, FileLogStore};

use super::disk::{found, settle, stage_garbage, tiny_slack};
use crate::history::{append, replace};

const GROUPS: [GroupId; 3] = [GroupId(2), GroupId(3), GroupId(4)];

fn open(directory: &Path) -> Result<SharedLog, StoreError> {
    let options = FileLogOptions { segment_bytes: 4 << 10, segments_min: 0 };
    let (store, _) = FileLogStore::open_host(directory, ClusterId(1), NodeId(1), options).unwrap();
    SharedLog::open(Box::new(store), tiny_slack())
}

fn segment(directory: &Path) -> PathBuf {
    directory.join("segments/00000000")
}

/// Two batches. In the second, group 2 replaces an entry, group 3 raises its term, and group 4 is destroyed.
fn written(directory: &Path) -> SharedLog {
    let mut log = open(directory).unwrap();
    for group in GROUPS {
        log.create(group, Incarnation(9)).unwrap();
        log.persist(group, &append(1, 1, 2)).unwrap();
    }
    log.sync().unwrap();
    log.persist(GROUPS[0], &replace(2, 1, 2)).unwrap();
    log.persist(GROUPS[1], &append(5, 1, 0)).unwrap();
    log.destroy(GROUPS[2]).unwrap();
    log.sync().unwrap();
    log
}

fn damage_replacement(directory: &Path) {
    let mut bytes = fs::read(segment(directory)).unwrap();
    let at = bytes.windows(9).position(|it| it == b"of term 2").unwrap();
    bytes[at] ^= 1;
    fs::write(segment(directory), bytes).unwrap();
}

/// The lowest bit also turns the id of group 2 into that of group 3.
#[test]
fn after_any_changed_byte_each_group_is_intact_or_known_to_be_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, mut outcomes) = (directory.path(), BTreeSet::new());
    let log = written(directory);
    let expected = [GROUPS[0], GROUPS[1]].map(|group| (group, found(&log, group)));
    drop(log);
    let (intact, mut opened) = (fs::read(segment(directory)).unwrap(), 0);
    for at in 0..intact.len() {
        let mut bytes = intact.clone();
        bytes[at] ^= 1;
        fs::write(segment(directory), bytes).unwrap();
        let Ok(log) = open(directory) else { continue };
        let damaged = Vec::from_iter(log.damaged().map(|(group, it)| (group.get(), it.get())));
        for (group, contents) in &expected {
            if damaged == [(group.get(), 9)] {
                assert_eq!(log.recovered(*group), None, "byte {at}");
            } else {
                assert_eq!(&found(&log, *group), contents, "byte {at}");
            }
        }
        assert!(log.tombstones().eq([(GROUPS[2], Incarnation(9))]), "byte {at}");
        outcomes.insert(damaged);
        opened += 1;
    }
    assert_eq!(Vec::from_iter(outcomes), [vec![], vec![(2, 9)], vec![(3, 9)]]);
    assert!(opened > intact.len() * 2 / 3, "{opened} of {}", intact.len());
}

/// Otherwise the member could return with the incarnation that has voted.
#[test]
fn damaged_group_stays_known_after_its_records_are_cleaned() {
    let directory = tempfile::tempdir().unwrap();
    drop(written(directory.path()));
    damage_replacement(directory.path());
    let mut log = open(directory.path()).unwrap();
    log.create(GroupId(8), Incarnation(1)).unwrap();
    for _ in 0..20 {
        stage_garbage(&mut log, GroupId(8));
        settle(&mut log);
    }
    drop(log);
    let mut log = open(directory.path()).unwrap();
    assert!(log.damaged().eq([(GROUPS[0], Incarnation(9))]));
    log.create(GROUPS[0], Incarnation(10)).unwrap_err();
    log.destroy(GROUPS[0]).unwrap();
    log.create(GROUPS[0], Incarnation(9)).unwrap_err();
    log.create(GROUPS[0], Incarnation(10)).unwrap();
    log.sync().unwrap();
    drop(log);
    assert_eq!(open(directory.path()).unwrap().damaged().count(), 0);
}

#[test]
fn write_that_a_crash_has_interrupted_damages_no_group() {
    let directory = tempfile::tempdir().unwrap();
    drop(written(directory.path()));
    damage_replacement(directory.path());
    fs::remove_file(directory.path().join("SYNCED")).unwrap();
    let log = open(directory.path()).unwrap();
    assert_eq!((log.damaged().count(), log.groups().count()), (0, 3));
}

#[test]
fn last_write_counts_as_synced_once_a_start_has_found_it() {
    let directory = tempfile::tempdir().unwrap();
    drop(written(directory.path()));
    fs::remove_file(directory.path().join("SYNCED")).unwrap();
    drop(open(directory.path()).unwrap());
    damage_replacement(directory.path());
    assert!(!open(directory.path()).is_ok_and(|log| log.damaged().count() == 0));
}

#[test]
fn group_reads_past_a_record_of_another_group_that_was_damaged_after_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = written(directory.path());
    log.persist(GROUPS[1], &append(5, 3, 4)).unwrap();
    log.sync().unwrap();
    let before = found(&log, GROUPS[1]);
    damage_replacement(directory.path());
    assert_eq!(found(&log, GROUPS[1]), before);
}
