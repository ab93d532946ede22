//! A state machine with the library's record: sessions, and the version that the cluster runs.
//!
//! An engine and the record's file are not written atomically. So the file never gets ahead of what the engine has made
//! durable, and a start replays the log from the file's index. Entries that the engine has already only rebuild the record.

use std::collections::VecDeque;
use std::io::Read;
use std::path::PathBuf;
use std::sync::{Arc, Once};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
};
use raft_core::{ClusterId, LogId, LogIndex, Membership};

use super::digest::{mixed, of_unordered_bytes};
use super::digest_thread::DigestThread;
use super::versioned::Versioned;
use crate::builder::NodeBuilder;
use crate::encoding::decode;
use crate::managed::envelope::{CommandId, MARK, Outcome, joined};
use crate::managed::record::{Due, Record};
use crate::managed::record_file::{CHANGE, RecordFile};
use crate::managed::view::{ManagedView, OF_OUTPUTS};
use crate::source_io::{SourceReader, read_after_prefix};
use crate::state_version::readable;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::managed";

/// The format of an encoded record.
const FORMAT: u32 = 1;

/// The file is replaced once the log has grown by the size of the record. An entry counts this much beside its bytes.
const ENTRY_BYTES: u64 = 64;

/// A typed state machine with exactly-once commands and rolling upgrades. Pass it to [`NodeBuilder::managed`].
///
/// A cluster that runs the same machine without it adopts it node by node. Entries and snapshots keep their form until
/// every member has it.
#[derive(Debug)]
pub struct Managed<M> {
    machine: M,
    record: Record,
    view: Arc<ManagedView>,
    file: Option<RecordFile>,
    /// The cluster that captures, and the one that has captured the last restored state.
    cluster: Option<ClusterId>,
    restored_from: Option<ClusterId>,
    flushed: LogIndex,
    /// What the engine had applied at the start.
    engine_index: LogIndex,
    unrecorded_bytes: u64,
    /// A digest of the outputs after an index, for a machine without a digest of its own.
    outputs: (LogIndex, u64),
    digests: DigestThread,
}

/// An encoded record: the format, the version of the state, the cluster, the skipped entries, and the record.
type Encoded = (u32, u32, Option<ClusterId>, VecDeque<LogIndex>, Record);

/// Some bytes before a captured state.
struct Prefixed<S>(Bytes, S);

impl NodeBuilder {
    /// As [`state_machine`](Self::state_machine). The node also serves [sessions](crate::NodeHandle::open_session), and
    /// switches to the machine's latest version once every member contains it. Propose with a [`TypedHandle`](super::TypedHandle).
    #[must_use]
    pub fn managed<M: Versioned>(self, machine: Managed<M>) -> Self {
        self.managed_through(Arc::clone(&machine.view)).state_machine(machine)
    }

    /// For a host whose state machine keeps the [record](crate::hosted::ManagedRecord) itself, as a shard does.
    #[must_use]
    pub fn managed_through(mut self, view: Arc<ManagedView>) -> Self {
        self.managed = Some(view);
        self
    }
}

impl<M: Versioned> Managed<M> {
    /// A machine on disk also needs a [`directory`](Self::directory).
    pub fn new(machine: M) -> Self {
        let (record, file, cluster, restored_from, flushed, engine_index, outputs) =
            Default::default();
        let view = Arc::new(ManagedView::new(M::VERSION_MAX, M::check, false));
        Self {
            machine,
            record,
            view,
            file,
            cluster,
            restored_from,
            flushed,
            engine_index,
            unrecorded_bytes: 0,
            outputs,
            digests: DigestThread::default(),
        }
    }

    /// Where a machine on disk has its file `sessions`. Keep that file together with the engine's files.
    #[must_use]
    pub fn directory(self, directory: impl Into<PathBuf>) -> Self {
        Self { file: M::IS_ON_DISK.then(|| RecordFile::within(directory.into())), ..self }
    }

    /// Whether the cluster keeps the earlier version, and so can be rolled back, until [`NodeHandle::upgrade`](crate::NodeHandle::upgrade).
    #[must_use]
    pub fn upgrade_on_command(self, waits: bool) -> Self {
        self.view.state().waits_for_command = waits;
        self
    }

