//! What a machine has stored.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use raft_core::{GroupId, Identity, Incarnation, Prng};
use raft_server_node::BoxError;
use raft_storage::shared_log::HOST_GROUP;
use raft_storage::{FileLogOptions, FileLogStore, MemLogStore, MemSnapshotStores};
use tempfile::TempDir;

use super::captured_files::quick_directory;

/// The incarnation of the disks that begin a run.
pub(super) const FIRST_INCARNATION: Incarnation = Incarnation(1);
/// So small that a log has several segments, and writes them again.
const SMALL_SEGMENTS: FileLogOptions = FileLogOptions { segment_bytes: 8 << 10, segments_min: 2 };

/// A single node has only group 0.
pub(super) struct Disk {
    /// That of the process that uses it: a node with an empty disk is another one.
    pub(super) incarnation: Incarnation,
    pub(super) log: MemLogStore,
    pub(super) snapshots: MemSnapshotStores,
    /// If it is set, the log is in these files instead.
    pub(super) files: Option<LogFiles>,
}

/// A real log, which can be damaged.
pub(super) struct LogFiles {
    /// The group of a single node, or that which stands for a host.
    owner: GroupId,
    /// `None` before the first start.
    directory: Mutex<Option<TempDir>>,
}

impl Disk {
    pub(super) fn empty(incarnation: Incarnation) -> Self {
        let (log, snapshots) = Default::default();
        Self { incarnation, log, snapshots, files: None }
    }
}

impl LogFiles {
    pub(super) fn new(is_of_host: bool) -> Self {
        Self {
            owner: if is_of_host { HOST_GROUP } else { GroupId(0) },
            directory: Mutex::default(),
        }
    }

    /// Opens a copy, because a handle of the last process may still hold the lock.
    pub(super) fn open(&self, identity: Identity) -> Result<FileLogStore, BoxError> {
        let identity = Identity { group: self.owner, ..identity };
        let copy = TempDir::with_prefix_in("raft-testkit-", quick_directory())?;
        let mut directory = self.directory();
        directory.iter().try_for_each(|last| copy_directory(last.path(), copy.path()))?;
        Ok(FileLogStore::open(directory.insert(copy).path(), identity, SMALL_SEGMENTS)?)
    }

    /// Lets `damage` change one segment, at a place before the zeros at its end.
    pub(super) fn damage(
        &self,
        prng: &mut Prng,
        damage: impl FnOnce(&mut Vec<u8>, usize),
    ) -> io::Result<()> {
        let Some(segments) = self.directory().as_ref().map(|it| it.path().join("segments")) else {
            return Ok(());
        };
        let segment = prng.pick(&entries(&segments)?).clone();
        let mut bytes = fs::read(&segment)?;
        if let Some(last) = bytes.iter().rposition(|&byte| byte != 0) {
            // The end is where damage looks like a crash.
            let reach = if prng.one_in(2) { last.min(100) } else { last };
            damage(&mut bytes, last - prng.index_below(reach + 1));
        }
        fs::write(segment, bytes)
    }

    fn directory(&self) -> MutexGuard<'_, Option<TempDir>> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for path in entries(from)? {
        let copy = to.join(path.file_name().unwrap_or_default());
        if path.is_dir() {
            copy_directory(&path, &copy)?
        } else {
            fs::copy(&path, copy).map(drop)?
        }
    }
    Ok(())
}

/// By name.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
