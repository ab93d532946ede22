//! The log in files of its own.

use std::fs;
use std::path::Path;

use raft_core::ports::LogStore;
use raft_core::{Identity, LogId, LogIndex, NodeId};
use raft_storage::data_directory::{IdentityFile, IdentityRecord, Stage};
use raft_storage::{FileLogOptions, FileLogStore, OpenError};
use tempfile::TempDir;

use crate::directory::{IDENTITY, content};
use crate::history::{append, id};
use crate::setup::directory_in_memory;

fn open(directory: &Path, identity: Identity) -> Result<FileLogStore, OpenError> {
    let options = FileLogOptions { segment_bytes: 16 << 10, segments_min: 2 };
    FileLogStore::open(directory, identity, options)
}

/// The last entry that a node finds.
fn recovered_last(directory: &Path) -> LogId {
    open(directory, IDENTITY).expect("opens").recover().expect("recovers").terms.last()
}

/// A closed data directory with entries 1 to 6.
fn written() -> TempDir {
    let directory = directory_in_memory();
    let mut store = open(directory.path(), IDENTITY).expect("opens");
    store.recover().expect("recovers");
    store.persist(&[append(1, 1, 6)]).expect("persists");
    directory
}

#[test]
fn log_of_another_node_is_refused_and_not_changed() {
    let directory = written();
    let before = content(directory.path());
    let other = Identity { node: NodeId(2), ..IDENTITY };
    let error = open(directory.path(), other).unwrap_err();
    assert!(matches!(error, OpenError::OtherIdentity { .. }), "{error}");
    assert!(error.to_string().contains("holds the data of node 1 (incarnation 1)"), "{error}");
    assert_eq!(content(directory.path()), before, "nothing was written");
    assert_eq!(FileLogStore::identity_of(directory.path()).unwrap(), Some(IDENTITY));
}

#[test]
fn directory_without_its_segments_or_identity_is_refused() {
    for (missing, reason) in
        [("segments", "its segments are missing"), ("IDENTITY", "no identity file")]
    {
        let directory = written();
        fs::rename(directory.path().join(missing), directory.path().join("elsewhere")).unwrap();
        let error = open(directory.path(), IDENTITY).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert!(!directory.path().join(missing).exists(), "nothing was made in its place");
    }
}

/// What an interrupted creation has left was never acknowledged.
#[test]
fn interrupted_creation_of_a_directory_begins_anew() {
    let directory = written();
    let file = IdentityFile::new(directory.path(), FileLogStore::KIND, 1);
    let record = file.read_record().unwrap().expect("it exists");
    file.write_record(&IdentityRecord { stage: Stage::Creating, ..record }).unwrap();
    assert_eq!(recovered_last(directory.path()), LogId::ORIGIN);
    assert_eq!(file.read().unwrap(), Some((IDENTITY, Stage::Ready)));
}

#[test]
fn directory_is_locked_until_the_store_and_its_readers_are_dropped() {
    let directory = written();
    let store = open(directory.path(), IDENTITY).expect("opens");
    let reader = store.reader();
    drop(store);
    let error = open(directory.path(), IDENTITY).unwrap_err();
    assert!(matches!(error, OpenError::Locked { .. }), "{error}");
    assert!(error.to_string().contains(&format!("process {}", std::process::id())), "{error}");
    drop(reader);
    assert_eq!(recovered_last(directory.path()), id(1, 6));
}

/// The recovery verifies each batch once. A file may be damaged after that.
#[test]
fn entry_that_is_damaged_after_the_recovery_is_never_returned() {
    let directory = written();
    let mut store = open(directory.path(), IDENTITY).expect("opens");
    store.recover().expect("recovers");
    let segment = directory.path().join("segments/00000000");
    let mut bytes = fs::read(&segment).unwrap();
    let command = b"command 2 of term 1";
    let at = bytes.windows(command.len()).position(|found| found == command).expect("entry 2");
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
    let mut reader = store.reader();
    let sound = reader.read(LogIndex(3), LogIndex(6), u64::MAX).expect("the rest is sound");
    assert_eq!(sound.len(), 4);
    let error = reader.read(LogIndex(1), LogIndex(6), u64::MAX).unwrap_err().to_string();
    assert!(error.contains("entry 2 is damaged"), "{error}");
}