    /// Names this cluster in captured states.
    #[must_use]
    pub fn cluster(self, cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// The cluster that the last restored state names.
    pub const fn restored_from(&self) -> Option<ClusterId> {
        self.restored_from
    }

    /// The state machine.
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    fn execute(
        &mut self,
        at: LogId,
        id: Option<CommandId<'_>>,
        command: &Bytes,
    ) -> Result<Option<Bytes>, ApplyError> {
        let output = if at.index <= self.engine_index {
            self.file.as_mut().and_then(|file| file.outputs.remove(&at.index))
        } else {
            let output = self.machine.apply(at, command)?;
            if let Some(file) = &mut self.file {
                self.outputs.1 = mixed(self.outputs.1, of_unordered_bytes(&output));
                id.map_or(Ok(()), |_| file.append(at.index, &output))?;
                self.unrecorded_bytes += output.len() as u64;
            }
            Some(output)
        };
        Ok(output)
    }

    fn set_version(&mut self, at: LogId, version: u32) -> Result<(), ApplyError> {
        if at.index > self.engine_index {
            self.check_version(version)
                .map_err(|it| ApplyError::Unsupported { reason: it.reason })?;
        }
        self.record.version = Some(version);
        self.publish();
        Ok(())
    }

    fn check_version(&self, of_cluster: u32) -> Result<(), StorageFailure> {
        self.view.check_version(of_cluster, self.machine.version())
    }

    fn publish(&self) {
        self.view.publish(self.record.version, self.machine.version());
    }

    fn encoded(&self) -> Bytes {
        let skipped = self.view.state().skipped.clone();
        let version = self.view.state().version;
        joined(&(FORMAT, version, self.cluster, skipped, &self.record), &[])
    }

    fn load(&mut self, at: LogIndex, (_, _, cluster, mut skipped, record): Encoded) {
        skipped.retain(|index| *index <= at);
        (self.restored_from, self.record, self.view.state().skipped) = (cluster, record, skipped);
        (self.flushed, self.outputs) = (at, (at.max(self.engine_index), 0));
        self.publish();
    }

    /// Replaces the file, unless that would put it ahead of the engine.
    fn write_record(&mut self) -> Result<(), StorageFailure> {
        let is_outdated = self.file_index().is_some_and(|index| index != self.flushed);
        if is_outdated && self.machine.durable_applied()? == self.flushed {
            let (record, at) = (self.encoded(), self.flushed);
            self.file.iter_mut().try_for_each(|file| file.replace(at, &record))?;
            self.unrecorded_bytes = 0;
        }
        Ok(())
    }

    /// Without a file, a start takes the record for empty. So an empty one is written before the record has any content.
    fn create_file(&mut self) -> Result<(), StorageFailure> {
        let Some(file) = self.file.as_mut().filter(|it| it.index.is_none()) else { return Ok(()) };
        let empty: Encoded =
            (FORMAT, self.machine.version(), None, VecDeque::new(), Record::default());
        file.replace(self.machine.durable_applied()?.min(self.flushed), &joined(&empty, &[]))
    }

    /// The digest of the machine, unless another thread computes it. That replaces the digest of the outputs when it ends.
    fn own_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let has_threads = self.view.state().has_threads && self.digests.sink.is_some();
        let Some(copy) = has_threads.then(|| self.machine.quick_copy()).flatten() else {
            return self.machine.state_digest();
        };
        self.digests.begin(self.flushed, copy);
        Ok(None)
    }

    fn file_index(&self) -> Option<LogIndex> {
        self.file.as_ref()?.index
    }
}

