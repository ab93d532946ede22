//! Random operations. None may shorten a snapshot that somebody reads. None may free another large file at once: that holds up
//! the syncs of the log.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raft_core::ports::{SnapshotMetadata, SnapshotStore};
use raft_core::{ClusterId, LogId, LogIndex, Membership, NodeId, Prng, Term};

use super::{FileKind, FileSnapshotStore, files_in};
use crate::new_identity;

const STEP_BYTES: u64 = 100_000;
/// One below a step, and two above.
const SIZES: [usize; 3] = [1_000, 140_000, 150_000];

/// Keeps files open, but not as a reader. One without a name has the length that was freed at once.
#[derive(Default)]
struct WatchedFiles(Vec<(PathBuf, File)>);

impl WatchedFiles {
    fn add_all(&mut self, directory: &Path) {
        let paths = files_in(directory).unwrap().into_iter();
        for path in paths.filter(|path| FileKind::of(path).is_some()) {
            self.0.push((path.clone(), File::options().write(true).open(path).unwrap()));
        }
    }

    fn freed_at_once(self) -> Option<PathBuf> {
        // The length is read after the name is gone: another thread may be shortening the file.
        let is_freed = |file: &File| {
            file.metadata().unwrap().nlink() == 0 && file.metadata().unwrap().len() > STEP_BYTES
        };
        self.0.into_iter().find(|(_, file)| is_freed(file)).map(|(path, _)| path)
    }
}

#[test]
fn no_operation_frees_a_large_file_at_once() {
    run(|_, _| {}, |files| files.freed_at_once());
}

/// The readers are those of the store, which may be opened again meanwhile, and programs that copy its files.
#[test]
fn no_operation_shortens_a_snapshot_that_is_read() {
    let (mut readers, mut copied) = (Vec::new(), Vec::new());
    let open = |store: &FileSnapshotStore, last: LogId| {
        if last.index == LogIndex(1) {
            readers.extend(store.open(last).unwrap().map(|it| (it.metadata().size_bytes, it)));
        } else if let Ok(file) = File::open(store.shared.path(last, FileKind::Complete)) {
            copied.push((file.metadata().unwrap().len(), file));
        }
    };
    run(open, |_| None);
    assert!(readers.len() > 5 && copied.len() > 5);
    for (bytes, mut reader) in readers {
        assert_eq!(reader.read_to_end(usize::MAX).unwrap().len() as u64, bytes);
    }
    assert!(copied.iter().all(|(bytes, file)| file.metadata().unwrap().len() == *bytes));
}

/// `before` gets the snapshot that the next operation is about. `wrong` returns a file that it has treated wrongly.
fn run(
    mut before: impl FnMut(&FileSnapshotStore, LogId),
    wrong: impl Fn(WatchedFiles) -> Option<PathBuf>,
) {
    let seed = std::env::var("LOG_STORE_SEED").map_or(18, |seed| seed.parse().unwrap());
    let mut prng = Prng::new(seed);
    let directory = tempfile::tempdir().unwrap();
    let (directory, identity) = (directory.path(), new_identity(ClusterId(1), NodeId(1)));
    let open = || FileSnapshotStore::open_with_steps(directory, identity, STEP_BYTES).unwrap();
    let mut store = open();
    for number in 0..300 {
        let mut files = WatchedFiles::default();
        files.add_all(directory);
        let (metadata, data) = random_snapshot(&mut prng);
        before(&store, metadata.last);
        match prng.below(10) {
            0 => store.remove(metadata.last).unwrap(),
            1 => store.remove_before(metadata.last.index).unwrap(),
            2 => drop(store.prepare_reception(&metadata).unwrap()),
            3 => {
                // A crash while a file is written.
                let kind = *prng.pick(&[FileKind::Draft, FileKind::Received]);
                fs::write(store.shared.path(metadata.last, kind), data).unwrap();
                files.add_all(directory);
                drop(store);
                store = open();
            }
            kind => {
                let mut writer = match kind {
                    4..7 => store.create(metadata.last, metadata.membership).unwrap(),
                    _ => store.receive(&metadata).unwrap(),
                };
                writer.write(&data[usize::try_from(writer.offset()).unwrap()..]).unwrap();
                files.add_all(directory);
                if prng.one_in(2) {
                    // It fails if the checksum is wrong.
                    let _ = writer.finish();
                }
            }
        }
        assert_eq!(wrong(files), None, "LOG_STORE_SEED={seed}, operation {number}");
    }
}

fn random_snapshot(prng: &mut Prng) -> (SnapshotMetadata, Vec<u8>) {
    let data = vec![7; *prng.pick(&SIZES)];
    let metadata = SnapshotMetadata {
        last: LogId::new(Term(1), LogIndex(1 + prng.below(3))),
        membership: (LogIndex::ZERO, Membership::of_voters([NodeId(1)])),
        size_bytes: data.len() as u64,
        checksum: crc32c::crc32c(&data) ^ u32::from(prng.one_in(5)),
    };
    (metadata, data)
}
