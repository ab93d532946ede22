//! The state machine.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::error::Error;
use core::fmt::Display;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use crate::membership::Membership;
use crate::types::{LogId, LogIndex};

/// Why a command could not be applied. A command with a negative result (a failed comparison, an
/// invalid argument) is not an error: encode that result in the output.
///
/// The node reacts differently to each variant, so a state machine must not report one as another.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApplyError {
    /// The state machine cannot execute this command: a defect. The node follows its
    /// [`ApplyFailurePolicy`](crate::ApplyFailurePolicy): it retries, or marks its log as broken
    /// and stops.
    #[error("{reason}")]
    Command {
        /// The cause, for logs and for the caller.
        reason: String,
    },
    /// This release does not support the version of the command. Without it the state of this node
    /// would differ from that of the others: the node stops. Its log is not marked; a release that
    /// supports the version continues from there.
    #[error("{reason}")]
    Unsupported {
        /// The version of the command, and the supported versions.
        reason: String,
    },
    /// The storage of the state machine failed; the command is not the cause.
    #[error(transparent)]
    Storage(#[from] StorageFailure),
}

/// The storage of a state machine failed (a full disk, a read error, damaged data): its state on
/// disk is that of an earlier flush or restore. The node stops. Its log is not marked: once the
/// storage works again, a restart applies the entries that are missing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct StorageFailure {
    /// The operation, its object and the error.
    pub reason: String,
}

/// Takes the digests that a state machine computes while it applies further commands
/// ([`StateMachine::defer_digests`]). Its methods do not block.
pub trait DigestSink: Send + Sync {
    /// Announces a digest of the state after this entry, during the [`StateMachine::apply`] of that entry. It replaces
    /// one that has not ended.
    fn begin(&self, index: LogIndex);

    /// Reports the digest, from any thread. `None` if it has failed or was given up.
    fn end(&self, index: LogIndex, digest: Option<StateDigest>);
}

/// Why a query failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{reason}")]
pub struct QueryError {
    /// The cause, for the caller.
    pub reason: String,
}

impl StorageFailure {
    /// The failure for an error of a storage engine, or for a text: `.map_err(StorageFailure::of)?`. Its
    /// reason includes the causes of the error.
    ///
    /// There is no `From` for every error, because this type is one itself. `?` converts a boxed error.
    pub fn of(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let error = error.into();
        let mut reason = error.to_string();
        let causes = core::iter::successors(error.source(), |&cause| cause.source());
        for cause in causes.take(CAUSES_MAX).map(ToString::to_string) {
            // Many errors repeat their cause.
            if !reason.contains(&cause) {
                reason = format!("{reason}: {cause}");
            }
        }
        Self { reason }
    }

    /// The failure for stored data that is not what was written, such as a page with a wrong checksum. A server with
    /// self-repair replaces such data. A format that the program does not know, or a full disk, is no damage.
    #[must_use]
    pub fn damage(what: impl Display, detail: impl Display) -> Self {
        Self { reason: format!("{what}{DAMAGED}{detail}") }
    }

    /// Whether it is a [`damage`](Self::damage), or has one as a cause.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.reason.contains(DAMAGED)
    }
}

/// The words in the errors of all stores about damage. A failure has only its text.
const DAMAGED: &str = " is damaged: ";

/// The causes of an error that a reason includes.
const CAUSES_MAX: usize = 8;

impl From<Box<dyn Error + Send + Sync>> for StorageFailure {
    fn from(error: Box<dyn Error + Send + Sync>) -> Self {
        Self::of(error)
    }
}

/// A boxed `ApplyError` is itself again. Every other error is a failure of the storage.
impl From<Box<dyn Error + Send + Sync>> for ApplyError {
    fn from(error: Box<dyn Error + Send + Sync>) -> Self {
        error.downcast().map_or_else(|other| Self::Storage(other.into()), |own| *own)
    }
}

impl From<Box<dyn Error + Send + Sync>> for QueryError {
    fn from(error: Box<dyn Error + Send + Sync>) -> Self {
        StorageFailure::of(error).into()
    }
}

impl From<StorageFailure> for QueryError {
    fn from(StorageFailure { reason }: StorageFailure) -> Self {
        Self { reason }
    }
}