impl<M: Versioned> StateMachine for Managed<M> {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        if M::IS_ON_DISK && self.file.is_none() {
            return Err(StorageFailure::of("a machine on disk needs `Managed::directory`"));
        }
        self.engine_index = self.machine.applied()?;
        let stored = self.file.as_mut().map(RecordFile::read).transpose()?.flatten();
        let at = self.file_index().unwrap_or(self.engine_index);
        if at > self.engine_index {
            let engine = self.engine_index;
            return Err(StorageFailure::of(format!(
                "it has lost data: it had applied entry {at}, and now has entry {engine}; replace this member"
            )));
        }
        let stored = stored.map(|it| decoded::<M>(&it)).transpose()?;
        // A node that ran with another version would make the members agree on it.
        if self.file.as_ref().is_some_and(|file| !file.outputs.contains_key(&CHANGE)) {
            stored.iter().try_for_each(|(_, version, ..)| self.check_version(*version))?;
        }
        self.load(at, stored.unwrap_or_default());
        Ok(at)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        let durable = self.machine.durable_applied()?;
        Ok(self.file_index().map_or(durable, |index| index.min(durable)))
    }

    fn apply(&mut self, at: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        let due = self.record.due(entry)?;
        if let Some(version) = self.record.version.filter(|_| at.index > self.engine_index) {
            self.check_version(version)
                .map_err(|it| ApplyError::Unsupported { reason: it.reason })?;
        }
        self.unrecorded_bytes += ENTRY_BYTES + entry.len() as u64;
        match due {
            Due::Bare => return Ok(self.execute(at, None, entry)?.unwrap_or_default()),
            // A leader that has lost its file begins again. All members then have its empty record.
            Due::Begin(version) => {
                self.record = Record::default();
                self.set_version(at, version)?;
                self.create_file()?;
            }
            Due::RecordLost => {
                Err(StorageFailure::of("its file `sessions` is lost: replace this member"))?
            }
            Due::Switch(to) => {
                if at.index > self.engine_index && to <= M::VERSION_MAX {
                    self.file.iter_mut().try_for_each(RecordFile::announce_change)?;
                    self.machine.upgrade(at)?;
                }
                self.view.state().switched_at = Some(at.index);
                self.set_version(at, to)?;
            }
            Due::Nothing => {}
            Due::Open(owner) => {
                return Ok(Outcome::Opened(self.record.open(owner, at, 0)).before(&[]));
            }
            Due::Execute(id, command) => {
                let output = self.execute(at, id, &command)?;
                return Ok(self.record.on_executed(id, output.as_deref()));
            }
            Due::Repeated(response) => {
                self.view.on_skipped(at.index);
                return Ok(response);
            }
            Due::Refused(outcome, _) => {
                self.view.on_skipped(at.index);
                return Ok(outcome.before(&[]));
            }
        }
        Ok(Bytes::new())
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.digests.membership = id.index;
        if id.index > self.engine_index {
            self.machine.apply_membership(id, membership)?;
        }
        Ok(())
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        if applied.index > self.engine_index {
            self.machine.flush(applied)?;
        }
        self.flushed = applied.index;
        let is_due = self.file.as_ref().is_some_and(|it| self.unrecorded_bytes >= it.record_bytes);
        if is_due { self.write_record() } else { Ok(()) }
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.staged_bytes()
    }

    fn replays_to(&self) -> LogIndex {
        self.engine_index
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.machine.query(query)
    }

    /// Members compare their outputs only if they have executed the same entries since their last digest.
    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let next = (self.flushed.max(self.engine_index), 0);
        let (since, value) = std::mem::replace(&mut self.outputs, next);
        let version = OF_OUTPUTS.start + (crc32c::crc32c(&since.get().to_be_bytes()) >> 2);
        let own = if self.flushed < self.engine_index { None } else { self.own_digest()? };
        Ok(own.or(Some(StateDigest { version, value })))
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.digests.sink = Some(sink);
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        if self.flushed < self.engine_index { Ok(None) } else { self.machine.initial_digest() }
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        if self.flushed < self.engine_index {
            return Err(StorageFailure::of("the node is still replaying its log: try again"));
        }
        let state = self.machine.capture()?;
        self.write_record()?;
        if self.record.version.is_none() {
            return Ok(state);
        }
        let record = self.encoded();
        Ok(Box::new(Prefixed(joined(&(MARK, (record.len() as u64).to_be_bytes()), &record), state)))
    }

    fn state_check(&self) -> Option<StateCheck> {
        // A node asks for this when it starts, and shares the view only if it manages the machine.
        if Arc::strong_count(&self.view) == 1 {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                tracing::warn!(
                    target: TARGET,
                    "a `Managed` state machine runs without sessions and upgrades: pass it to `NodeBuilder::managed`, or \
                     as a `GroupMachine::managed` to `create_with` and `recover_with`"
                );
            });
        }
        let of_machine = self.machine.state_check();
        Some(Arc::new(move |at, beginning| match split_head(beginning) {
            Some((_, record)) => check_format::<M>(record),
            None => of_machine.iter().try_for_each(|check| check(at, beginning)),
        }))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let mut read = |length| {
            let mut bytes = Vec::new();
            let read = SourceReader(source).take(length).read_to_end(&mut bytes);
            read.map(|_| Bytes::from(bytes)).map_err(StorageFailure::of)
        };
        let (mut head, mut encoded) = (read(MARK.len() as u64 + 8)?, Encoded::default());
        if let Some((length, _)) = split_head(&head) {
            (head, encoded) = (Bytes::new(), decoded::<M>(&read(length)?)?);
            self.create_file()?;
        }
        self.file.iter_mut().try_for_each(RecordFile::announce_change)?;
        // After a crash from here on, the file is behind the log, and the start restores the snapshot again.
        self.machine.restore(applied, &mut Prefixed(head, source))?;
        self.engine_index = LogIndex::ZERO;
        self.load(applied.index, encoded);
        self.record.version.map_or(Ok(()), |version| self.check_version(version))?;
        let record = self.file_index().map(|_| self.encoded());
        self.file.iter_mut().zip(record).try_for_each(|(file, it)| file.replace(applied.index, &it))
    }
}

/// The length of the record that a captured state begins with, and the bytes after that length.
fn split_head(captured: &[u8]) -> Option<(u64, &[u8])> {
    let (length, rest) = captured.strip_prefix(MARK)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*length), rest))
}

fn check_format<M: Versioned>(record: &[u8]) -> Result<(), StorageFailure> {
    match postcard::take_from_bytes(record) {
        Ok(((FORMAT, version), _)) => readable(version, M::VERSION_MAX).map(drop),
        Ok(_) | Err(_) => Err(StorageFailure::of(
            "the sessions have the format of a later release: upgrade this node",
        )),
    }
}

fn decoded<M: Versioned>(record: &[u8]) -> Result<Encoded, StorageFailure> {
    check_format::<M>(record).and_then(|()| decode(record).map_err(StorageFailure::of))
}

impl<S: std::ops::DerefMut<Target: SnapshotSource> + Send> SnapshotSource for Prefixed<S> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        read_after_prefix(&mut self.0, &mut *self.1, buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        Some(self.1.size_estimate()? + self.0.len() as u64)
    }
}
