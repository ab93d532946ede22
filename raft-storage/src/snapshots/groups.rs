//! The snapshots of many groups, in a subdirectory for each.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use raft_core::ports::{SnapshotError, SnapshotStore};
use raft_core::{GroupId, Identity, Incarnation};

use super::{
    FileKind, FileSnapshotStore, Presence, Shared, failed, files_in, lock, sync_directory,
};
use crate::data_directory::{DirectoryLock, IdentityFile, Stage, io_error};
use crate::error::OpenError;
use crate::removals::Removals;
use crate::snapshot_stores::SnapshotStores;
use crate::store_directory::StoreDirectory;

/// The format of the directory that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;
/// The first word of the identity file.
const KIND: &str = "raft-group-snapshots";
/// The open stores are divided among so many locks, which are held during I/O.
const SHARDS: usize = 16;

/// A [`FileSnapshotStore`] for each of many groups, in one directory. The format is documented in
/// `docs/internals/disk-format.md`.
///
/// A group gets its subdirectory with its first snapshot or reception. Its store has no thread and no open
/// file. The directory stays locked until this value, the stores of the groups and their writers are dropped.
#[derive(Debug)]
pub struct FileSnapshotStores {
    directory: PathBuf,
    /// A second store on the directory of a group would remove the files of the writers of the first.
    open: [Mutex<OpenStores>; SHARDS],
    removals: Removals,
    lock: Arc<DirectoryLock>,
}

type OpenStores = BTreeMap<(GroupId, Incarnation), Arc<FileSnapshotStore>>;

impl FileSnapshotStores {
    /// Opens the snapshots of the host with this identity in a directory, which is created if it is missing.
    ///
    /// # Errors
    /// When the directory has another kind, format or identity (nothing is written then), is in use, or cannot
    /// be read or written.
    pub fn open(directory: impl AsRef<Path>, identity: Identity) -> Result<Self, OpenError> {
        let (held, lock, stage) =
            StoreDirectory::new(directory.as_ref(), KIND, FORMAT).lock(&identity)?;
        let directory = held.path();
        if stage.is_none() {
            IdentityFile::new(directory, KIND, FORMAT).write(&identity, Stage::Ready)?;
        }
        // An earlier process may have stopped between the creation of a subdirectory and its sync.
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(io_error("sync", directory))?;
        Ok(Self {
            directory: directory.to_owned(),
            open: Default::default(),
            removals: Removals::open(directory).map_err(io_error("read", directory))?,
            lock: Arc::new(lock),
        })
    }

    fn shard(&self, group: GroupId) -> MutexGuard<'_, OpenStores> {
        lock(&self.open[usize::from(group.get().to_le_bytes()[0]) % SHARDS])
    }

    fn read_store(&self, path: &Path) -> Result<FileSnapshotStore, SnapshotError> {
        let (removals, lock) = (self.removals.clone(), Arc::clone(&self.lock));
        if path.try_exists().map_err(|error| failed("opening", path, error))? {
            return FileSnapshotStore::read(path, removals, lock)
                .map_err(|error| failed("opening", path, io::Error::other(error)));
        }
        let shared = Arc::new(Shared::without_directory(path, removals, lock));
        Ok(FileSnapshotStore { shared, damaged: Vec::new() })
    }
}

impl SnapshotStores for FileSnapshotStores {
    fn of_group(
        &self,
        group: GroupId,
        incarnation: Incarnation,
    ) -> Result<Arc<dyn SnapshotStore>, SnapshotError> {
        let mut open = self.shard(group);
        if let Some(store) = open.get(&(group, incarnation)) {
            return Ok(Arc::<FileSnapshotStore>::clone(store));
        }
        let store = Arc::new(self.read_store(&self.directory.join(name(group, incarnation)))?);
        open.insert((group, incarnation), Arc::clone(&store));
        Ok(store)
    }

    fn remove(&self, group: GroupId, incarnation: Incarnation) -> Result<(), SnapshotError> {
        let mut open = self.shard(group);
        if let Some(store) = open.remove(&(group, incarnation)) {
            let _changes = lock(&store.shared.changes);
            *lock(&store.shared.presence) = Presence::Removed;
            lock(&store.shared.contents).complete.clear();
        }
        let path = self.directory.join(name(group, incarnation));
        if !path.try_exists().map_err(|error| failed("removing", &path, error))? {
            return Ok(());
        }
        let remove = || {
            // As a part of the directory, a large one would be freed at once.
            let mut files = files_in(&path)?.into_iter().filter(|it| FileKind::of(it).is_some());
            files.try_for_each(|file| self.removals.remove(&file))?;
            self.removals.remove_directory(&path)
        };
        remove().map_err(|error| failed("removing", &path, error))?;
        sync_directory(&self.directory)
    }

    fn list(&self) -> Result<Vec<(GroupId, Incarnation)>, SnapshotError> {
        let paths =
            files_in(&self.directory).map_err(|error| failed("reading", &self.directory, error))?;
        let mut groups: Vec<_> = paths.iter().filter_map(|path| group_of(path)).collect();
        groups.sort_unstable();
        Ok(groups)
    }
}

fn name(group: GroupId, incarnation: Incarnation) -> String {
    format!("{group}-{incarnation}")
}

/// The group of a subdirectory; `None` for other names.
fn group_of(path: &Path) -> Option<(GroupId, Incarnation)> {
    let found = path.file_name()?.to_str()?;
    let (group, incarnation) = found.split_once('-')?;
    let (group, incarnation) =
        (GroupId(group.parse().ok()?), Incarnation(incarnation.parse().ok()?));
    (name(group, incarnation) == found).then_some((group, incarnation))
}