/// The replicated state machine, on bytes; with `raft-server`, prefer its `typed::TypedMachine`.
///
/// It is deterministic: the same commands in the same order give the
/// same outputs and the same state on every node, whatever its release and configuration. A
/// constant that affects the result of a command belongs in the command, in the replicated state,
/// or in the rules of a version that the command names.
///
/// Methods are called one at a time, and by one thread unless the machine [never blocks](Self::never_blocks).
/// Captures and restores come between two batches only: every
/// command that was applied is flushed then.
///
/// A machine that wraps another one forwards every method. Any other lists the methods that it does not need in
/// [`without!`](crate::without). So this wrapper, which would drop membership entries and digests, does not compile:
///
/// ```compile_fail,E0046
/// # use bytes::Bytes;
/// # use raft_core::ports::*;
/// # use raft_core::{LogId, LogIndex};
/// struct Logged<M>(M);
///
/// impl<M: StateMachine> StateMachine for Logged<M> {
///     fn applied(&mut self) -> Result<LogIndex, StorageFailure> { self.0.applied() }
///     fn apply(&mut self, id: LogId, it: &Bytes) -> Result<Bytes, ApplyError> { self.0.apply(id, it) }
///     // And likewise durable_applied, flush, query, capture and restore.
/// #   fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> { self.0.durable_applied() }
/// #   fn flush(&mut self, id: LogId) -> Result<(), StorageFailure> { self.0.flush(id) }
/// #   fn query(&mut self, it: &Bytes) -> Result<Bytes, QueryError> { self.0.query(it) }
/// #   fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> { self.0.capture() }
/// #   fn restore(&mut self, id: LogId, it: &mut dyn SnapshotSource) -> Result<(), StorageFailure> { self.0.restore(id, it) }
/// }
/// ```
///
/// # Every call returns
/// A call may take long: meanwhile the node replicates, votes and leads, but applies nothing. It must
/// return, and must not wait for
/// - a request to its own node: that waits for the state machine, and ends only with the time limit for
///   requests. To cause another command, return first, and propose it on another thread;
/// - a lock or a channel that is freed only after a request to the node, or after its shutdown.
///
/// The shutdown of a node waits for the call in progress, for a limited time. Then its thread is left
/// behind, and what the state machine has open stays open until the call returns or the process ends.
pub trait StateMachine: Send + 'static {
    /// The index of the last entry whose effect is durable in the state machine; zero for one that
    /// keeps its state in memory. Called once, at the start, before any other method. Entries after
    /// it are applied again; if the log no longer contains them, [`StateMachine::restore`] is called
    /// with the latest snapshot first.
    ///
    /// # Errors
    /// When the state cannot be read.
    fn applied(&mut self) -> Result<LogIndex, StorageFailure>;

    /// The index of the last entry whose effect survives a power failure of this machine; zero for a
    /// state machine that keeps its state in memory. Never falls, and never exceeds the last flush
    /// or restore. After a crash [`StateMachine::applied`] returns at least this index.
    ///
    /// The log is compacted up to here at most, unless a durable snapshot covers the entries. It may
    /// be lower than the truth: that keeps entries in the log for longer. Called after flushes and
    /// restores, so it must be cheap: it need not sync anything.
    ///
    /// # Errors
    /// When the storage failed since the last call: the node stops.
    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure>;

    /// For a machine with parts that are ahead of [`StateMachine::applied`] at a start: the entry that they have reached.
    /// It can be captured only after that entry is applied again. Zero for every other machine.
    fn replays_to(&self) -> LogIndex;

    /// Whether `apply`, `flush`, `query`, `staged_bytes` and `durable_applied` always return within microseconds: they wait
    /// for no disk, network or lock that is held for long. The task that drives Raft then makes these calls itself for
    /// small batches, so a slow call would delay heartbeats and elections. Captures, restores and digests may still take
    /// long. A wrapper that adds I/O must not pass this on. It is read once, at the start. The default is false.
    fn never_blocks(&self) -> bool {
        false
    }

    /// Has no effect, and need not be implemented. See [`never_blocks`](Self::never_blocks).
    fn is_quick(&self) -> bool {
        false
    }

    /// Applies one command and returns its output. Effects may be held in memory until
    /// [`StateMachine::flush`].
    ///
    /// # Errors
    /// When this node cannot apply the command now. The entry then counts as not applied and must
    /// have had no effect. [`ApplyError`] states the reaction of the node.
    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError>;

    /// Applies a committed membership entry, in order with the commands. A machine whose state has no members ignores it.
    ///
    /// It is not repeated after a restore, so keep what you need in the state. The membership may be joint, or differ
    /// from the last one only in its [record](Membership::record). The founders' membership is no entry, but the first
    /// leader repeats it when it commits the cluster identity.
    ///
    /// # Errors
    /// When the storage fails: the node stops.
    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure>;

    /// Ends a batch: every entry up to `applied` was passed to [`StateMachine::apply`] or carries
    /// no command. A durable state machine writes the state and `applied` in one atomic batch. It
    /// need not sync: a lost batch is applied again from the log. Callers receive outputs only
    /// after this returns.
    ///
    /// # Errors
    /// When the batch could not be written. No entry of it counts as applied, and the node stops
    /// without a further call.
    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure>;

    /// The approximate memory of the effects since the last flush that are not written yet, in
    /// bytes. The node flushes early when this exceeds its limit. Called after every command, so it
    /// must be cheap. Zero is for a state machine that writes its effects at once.
    fn staged_bytes(&self) -> u64;

    /// Executes a query on the current state, which it does not change.
    ///
    /// # Errors
    /// When the query is invalid or the state cannot be read.
    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError>;

    /// A digest of the state at the last flush. Members compare their digests of the same index, which reveals
    /// a state machine that is not deterministic. After `None` this is not called again, and nothing is compared.
    ///
    /// No command is applied during the call. For a large state keep a running digest, such as the XOR of the
    /// hashes of all records.
    ///
    /// # Errors
    /// When the state cannot be read: the node stops.
    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure>;

    /// A digest of the state before the first command. It reveals members that begin with different states.
    /// Called at most once. Most machines return their [`StateMachine::state_digest`].
    ///
    /// # Errors
    /// When the state cannot be read: the node stops.
    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure>;

    /// Gives the state machine a sink for digests that take too long for [`StateMachine::state_digest`], such as those
    /// that read a disk. It begins one while it applies a command that asks for it, so that all members do so at the same
    /// index. They are compared like the others. Called once, before the first command. Most machines drop the sink.
    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>);

    /// Captures the state at the last flush or restore for a snapshot (Raft §7). Returns quickly,
    /// because no command is applied meanwhile: it fixes the state, and the returned source reads it
    /// later, on another thread, while commands are applied.
    ///
    /// Several sources may exist at a time, and a source remains readable after a later
    /// [`StateMachine::restore`]. Dropping it frees what it holds, whether or not it was read to its
    /// end.
    ///
    /// # Errors
    /// When the state cannot be captured. The state machine is not affected: the node continues and
    /// captures again later.
    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure>;

    /// Names the form of [`StateMachine::capture_files`], for a state machine that has two: files that depend on the
    /// version of its engine, and bytes that every member reads. `None`, the default, is for one that has only
    /// [`StateMachine::capture`], which may return files as well. Called once, at the start, after
    /// [`StateMachine::applied`].
    ///
    /// A leader sends files only to a follower that confirms the same name. For any other, also one of a release
    /// that does not respond, it calls `capture`. [`StateMachine::restore`] and the [`StateCheck`] receive both forms.
    fn files_format(&self) -> Option<String> {
        None
    }

    /// As [`StateMachine::capture`], in the form that [`StateMachine::files_format`] names. Called only for followers,
    /// and only if that returns a name.
    ///
    /// # Errors
    /// As for [`StateMachine::capture`], which the default calls.
    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.capture()
    }

    /// Returns how a captured state is checked before this node accepts a snapshot from another one. `None`
    /// accepts every state.
    ///
    /// A node resets its log to a snapshot that it accepts. If [`StateMachine::restore`] cannot read the
    /// state then, because a later release has captured it, the node stops and cannot start again. So
    /// return a check if the format of captured states has a version. Called once, at the start, after
    /// [`StateMachine::applied`].
    fn state_check(&self) -> Option<StateCheck>;

    /// Replaces the whole state by a captured one. `applied` is the entry at which it was captured,
    /// perhaps on another node and by another release; entries after it are applied next. The
    /// restored state gives the same outputs for them as the captured one.
    ///
    /// The state with which a cluster begins was captured elsewhere, and is restored as
    /// [`LogId::FIRST_STATE`]. So take the applied index from `applied`, not from the captured bytes.
    ///
    /// The source returns the bytes that were captured: the host has verified a checksum of them.
    /// It need not be read to its end after an error.
    ///
    /// On return [`StateMachine::durable_applied`] states whether the restored state is durable. If
    /// it is lower than `applied`, the host keeps the snapshot. A crash during the call leaves the
    /// old or the new state of a durable state machine, never a mixture.
    ///
    /// # Errors
    /// When the source or the storage fails, or the bytes are not a state that this release can
    /// read. The old state remains. The node stops, because its log begins after the snapshot. A
    /// restart restores the same snapshot again.
    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure>;
}

