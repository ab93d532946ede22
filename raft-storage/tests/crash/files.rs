//! The log in files of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use raft_core::ports::LogStore;
use raft_core::{BrokenMark, LogIndex, Persist, Prng};
use raft_storage::{FileLogOptions, FileLogStore, MemLogStore};
use tempfile::TempDir;

use crate::directory::{IDENTITY, content, copy_directory, write_content};
use crate::history::{Found, append, found, history, id};
use crate::setup::directory_in_memory;

/// What a disk writes as a whole.
const SECTOR_BYTES: usize = 512;

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn open(directory: &Path, segment_bytes: u64) -> FileLogStore {
    let options = FileLogOptions { segment_bytes, segments_min: 2 };
    FileLogStore::open(directory, IDENTITY, options).expect("opens")
}

/// The files after a crash: of each changed sector the disk has written the new content, or not.
fn torn(before: &Files, after: &Files, generator: &mut Prng) -> (Files, bool) {
    let (mut files, mut is_complete) = (after.clone(), true);
    // It is written after the sync.
    files.retain(|path, _| !path.ends_with("SYNCED"));
    for (path, bytes) in &mut files {
        let Some(mut old) = before.get(path).cloned() else { continue };
        // What a file has grown by reads as zeros until it is written.
        old.resize(bytes.len(), 0);
        for (sector, old) in bytes.chunks_mut(SECTOR_BYTES).zip(old.chunks(SECTOR_BYTES)) {
            if sector != old && generator.below(2) == 0 {
                sector.copy_from_slice(old);
                is_complete = false;
            }
        }
    }
    (files, is_complete)
}

fn found_in(directory: &Path, files: &Files) -> Found {
    let copy = TempDir::new().expect("a temporary directory");
    write_content(files, directory, copy.path());
    found(open(copy.path(), 64 << 10))
}

#[test]
fn crash_during_a_write_leaves_the_state_after_whole_persists() {
    let directory = TempDir::new().expect("a temporary directory");
    let (mut store, mut model) = (open(directory.path(), 64 << 10), MemLogStore::new());
    let mut generator = Prng::new(7);
    store.recover().expect("recovers");
    let mut before = (content(directory.path()), found(model.restarted()));
    for changes in &history() {
        store.persist(changes).expect("persists");
        model.persist(changes).expect("the model persists");
        let after = (content(directory.path()), found(model.restarted()));
        for _ in 0..8 {
            let (files, is_complete) = torn(&before.0, &after.0, &mut generator);
            let expected = if is_complete { &after.1 } else { &before.1 };
            assert_eq!(found_in(directory.path(), &files), *expected);
        }
        before = after;
    }
}

/// Fills several segments, and compacts, so that files are used again.
fn filled() -> (TempDir, FileLogStore) {
    let directory = TempDir::new().expect("a temporary directory");
    let mut store = open(directory.path(), 16 << 10);
    store.recover().expect("recovers");
    for first in (1..4_000).step_by(10) {
        store.persist(&[append(1, first, first + 9)]).expect("persists");
        if first > 600 {
            store.compact(id(1, first - 600)).expect("compacts");
        }
    }
    (directory, store)
}

#[test]
fn files_are_used_again_and_their_number_stays_bounded() {
    let (directory, store) = filled();
    let bytes: usize = content(directory.path()).values().map(Vec::len).sum();
    assert!(bytes < 8 * (16 << 10), "{bytes} bytes for 600 entries");
    let entries = store.reader().read(LogIndex(3_400), LogIndex(4_000), u64::MAX).unwrap();
    assert_eq!(entries.len(), 601);
}

fn segment_lengths(directory: &Path) -> Vec<u64> {
    let files = fs::read_dir(directory.join("segments")).unwrap();
    files.map(|file| file.unwrap().metadata().unwrap().len()).collect()
}

/// A sync is quick only if the length of its file stays.
#[test]
fn new_log_takes_space_in_few_small_steps() {
    let directory = directory_in_memory();
    let mut lengths = BTreeSet::new();
    for first in (1..40_000).step_by(4_000) {
        let options = FileLogOptions::default();
        let mut store = FileLogStore::open(directory.path(), IDENTITY, options).expect("opens");
        assert_eq!(store.recover().expect("recovers").terms.last().index.get(), first - 1);
        for first in (first..first + 4_000).step_by(100) {
            lengths.insert(segment_lengths(directory.path()).iter().sum::<u64>());
            store.persist(&[append(1, first, first + 99)]).expect("persists");
        }
    }
    let lengths = Vec::from_iter(lengths);
    assert!(lengths[0] < 1 << 10 && lengths.len() > 3, "{lengths:?}");
    let is_step = |pair: &[u64]| (256 << 10..300 << 10).contains(&(pair[1] - pair[0]));
    assert!(lengths.windows(2).all(is_step), "{lengths:?}");
}

