//! The captured states of a [`Journal`](super::journal) as sets of files.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::NodeId;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_storage::file_set::{self, CapturedFiles};

/// The files of a state, each with a part of its bytes. Those of a short state are empty.
const NAMES: [&str; 3] = ["1.table", "2.table", "rest"];

/// The format of a node's files, which it keeps for a whole run. One run in four has files. In half of these one
/// node has another format, or none. So do all odd nodes in half of the runs that end with damaged snapshots: only
/// there is a snapshot sure to be taken for a follower.
pub(super) fn files_format(seed: u64, node: NodeId) -> Option<&'static str> {
    if seed % 64 == 63 {
        return Some(if node.get().is_multiple_of(2) { "first" } else { "second" });
    }
    match (seed % 16, node.get()) {
        (1, 2) => None,
        (5, 3) => Some("second"),
        (1 | 5 | 9 | 13, _) => Some("first"),
        _ => None,
    }
}

/// Whether files are the only form in a run. Otherwise they are rare: most snapshots are not taken for a follower.
pub(super) const fn has_only_files(seed: u64) -> bool {
    seed % 16 == 9
}

/// Divides a captured state into files.
pub(super) fn capture(state: &[u8], format: &str) -> Result<CapturedFiles, StorageFailure> {
    let directory = new_directory();
    let (first, rest) = state.split_at(state.len() / 3);
    let (second, rest) = rest.split_at(rest.len() / 2);
    fs::create_dir(&directory).map_err(failure)?;
    for (name, part) in NAMES.into_iter().zip([first, second, rest]) {
        fs::write(directory.join(name), part).map_err(failure)?;
    }
    CapturedFiles::new(directory, &label(state, format), |name| name.ends_with(".table"))
}

/// Reads a captured state of either form. Fails unless files are those that were captured, in the node's format.
pub(super) fn restore(
    source: &mut dyn SnapshotSource,
    format: Option<&str>,
) -> Result<Vec<u8>, StorageFailure> {
    let captured = source.read_to_end(usize::MAX)?;
    if !file_set::is_file_set(&captured) {
        return Ok(captured);
    }
    let directory = new_directory();
    let found = file_set::restore(&mut Bytes::from(captured), &directory)?;
    let parts = NAMES.map(|name| fs::read(directory.join(name)));
    fs::remove_dir_all(&directory).map_err(failure)?;
    let state = parts.into_iter().collect::<io::Result<Vec<_>>>().map_err(failure)?.concat();
    if format.is_none_or(|format| found != label(&state, format)) {
        let reason = "the files are altered, or in a format that the node has not accepted";
        return Err(StorageFailure { reason: reason.to_owned() });
    }
    Ok(state)
}

fn label(state: &[u8], format: &str) -> [u8; 8] {
    let mut hasher = DefaultHasher::new();
    (state, format).hash(&mut hasher);
    hasher.finish().to_be_bytes()
}

/// Where temporary files go. In memory if possible: they are synced.
pub(super) fn quick_directory() -> PathBuf {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() }
}

/// A name that nothing has.
fn new_directory() -> PathBuf {
    static CREATED: AtomicU64 = AtomicU64::new(0);
    let parent = quick_directory();
    loop {
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("raft-testkit-{}-{number}", std::process::id()));
        if !path.exists() {
            return path;
        }
    }
}

fn failure(error: io::Error) -> StorageFailure {
    StorageFailure { reason: format!("a file of a captured state: {error}") }
}