/// A digest of a state: equal states have equal digests, on every machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateDigest {
    /// How it is computed. Digests of different versions are not compared: raise it in the release that changes
    /// the computation.
    pub version: u32,
    /// The digest.
    pub value: u64,
}

/// Checks whether a state machine can restore a captured state. It receives the entry at which the state
/// was captured, and the first [`STATE_CHECK_BYTES`] of it, or all if there are fewer. Any thread calls
/// it.
pub type StateCheck = Arc<dyn Fn(LogId, &[u8]) -> Result<(), StorageFailure> + Send + Sync>;

/// The bytes of a captured state that a [`StateCheck`] receives.
pub const STATE_CHECK_BYTES: usize = 4 << 10;

/// A captured state as a sequence of bytes. The state machine chooses their format. They travel to
/// other nodes and may be read by a later release, so the format has a version and does not depend
/// on the machine.
///
/// One thread at a time reads it; that need not be the thread of the state machine.
pub trait SnapshotSource: Send {
    /// Reads the next bytes into `buffer`, which is not empty, and returns their number: zero at
    /// the end of the state. May wait for the disk.
    ///
    /// # Errors
    /// When the captured state cannot be read. The bytes read so far are useless then.
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure>;

    /// About how many bytes the state has, before the first read: for operators that wait. The default
    /// is `None`, not known.
    fn size_estimate(&self) -> Option<u64> {
        None
    }