/// Releases 0.1.0 and 0.1.1 create all segments with the log.
#[test]
fn log_that_began_with_segments_of_zeros_continues_in_them() {
    let directory = directory_in_memory();
    drop(open(directory.path(), 16 << 10));
    for name in ["segments/00000000", "segments/00000001"] {
        let file =
            fs::OpenOptions::new().append(true).create(true).open(directory.path().join(name));
        file.unwrap().set_len(16 << 10).unwrap();
    }
    let mut store = open(directory.path(), 16 << 10);
    store.recover().expect("recovers");
    for first in (1..2_000).step_by(10) {
        store.persist(&[append(1, first, first + 9)]).expect("persists");
        store.compact(id(1, first)).expect("compacts");
        assert_eq!(segment_lengths(directory.path()), [16 << 10; 2]);
    }
    drop(store);
    assert_eq!(open(directory.path(), 16 << 10).recover().unwrap().terms.last(), id(1, 2_000));
}

#[test]
fn reader_keeps_its_segment_from_being_used_again() {
    let (directory, store) = filled();
    drop(store);
    let mut store = open(directory.path(), 16 << 10);
    let recovered = store.recover().expect("recovers");
    assert_eq!(recovered.terms.last(), id(1, 4_000));
    assert!(recovered.base.index >= LogIndex(3_380), "the base {}", recovered.base);
}

/// The base is in the summary at the beginning of a segment if the log is compacted just before it.
#[test]
fn compaction_before_any_persist_is_recovered() {
    for compacted_after in 60..90 {
        let directory = directory_in_memory();
        let mut store = open(directory.path(), 16 << 10);
        store.recover().expect("recovers");
        for batch in 0..150 {
            if batch == compacted_after {
                store.compact(id(1, 590)).expect("compacts");
            }
            store.persist(&[append(1, 10 * batch + 1, 10 * batch + 10)]).expect("persists");
        }
        drop(store);
        let recovered = open(directory.path(), 16 << 10).recover().expect("recovers");
        assert_eq!(recovered.base, id(1, 590), "compacted after {compacted_after} batches");
    }
}

#[test]
fn broken_mark_is_kept_until_an_operator_removes_it() {
    let (directory, mut store) = filled();
    let mark = BrokenMark { index: LogIndex(3_999), reason: "division by zero".to_owned() };
    let change = Persist { broken: Some(mark.clone()), ..append(1, 4_001, 4_001) };
    store.persist(&[change]).expect("persists");
    drop(store);
    let broken = || open(directory.path(), 16 << 10).recover().expect("recovers").broken;
    assert_eq!(broken(), Some(mark.clone()));
    assert_eq!(FileLogStore::mark_fixed(directory.path()).expect("removes it"), Some(mark));
    assert_eq!(broken(), None);
}

/// Damage that is not the end of the log fails the recovery, wherever it is.
#[test]
fn damage_before_the_last_batch_fails_the_recovery() {
    let (directory, store) = filled();
    drop(store);
    let segments = directory.path().join("segments");
    let mut generator = Prng::new(11);
    let recover = |change: &mut dyn FnMut(&Path)| {
        let copy = TempDir::new().expect("a temporary directory");
        copy_directory(directory.path(), copy.path());
        change(&copy.path().join("segments"));
        open(copy.path(), 16 << 10).recover()
    };
    let sound = recover(&mut |_| {}).expect("recovers");
    let names: Vec<_> = fs::read_dir(&segments).unwrap().map(|f| f.unwrap().file_name()).collect();
    for name in &names {
        let lost = recover(&mut |segments| fs::remove_file(segments.join(name)).unwrap());
        // Only a segment without an entry of the log may be missing.
        assert!(lost.is_err() || lost.unwrap() == sound, "{name:?} is lost");
    }
    let mut found = 0;
    for _ in 0..60 {
        let name = &names[usize::try_from(generator.below(names.len() as u64)).unwrap()];
        let recovered = recover(&mut |segments| {
            let path = segments.join(name);
            let mut bytes = fs::read(&path).unwrap();
            let at = usize::try_from(generator.below(bytes.len() as u64)).unwrap();
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        });
        match recovered {
            // A damaged last batch is one that was being written.
            Ok(recovered) => assert!(recovered.terms.last() >= id(1, 3_990), "entries are lost"),
            Err(error) => {
                found += 1;
                assert!(error.to_string().contains("join as a new incarnation"), "{error}");
            }
        }
    }
    assert!(found > 20, "most damage is in entries of the log: {found}");
}
