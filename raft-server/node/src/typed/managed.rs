//! A state machine with the library's record: sessions, and the version that the cluster runs.
//!
//! An engine and the record's file are not written atomically. So the file never gets ahead of what the engine has made
//! durable, and a start replays the log from the file's index. Entries that the engine has already only rebuild the record.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
};
use raft_core::{ClusterId, LogId, LogIndex, Membership};

use super::digest_thread::DigestThread;
use super::versioned::Versioned;
use crate::builder::NodeBuilder;
use crate::digest::{mixed, of_unordered_bytes};
use crate::managed::clock::{Clock, Stamp};
use crate::managed::envelope::{CommandId, ID_REUSED, Outcome, Timing};
use crate::managed::record::{Due, Record};
use crate::managed::record_file::{CHANGE, RecordFile};
use crate::managed::stored::{Prefixed, Stored, state_check};
use crate::managed::view::{ManagedView, OF_OUTPUTS, SESSION_IDS};
use crate::managed::waiters::Affected;

const RECORD_LOST: &str = "its file `sessions` is lost: replace this member";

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
    /// `None` until a version with a context has begun.
    clock: Option<Clock>,
    /// By the entries since the last flush.
    affected: Affected,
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

impl NodeBuilder {
    /// As [`state_machine`](Self::state_machine). The node also serves [sessions](crate::NodeHandle::open_session), and
    /// switches to the machine's latest version once every member contains it. Propose with a [`TypedHandle`](super::TypedHandle).
    #[must_use]
    pub fn managed<M: Versioned>(self, machine: Managed<M>) -> Self {
        let directory = machine.file.as_ref().and_then(RecordFile::directory);
        let builder = directory.into_iter().fold(self, Self::watch_directory);
        let builder = builder.managed_through(Arc::clone(&machine.view));
        builder.supports(SESSION_IDS, 1).state_machine(machine)
    }
}