    /// If the bytes are exactly a set of files (`raft_storage::file_set`): the directory that has these files while
    /// the source exists. A caller may link them instead of writing the bytes that it reads. Called after the first
    /// read. The default is `None`.
    fn files_directory(&self) -> Option<&str> {
        None
    }

    /// Reads everything up to the end into memory: for states that are known to be small.
    ///
    /// # Errors
    /// When [`SnapshotSource::read`] fails, or there are more than `bytes_max` bytes.
    fn read_to_end(&mut self, bytes_max: usize) -> Result<Vec<u8>, StorageFailure> {
        let mut bytes = Vec::new();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match self.read(&mut buffer)? {
                0 => return Ok(bytes),
                length => bytes.extend_from_slice(&buffer[..length]),
            }
            if bytes.len() > bytes_max {
                let reason = format!("the captured state has more than {bytes_max} bytes");
                return Err(StorageFailure { reason });
            }
        }
    }
}

/// Bytes that [`SnapshotSource::read_to_end`] reads at a time.
const READ_BYTES: usize = 16 << 10;

/// A captured state in memory.
impl SnapshotSource for Bytes {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        let length = buffer.len().min(self.len());
        self.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A source may return fewer bytes than the buffer holds, and must end.
    #[test]
    fn bytes_are_read_in_pieces_and_then_end() {
        let mut source = Bytes::from_static(b"captured");
        let mut buffer = [0; 5];
        assert_eq!(source.read(&mut buffer), Ok(5));
        assert_eq!(&buffer, b"captu");
        assert_eq!(source.read(&mut buffer), Ok(3));
        assert_eq!(&buffer[..3], b"red");
        assert_eq!(source.read(&mut buffer), Ok(0));
    }

    /// The error of an engine often names only the operation.
    #[test]
    fn failure_names_each_cause_once() {
        #[derive(Debug, thiserror::Error)]
        #[error("{0}")]
        struct Outer(&'static str, #[source] QueryError);
        let outer = |text| Outer(text, QueryError { reason: "disk full".into() });
        assert_eq!(StorageFailure::of(outer("commit")).reason, "commit: disk full");
        assert_eq!(StorageFailure::of(outer("commit (disk full)")).reason, "commit (disk full)");
    }

    /// A source of another state machine must not exhaust the memory.
    #[test]
    fn reading_to_the_end_stops_at_its_bound() {
        let state = Bytes::from(vec![7; READ_BYTES + 1]);
        assert_eq!(state.clone().read_to_end(state.len()), Ok(state.to_vec()));
        assert!(state.clone().read_to_end(state.len() - 1).is_err());
    }
}
