//! Directories for state machines, which lose in a crash what was not reported as durable.

use std::collections::HashMap;
use std::error::Error;
use std::hash::Hash;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership};
#[cfg(feature = "nodes")]
use raft_server_node::typed::{Context, EncodingError, Topic, Versioned};
use tempfile::TempDir;

/// The directory of a disk that the state machine uses, and its copy that a crash leaves.
const CURRENT: &str = "current";
const DURABLE: &str = "durable";

/// A temporary directory for the state machine of each node. `K` names a node: its
/// [`Identity`](raft_core::Identity) in a workload, and `()` in the factory of a suite.
///
/// Whenever a state machine reports a higher [`durable_applied`](StateMachine::durable_applied), its directory
/// is copied. The next [`open`](Self::open) finds that copy, and nothing that was written later. The copy
/// includes what was written and not synced, so a missing `fsync` is not noticed. It is not atomic: turn off
/// the engine's work in the background.
#[derive(Debug)]
pub struct MachineDisks<K = ()> {
    disks: Mutex<HashMap<K, Disk>>,
    /// Where the directories are, if not in the temporary directory.
    parent: Option<PathBuf>,
}

/// A state machine on one of [`MachineDisks`]. It dereferences to the state machine.
#[derive(Debug)]
pub struct MachineOnDisk<M> {
    /// Dropped before its directory.
    machine: M,
    directory: Arc<TempDir>,
    /// The index of the state that a crash leaves.
    durable: LogIndex,
}

#[derive(Debug)]
struct Disk {
    /// The state machine and its captured states hold it, too.
    directory: Arc<TempDir>,
    is_wiped: bool,
    /// Whether the next state machine also finds what was not durable.
    is_kept: bool,
}

/// A captured state, which may keep files of its state machine open.
struct CaptureOnDisk {
    source: Box<dyn SnapshotSource>,
    _directory: Arc<TempDir>,
}

impl<K: Hash + Eq> MachineDisks<K> {
    /// Opens the state machine of a node as after a power failure. `open` gets its directory, which is empty
    /// at first.
    ///
    /// # Errors
    /// When `open` fails, files cannot be copied, or the earlier state machine of this node or one of its
    /// captured states still exists.
    pub fn open<M, E: Into<Box<dyn Error + Send + Sync>>>(
        &self,
        node: K,
        open: impl FnOnce(&Path) -> Result<M, E>,
    ) -> Result<MachineOnDisk<M>, StorageFailure> {
        let directory = self.after_crash(node).map_err(StorageFailure::of)?;
        let machine = open(&directory.path().join(CURRENT)).map_err(StorageFailure::of)?;
        Ok(MachineOnDisk { machine, directory, durable: LogIndex::ZERO })
    }

    /// The next state machine of this node finds an empty directory.
    pub(crate) fn wipe(&self, node: &K) {
        if let Some(disk) = self.disks().get_mut(node) {
            disk.is_wiped = true;
        }
    }

    fn after_crash(&self, node: K) -> io::Result<Arc<TempDir>> {
        let mut disks = self.disks();
        let earlier = disks.get(&node);
        if earlier.is_some_and(|disk| Arc::strong_count(&disk.directory) > 1) {
            let reason = "the earlier state machine, or a captured state of it, is not dropped";
            return Err(io::Error::other(reason));
        }
        let directory = match earlier.filter(|disk| !disk.is_wiped) {
            Some(disk) => Arc::clone(&disk.directory),
            None => Arc::new(self.parent.as_ref().map_or_else(TempDir::new, TempDir::new_in)?),
        };
        let durable = directory.path().join(DURABLE);
        fs::create_dir_all(&durable)?;
        let current = directory.path().join(CURRENT);
        if earlier.is_some_and(|disk| disk.is_kept) {
            replace(&durable, &current)?;
        } else {
            replace(&current, &durable)?;
        }
        disks.insert(
            node,
            Disk { directory: Arc::clone(&directory), is_wiped: false, is_kept: false },
        );
        Ok(directory)
    }

    fn disks(&self) -> MutexGuard<'_, HashMap<K, Disk>> {
        self.disks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(feature = "nodes")]