impl<M: Versioned> Managed<M> {
    /// A machine on disk also needs a [`directory`](Self::directory).
    pub fn new(machine: M) -> Self {
        let (record, file, cluster, restored_from, flushed, engine_index, outputs) =
            Default::default();
        let view = ManagedView::new(M::VERSION_MAX, M::check, false);
        Self {
            machine,
            record,
            clock: None,
            affected: Affected::Nothing,
            view: Arc::new(view.with_context(M::CONTEXT_SINCE, M::topic_of)),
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

    /// Where a machine on disk has its file `sessions`. Keep that file together with the engine's files. The directory is
    /// opened now and gets mode 0700, and the node [watches](NodeBuilder::watch_directory) it.
    #[must_use]
    pub fn directory(self, directory: impl Into<PathBuf>) -> Self {
        Self { file: M::IS_ON_DISK.then(|| RecordFile::within(&directory.into())), ..self }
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
        (id, caller): (Option<CommandId<'_>>, Option<&str>),
        command: &Bytes,
    ) -> Result<Option<Bytes>, ApplyError> {
        let output = if at.index <= self.engine_index {
            self.file.as_mut().and_then(|file| file.outputs.remove(&at.index))
        } else {
            let output = if self.has_context() {
                let context = self.clock.unwrap_or_default().context(at);
                let mut context = context.with_caller(id.map(|id| id.owner).or(caller));
                let output = self.machine.apply_in(&mut context, command)?;
                self.affected.add(context.notified());
                output
            } else {
                self.affected.add(&[]);
                self.machine.apply(at, command)?
            };
            if let Some(file) = &mut self.file {
                self.outputs.1 = mixed(self.outputs.1, of_unordered_bytes(&output));
                id.map_or(Ok(()), |_| file.append(at.index, &output))?;
                self.unrecorded_bytes += output.len() as u64;
            }
            Some(output)
        };
        Ok(output)
    }

    /// Advances the clock. Returns false for a stamp of another leader, whose time may be ahead of this leader's.
    fn accept_stamp(&mut self, at: LogId, stamp: &Stamp) -> Result<bool, StorageFailure> {
        let clock = self.clock.as_mut().ok_or_else(|| StorageFailure::of(RECORD_LOST))?;
        if stamp.term == at.term {
            clock.advance(stamp);
        }
        Ok(stamp.term == at.term)
    }

    fn fire_timers(&mut self, at: LogId) -> Result<(), ApplyError> {
        let mut context = self.clock.unwrap_or_default().context(at);
        if at.index > self.engine_index
            && self.machine.earliest_deadline()?.is_some_and(|it| it <= context.time())
        {
            self.machine.fire_timers(&mut context)?;
            self.affected.add(context.notified());
        }
        Ok(())
    }

    /// Applies an entry, or what is within its timing.
    fn apply_due(
        &mut self,
        at: LogId,
        entry: &Bytes,
        timing: Option<Timing<'_>>,
    ) -> Result<Bytes, ApplyError> {
        match self.record.due(entry)? {
            Due::Bare => return Ok(self.execute(at, (None, None), entry)?.unwrap_or_default()),
            // A leader that has lost its file begins again. All members then have its empty record.
            Due::Begin(version) => {
                self.begin_clock(version, timing.is_some())?;
                self.record = Record::default();
                self.set_version(at, version)?;
                self.create_file()?;
            }
            Due::RecordLost => Err(StorageFailure::of(RECORD_LOST))?,
            Due::Switch(to) => {
                self.begin_clock(to, timing.is_some())?;
                if at.index > self.engine_index && to <= M::VERSION_MAX {
                    self.file.iter_mut().try_for_each(RecordFile::announce_change)?;
                    self.machine.upgrade(at)?;
                }
                self.view.state().switched_at = Some(at.index);
                self.affected = Affected::Everything;
                self.set_version(at, to)?;
            }
            Due::Nothing => {}
            Due::Open(owner, history) => {
                let session = self.record.open(owner, at, history.unwrap_or(0));
                return Ok(Outcome::Opened(session).before(&[]));
            }
            Due::Execute(id, command) => {
                let output = self.execute(at, (id, timing.and_then(|it| it.caller)), &command)?;
                let response = self.record.on_executed(id, output.as_deref());
                if let Some(id) = id.filter(|_| self.view.compares_commands()) {
                    self.record.note_command(id, &command);
                }
                return Ok(response);
            }
            Due::Repeated(response) => {
                self.view.on_skipped(at.index);
                let is_reused = self.view.compares_commands() && self.record.reuses_id(entry);
                return Ok(if is_reused {
                    Outcome::SessionEnded.before(ID_REUSED)
                } else {
                    response
                });
            }
            Due::Refused(outcome, _) => {
                self.view.on_skipped(at.index);
                return Ok(outcome.before(&[]));
            }
        }
        Ok(Bytes::new())
    }

    fn has_context(&self) -> bool {
        M::CONTEXT_SINCE.is_some_and(|since| since <= self.machine.version())
    }

    fn begin_clock(&mut self, version: u32, is_timed: bool) -> Result<(), ApplyError> {
        self.view.check_context(version, is_timed).map_err(unsupported)?;
        self.clock = self.clock.or_else(|| is_timed.then(Clock::default));
        Ok(())
    }

    fn set_version(&mut self, at: LogId, version: u32) -> Result<(), ApplyError> {
        if at.index > self.engine_index {
            self.check_version(version).map_err(unsupported)?;
        }
        self.record.version = Some(version);
        self.publish();
        Ok(())
    }

    fn check_version(&self, of_cluster: u32) -> Result<(), StorageFailure> {
        self.view.check_version(of_cluster, self.machine.version())
    }

    fn publish(&self) {
        self.view.publish_clock(self.clock);
        self.view.publish(self.record.version, self.machine.version());
    }

    /// Comes before a flush: a machine that shares its write with others gets no call until that is complete.
    fn publish_next_timer(&mut self) -> Result<(), StorageFailure> {
        let Some(keeping) = self.view.timekeeping_in(self.machine.version()) else { return Ok(()) };
        self.view.publish_clock(self.clock);
        if !matches!(self.affected, Affected::Nothing) {
            keeping.publish_next_timer(self.machine.earliest_deadline()?);
        }
        Ok(())
    }

    fn wake_waiters(&mut self) {
        self.view.wake(&std::mem::take(&mut self.affected));
    }

    fn encoded(&self) -> Bytes {
        let skipped = self.view.state().skipped.clone();
        let version = self.view.state().version;
        let (cluster, record, clock) = (self.cluster, &self.record, self.clock);
        Stored { version, cluster, skipped, record, clock }.encode()
    }

    fn load(&mut self, at: LogIndex, stored: Stored) -> Result<(), StorageFailure> {
        let Stored { cluster, mut skipped, record, clock, .. } = stored;
        record
            .version
            .map_or(Ok(()), |version| self.view.check_context(version, clock.is_some()))?;
        skipped.retain(|index| *index <= at);
        (self.restored_from, self.record, self.view.state().skipped) = (cluster, record, skipped);
        (self.flushed, self.outputs) = (at, (at.max(self.engine_index), 0));
        (self.clock, self.affected) = (clock, Affected::Everything);
        self.publish();
        self.publish_next_timer().map(|()| self.wake_waiters())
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
        let empty = Stored::empty(self.machine.version());
        file.replace(self.machine.durable_applied()?.min(self.flushed), &empty)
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
        self.engine_index = self.machine.open_managed()?;
        self.view.reached.store(self.engine_index.get(), Ordering::SeqCst);
        let stored = self.file.as_mut().map(RecordFile::read).transpose()?.flatten();
        let at = self.file_index().unwrap_or(self.engine_index);
        if at > self.engine_index {
            let engine = self.engine_index;
            return Err(StorageFailure::of(format!(
                "it has lost data: it had applied entry {at}, and now has entry {engine}; replace this member"
            )));
        }
        let stored = stored.map(|it| Stored::decode(&it, M::VERSION_MAX)).transpose()?;
        // With a new record the time would begin again, and timers would be late. So such a machine always has its file.
        let needs_file = M::IS_ON_DISK && stored.is_none() && self.has_context();
        if needs_file && self.engine_index > LogIndex::ZERO {
            let other =
                "or, if this version had no context before, add the context with the next version";
            return Err(StorageFailure::of(format!("{RECORD_LOST}; {other}")));
        }
        // A node that ran with another version would make the members agree on it.
        if self.file.as_ref().is_some_and(|file| !file.outputs.contains_key(&CHANGE)) {
            stored.iter().try_for_each(|it| self.check_version(it.version))?;
        }
        self.load(at, stored.unwrap_or_default())?;
        if needs_file {
            self.create_file()?;
        }
        Ok(at)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        let durable = self.machine.durable_applied()?;
        Ok(self.file_index().map_or(durable, |index| index.min(durable)))
    }

    fn apply(&mut self, at: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        if let Some(version) = self.record.version.filter(|_| at.index > self.engine_index) {
            self.check_version(version).map_err(unsupported)?;
        }
        self.view.reached.fetch_max(at.index.get(), Ordering::SeqCst);
        self.unrecorded_bytes += ENTRY_BYTES + entry.len() as u64;
        let Some((timing, within)) = M::CONTEXT_SINCE.and_then(|_| Timing::of(entry)) else {
            return self.apply_due(at, entry, None);
        };
        if !timing.stamp.map_or(Ok(true), |stamp| self.accept_stamp(at, &stamp))? {
            self.view.on_skipped(at.index);
            Ok(Outcome::OtherVersion.before(&[]))
        } else if within.is_empty() {
            self.fire_timers(at).map(|()| Bytes::new())
        } else {
            self.apply_due(at, &within, Some(timing))
        }
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.digests.membership = id.index;
        self.view.reached.fetch_max(id.index.get(), Ordering::SeqCst);
        // It has no context, and so notifies no topic.
        self.affected = Affected::Everything;
        if id.index > self.engine_index {
            self.machine.apply_membership(id, membership)?;
        }
        Ok(())
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.publish_next_timer()?;
        if applied.index > self.engine_index {
            self.machine.flush(applied)?;
        }
        self.flushed = applied.index;
        self.wake_waiters();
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
        Ok(Box::new(Prefixed::by_record(&self.encoded(), state)))
    }

    fn state_check(&self) -> Option<StateCheck> {
        // A node asks for this when it starts.
        self.view.warn_unless_shared();
        Some(state_check(self.machine.state_check(), M::VERSION_MAX))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let (stored, head) = Stored::read(source, M::VERSION_MAX)?;
        if stored.is_some() {
            self.create_file()?;
        }
        self.view.reached.fetch_max(applied.index.get(), Ordering::SeqCst);
        self.file.iter_mut().try_for_each(RecordFile::announce_change)?;
        // After a crash from here on, the file is behind the log, and the start restores the snapshot again.
        self.machine.restore(applied, &mut Prefixed(head, source))?;
        self.engine_index = LogIndex::ZERO;
        self.load(applied.index, stored.unwrap_or_default())?;
        self.record.version.map_or(Ok(()), |version| self.check_version(version))?;
        let record = self.file_index().map(|_| self.encoded());
        self.file.iter_mut().zip(record).try_for_each(|(file, it)| file.replace(applied.index, &it))
    }
}

/// Another program can apply the entry.
fn unsupported(failure: StorageFailure) -> ApplyError {
    ApplyError::Unsupported { reason: failure.reason }
}
