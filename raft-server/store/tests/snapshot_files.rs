//! Captured states as the files of a checkpoint.

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::ports::{STATE_CHECK_BYTES, SnapshotStore, StateMachine};
use raft_core::{ClusterId, Identity, LogId, LogIndex, Membership};
use raft_server_protocol::commands::{Command, Op, Revision};
use raft_server_store::KvStateMachine;
use raft_storage::FileSnapshotStore;
use raft_storage::file_set::{self, CapturedFiles};

use super::snapshot::{capture, last, restore};
use super::store::{IDENTITY, OPTIONS, Store, put};

const BYTES_MAX: usize = 64 << 20;

/// A store with a session, and with versions before and after its compact revision.
fn filled() -> Store {
    let mut store = Store::new();
    for number in 0..60 {
        store.run(put(&format!("k{}", number % 10), &format!("{number:0500}")));
    }
    store.run(Op::Compact(Revision(20)));
    let session = store.open_session();
    store.run_in(session, 1, put("a", "1"));
    store
}

fn files(store: &mut Store) -> Bytes {
    Bytes::from(store.machine().capture_files().unwrap().read_to_end(BYTES_MAX).unwrap())
}

fn tables(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "sst")).collect()
}

#[test]
fn restored_database_shares_its_tables_with_the_snapshot_and_does_not_change_that() {
    let (mut source, mut restored) = (filled(), Store::new());
    let format = source.machine().files_format().expect("RocksDB states its release");
    assert_eq!(restored.machine().files_format(), Some(format));
    let directory = raft_server_fixtures::scratch::directory();
    let snapshots = FileSnapshotStore::open(directory.path(), IDENTITY).unwrap();
    let (mut captured, at) = (source.machine().capture_files().unwrap(), last(&source));
    let mut writer = snapshots.create(at, (LogIndex::ZERO, Membership::default())).unwrap();
    writer.link_from(captured.files_directory().unwrap());
    let bytes = captured.read_to_end(BYTES_MAX).unwrap();
    writer.write(&bytes).unwrap();
    writer.finish().unwrap();
    drop(captured);

    restored.machine().restore(at, &mut *snapshots.open(at).unwrap().unwrap()).unwrap();
    let links = |path: &PathBuf| fs::metadata(path).unwrap().nlink();
    assert!(tables(&restored.dir.path().join("db-1")).iter().any(|table| links(table) > 1));
    assert!(capture(&mut restored) == capture(&mut source));
    restored.close();
    restored.open();
    assert_eq!(restored.hash(None), source.hash(None));
    assert!(snapshots.open(at).unwrap().unwrap().read_to_end(BYTES_MAX).unwrap() == bytes);
}

/// A node must not reset its log to them.
#[test]
fn files_of_another_cluster_or_entry_are_refused_by_their_beginning() {
    let mut source = filled();
    let (files, at) = (files(&mut source), last(&source));
    let beginning = &files[..STATE_CHECK_BYTES];
    let check = source.machine().state_check().unwrap();
    check(at, beginning).unwrap();
    check(LogId::new(at.term, at.index.next()), beginning).unwrap_err();
    let directory = raft_server_fixtures::scratch::directory();
    let identity = Identity { cluster: ClusterId(0xbad), ..IDENTITY };
    let other = KvStateMachine::open(directory.path(), identity, &OPTIONS).unwrap();
    other.state_check().unwrap()(at, beginning).unwrap_err();
}

#[test]
fn files_that_are_not_those_of_their_label_do_not_replace_the_state() {
    let (mut source, mut store) = (filled(), Store::new());
    let directory = raft_server_fixtures::scratch::directory();
    let earlier = directory.path().join("earlier");
    file_set::restore(&mut files(&mut source), &earlier).unwrap();
    source.run(put("later", "1"));
    let later = files(&mut source);
    let label = file_set::label(&later).unwrap();
    let mut mixed = CapturedFiles::new(earlier, label, |_| false).unwrap();
    let refused = store.machine().restore(last(&source), &mut mixed).unwrap_err();
    assert!(refused.reason.contains("not of the entry that their label states"), "{refused}");
    assert_eq!(store.applied(), LogIndex::ZERO);
    restore(&mut store, last(&source), &later).unwrap();
}

/// The checksums of the snapshot would be those of the damaged bytes.
#[test]
fn damaged_table_file_is_not_sent() {
    let mut source = filled();
    let mut captured = source.machine().capture_files().unwrap();
    let tables = tables(Path::new(captured.files_directory().unwrap()));
    let largest = tables.iter().max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap();
    let file = fs::OpenOptions::new().write(true).open(largest).unwrap();
    file.write_all_at(b"damage", 1_000).unwrap();
    let failure = captured.read_to_end(BYTES_MAX).map(drop).unwrap_err();
    assert!(failure.reason.contains("checksum"), "{failure}");
}

/// No section of the other form has these records, and a follower reads them when it opens the files.
#[test]
fn damaged_index_of_sessions_is_not_sent() {
    const PREFIX: &[u8] = b"session:";
    let mut source = Store::new();
    for _ in 0..2_000 {
        source.apply(&Command::without_session(Op::OpenSession));
    }
    source.flush();
    let mut captured = source.machine().capture_files().unwrap();
    let with_places = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        let places = (0_u64..).zip(bytes.windows(PREFIX.len())).filter(|(_, key)| *key == PREFIX);
        (path, places.map(|(at, _)| at).collect::<Vec<_>>())
    };
    let tables = tables(Path::new(captured.files_directory().unwrap()));
    let (path, places) = tables.into_iter().map(with_places).max_by_key(|it| it.1.len()).unwrap();
    // The first and the last block have other records too.
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"damage", places[places.len() / 2]).unwrap();
    let failure = captured.read_to_end(BYTES_MAX).map(drop).unwrap_err();
    assert!(failure.reason.contains("checksum"), "{failure}");
}