impl<K: Hash + Eq> MachineDisks<K> {
    pub(crate) fn within(parent: &Path) -> Self {
        Self { parent: Some(parent.into()), ..Self::default() }
    }

    /// The process of this node has ended without a power failure: the next state machine finds all its writes.
    pub(crate) fn keep(&self, node: &K) {
        if let Some(disk) = self.disks().get_mut(node) {
            disk.is_kept = true;
        }
    }
}

impl<K> Default for MachineDisks<K> {
    fn default() -> Self {
        Self { disks: Mutex::default(), parent: None }
    }
}

impl<M: StateMachine> MachineOnDisk<M> {
    /// Asks at once after each call that may make the state durable: a later copy would have later commands.
    fn keep_durable(&mut self) -> Result<LogIndex, StorageFailure> {
        let durable = self.machine.durable_applied()?;
        if durable != self.durable {
            let disk = self.directory.path();
            replace(&disk.join(DURABLE), &disk.join(CURRENT)).map_err(StorageFailure::of)?;
            self.durable = durable;
        }
        Ok(durable)
    }

    fn on_captured(
        &mut self,
        source: Box<dyn SnapshotSource>,
    ) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.keep_durable()?;
        Ok(Box::new(CaptureOnDisk { source, _directory: Arc::clone(&self.directory) }))
    }
}

impl<M> Deref for MachineOnDisk<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.machine
    }
}

impl<M: StateMachine> StateMachine for MachineOnDisk<M> {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.durable = self.machine.applied()?;
        Ok(self.durable)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.keep_durable()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.machine.apply(id, command)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.machine.apply_membership(id, membership)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.machine.flush(applied)?;
        self.keep_durable().map(drop)
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.staged_bytes()
    }

    fn replays_to(&self) -> LogIndex {
        self.machine.replays_to()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.machine.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        let source = self.machine.capture()?;
        self.on_captured(source)
    }

    fn files_format(&self) -> Option<String> {
        self.machine.files_format()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        let source = self.machine.capture_files()?;
        self.on_captured(source)
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.machine.state_digest()
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.machine.defer_digests(sink);
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.machine.initial_digest()
    }

    fn state_check(&self) -> Option<StateCheck> {
        self.machine.state_check()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.machine.restore(applied, source)?;
        self.keep_durable().map(drop)
    }
}

#[cfg(feature = "nodes")]
impl<M: Versioned> Versioned for MachineOnDisk<M> {
    type Requests = M::Requests;
    const VERSION_MAX: u32 = M::VERSION_MAX;
    const IS_ON_DISK: bool = M::IS_ON_DISK;
    const CONTEXT_SINCE: Option<u32> = M::CONTEXT_SINCE;

    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        self.durable = self.machine.open_managed()?;
        Ok(self.durable)
    }

    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.machine.apply_in(context, command)
    }

    fn earliest_deadline(&mut self) -> Result<Option<std::time::Duration>, StorageFailure> {
        self.machine.earliest_deadline()
    }

    fn fire_timers(&mut self, context: &mut Context) -> Result<(), ApplyError> {
        self.machine.fire_timers(context)
    }

    fn topic_of(query: &[u8]) -> Option<Topic> {
        M::topic_of(query)
    }

    fn version(&self) -> u32 {
        self.machine.version()
    }

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        M::check(version, command)
    }

    fn upgrade(&mut self, id: LogId) -> Result<(), ApplyError> {
        self.machine.upgrade(id)
    }
}

impl SnapshotSource for CaptureOnDisk {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        self.source.read(buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        self.source.size_estimate()
    }

    fn files_directory(&self) -> Option<&str> {
        self.source.files_directory()
    }
}

/// Makes `target` a copy of the directory `source`.
fn replace(target: &Path, source: &Path) -> io::Result<()> {
    if target.exists() {
        fs::remove_dir_all(target)?;
    }
    fs::create_dir(target)?;
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let copy = target.join(entry.file_name());
        let copied = if entry.file_type()?.is_dir() {
            replace(&copy, &entry.path())
        } else {
            fs::copy(entry.path(), copy).map(drop)
        };
        // Another thread may drop a captured state meanwhile.
        if copied.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            return copied;
        }
    }
    Ok(())
}
