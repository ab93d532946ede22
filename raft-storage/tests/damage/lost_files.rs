//! Logs that lose any of their files, or all of them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use raft_core::ports::LogStore;
use raft_core::{Identity, Prng};
use raft_storage::{FileLogOptions, FileLogStore, OpenError};

use crate::directory::{IDENTITY, content};
use crate::history::{append, found_in};
use crate::setup::directory_in_memory;

/// A node that has lost entries and keeps its identity counts for them, and acknowledged writes are lost. So
/// the log is complete, or refused, or that of a later incarnation.
fn identity_never_outlives_entries<S: LogStore>(
    rounds: u64,
    open: impl Fn(&Path) -> Result<(S, Identity), OpenError>,
) {
    let seed = std::env::var("LOG_STORE_SEED").map_or(8, |seed| seed.parse().unwrap());
    let mut prng = Prng::new(seed);
    let directory = directory_in_memory();
    let log = directory.path().join("log");
    let (mut acknowledged, mut lost) = (BTreeMap::new(), Vec::new());
    for round in 0..rounds {
        let context = format!("LOG_STORE_SEED={seed}, round {round}, without {lost:?}");
        let opened = open(&log).ok().and_then(|(mut store, identity)| {
            let (_, entries) = found_in(&mut store).ok()?;
            Some((store, identity.incarnation, entries.len() as u64))
        });
        let Some((mut store, incarnation, mut entries)) = opened else {
            assert!(!lost.is_empty(), "a sound log is refused: {context}");
            fs::remove_dir_all(&log).unwrap();
            lost.clear();
            continue;
        };
        let latest = acknowledged.keys().next_back();
        assert!(latest <= Some(&incarnation), "{incarnation} follows {latest:?}: {context}");
        assert_eq!(entries, acknowledged.get(&incarnation).copied().unwrap_or(0), "{context}");
        for _ in 0..=prng.below(6) {
            let last = entries + 3 + prng.below(20);
            store.persist(&[append(1, entries + 1, last)]).unwrap();
            entries = last;
        }
        acknowledged.insert(incarnation, entries);
        drop(store);
        let one_in = *prng.pick(&[1, 2, 5, 10, 100]);
        lost = content(&log).into_keys().filter(|_| prng.one_in(one_in)).collect();
        lost.iter().for_each(|file| fs::remove_file(file).unwrap());
    }
    assert!(acknowledged.len() > 1, "no log was lost");
}

#[test]
fn log_in_files_keeps_its_identity_only_with_all_entries() {
    let options = FileLogOptions { segment_bytes: 2 << 10, segments_min: 2 };
    identity_never_outlives_entries(1_000, |log| {
        FileLogStore::open_node(log, IDENTITY.cluster, IDENTITY.node, options)
    });
}

#[test]
#[cfg(feature = "rocksdb")]
fn log_in_rocksdb_keeps_its_identity_only_with_all_entries() {
    use raft_storage::{RocksLogStore, RocksOptions};
    // Each start allocates the write buffer's size for the write-ahead log.
    let options = RocksOptions { write_buffer_bytes: 1 << 20, ..RocksOptions::default() };
    identity_never_outlives_entries(120, |log| {
        RocksLogStore::open_node(log, IDENTITY.cluster, IDENTITY.node, options)
    });
}
