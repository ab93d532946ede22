//! What a managed state machine shares with the handles and the driver of its node.

use std::collections::VecDeque;
use std::panic::{RefUnwindSafe, UnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock, PoisonError};

use bytes::Bytes;
use raft_core::LogIndex;
use raft_core::ports::StorageFailure;
use tokio::sync::Notify;

use super::clock::Clock;
use super::context::Topic;
use super::envelope::{CommandId, Envelope, MARK, Timing};
use super::timekeeping::Timekeeping;
use super::waiters::{Affected, Waiters};
use crate::encoding::EncodingError;
use crate::error::StreamError;
use crate::host::Host;
use crate::state_version::readable;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::managed";

/// The name under which the members agree on the version.
pub(crate) const AGREEMENT: &str = "state-machine";

/// The name under which they agree that the id of a session depends on the history. The ids of a shard always do.
pub(crate) const SESSION_IDS: &str = "session-ids";

/// The versions of digests of outputs. Equal outputs do not show that states are equal again.
pub(crate) const OF_OUTPUTS: std::ops::Range<u32> = 2 << 30..3 << 30;

const SKIPPED_MAX: usize = 1 << 16;

/// What a managed state machine shares with the handles and the driver of its node.
#[derive(Debug)]
pub struct ManagedView {
    pub(crate) version_max: u32,
    /// Whether a command decodes in a version.
    pub(crate) check: fn(u32, &[u8]) -> Result<(), EncodingError>,
    pub(crate) state: Mutex<ViewState>,
    /// Notified when the state machine is no longer held.
    pub(crate) released: Notify,
    /// The queries that typed handles have answered.
    pub(crate) queries: AtomicU64,
    /// The index of the entry that the state machine has begun to apply. No answer shows a later one.
    pub(crate) reached: AtomicU64,
    /// Whether a command with the id of another one is refused.
    pub(crate) compares_commands: AtomicBool,
    /// `None` unless a version of the machine has a context.
    context: Option<Box<(Timekeeping, TopicOf)>>,
    /// Whether its state machine wakes waiters. That of a shard does not.
    pub(crate) has_waiters: bool,
    /// Created for the first waiter.
    waiters: OnceLock<Box<Waiters>>,
}

/// The topic of a query in the latest version.
type TopicOf = fn(&[u8]) -> Option<Topic>;

#[derive(Debug, Default)]
pub(crate) struct ViewState {
    pub(crate) version: u32,
    /// Whether the log has envelopes. Before that, a member may be unable to read one.
    pub(crate) has_begun: bool,
    /// While the log has entries of the earlier version.
    pub(crate) switched_at: Option<LogIndex>,
    pub(crate) waits_for_command: bool,
    /// Whether the state machine would ignore the beginning and a switch now.
    pub(crate) is_held: bool,
    /// The calls of `NodeHandle::upgrade` in progress.
    pub(crate) upgrades: usize,
    /// The latest commands that were not executed, ascending.
    pub(crate) skipped: VecDeque<LogIndex>,
    /// Whether the state machine may start a thread. That of a simulated node may not.
    pub(crate) has_threads: bool,
}

// The handles were released with these traits. No code of the program runs under its locks.
impl UnwindSafe for ManagedView {}
impl RefUnwindSafe for ManagedView {}

impl ManagedView {
    /// For a program with these versions at most. `check` tells whether a command decodes in a version.
    #[must_use]
    pub fn new(
        version_max: u32,
        check: fn(u32, &[u8]) -> Result<(), EncodingError>,
        waits_for_command: bool,
    ) -> Self {
        let state = Mutex::new(ViewState { waits_for_command, ..ViewState::default() });
        let (released, queries, reached, compares_commands, context, waiters) = Default::default();
        Self {
            version_max,
            check,
            state,
            released,
            queries,
            reached,
            compares_commands,
            context,
            has_waiters: false,
            waiters,
        }
    }

    /// For a [`Managed`](crate::typed::Managed) machine, which may have a context from a version on.
    pub(crate) fn with_context(self, since: Option<u32>, topic: TopicOf) -> Self {
        let context = since.map(|since| Box::new((Timekeeping::new(since), topic)));
        Self { context, has_waiters: true, ..self }
    }

    /// A node shares the view only if it manages the machine.
    pub(crate) fn warn_unless_shared(self: &Arc<Self>) {
        static WARNING: Once = Once::new();
        if Arc::strong_count(self) == 1 {
            WARNING.call_once(|| {
                tracing::warn!(
                    target: TARGET,
                    "a `Managed` state machine runs without sessions, upgrades and time: pass it to `NodeBuilder::managed`, \
                     or as a `GroupMachine::managed` to `create_with` and `recover_with`"
                );
            });
        }
    }

    /// A node is about to start with the state machine.
    pub(crate) fn set_host(&self, host: &Host) {
        self.state().has_threads = !host.is_simulated();
        self.timekeeping().inspect(|it| drop(it.host.set(host.without_pool())));
    }

    pub(crate) fn timekeeping(&self) -> Option<&Timekeeping> {
        self.context.as_ref().map(|context| &context.0)
    }

    /// The same, if this version has a context.
    pub(crate) fn timekeeping_in(&self, version: u32) -> Option<&Timekeeping> {
        self.timekeeping().filter(|it| it.since <= version)
    }

    /// The same for the version that runs.
    pub(crate) fn timekeeping_now(&self) -> Option<&Timekeeping> {
        self.timekeeping().filter(|it| it.since <= self.state().version)
    }

    /// The members would execute the entries of a version differently if only some had a context.
    pub(crate) fn check_context(
        &self,
        version: u32,
        of_cluster: bool,
    ) -> Result<(), StorageFailure> {
        let [cluster, program] = match (of_cluster, self.timekeeping_in(version).is_some()) {
            (true, false) => ["a", "none"],
            (false, true) => ["no", "one"],
            (true, true) | (false, false) => return Ok(()),
        };
        Err(StorageFailure::of(format!(
            "version {version} of the state machine has {cluster} context in this cluster, and {program} in this \
             program: keep that version as it is, and add a context with the next one"
        )))
    }

    pub(crate) fn publish_clock(&self, clock: Option<Clock>) {
        self.timekeeping().zip(clock).inspect(|(it, clock)| it.publish_clock(clock));
    }

    pub(crate) fn compares_commands(&self) -> bool {
        self.compares_commands.load(Ordering::Relaxed)
    }

    /// An earlier version may notify other topics, so its queries have none.
    pub(crate) fn topic(&self, query: &[u8]) -> Option<Topic> {
        let (_, topic) = **self.context.as_ref()?;
        let is_latest = self.state().version == self.version_max;
        // The query itself reports a panic.
        is_latest.then(|| catch_unwind(|| topic(query)).ok()?)?
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        self.waiters.get_or_init(Box::default)
    }

    /// A waiter that comes later misses nothing: its first read is linearizable.
    pub(crate) fn wake(&self, affected: &Affected) {
        self.waiters.get().inspect(|it| it.wake(affected));
    }

    /// States the version of the [record](super::record::Record), and that of the state machine.
    pub fn publish(&self, of_record: Option<u32>, of_machine: u32) {
        let mut state = self.state();
        (state.version, state.has_begun) = (of_record.unwrap_or(of_machine), of_record.is_some());
    }

    /// States whether the state machine would ignore the beginning and a switch, so that the leader neither proposes
    /// them nor ends the rollback by an agreement.
    pub fn hold(&self, is_held: bool) {
        if std::mem::replace(&mut self.state().is_held, is_held) && !is_held {
            self.released.notify_one();
        }
    }

    /// Checks that a state machine runs the version of its data. Another one would execute the same entries differently.
    ///
    /// # Errors
    /// They say which program to start.
    pub fn check_version(&self, of_cluster: u32, own: u32) -> Result<(), StorageFailure> {
        (readable(of_cluster, self.version_max)? == own).then_some(()).ok_or_else(|| {
            StorageFailure::of(format!(
                "the data has version {of_cluster} of the state machine, and this program runs version {own}: start a \
                 program that begins with version {of_cluster}, and upgrade with `Upgrade` or `DiskMachine::upgrade`"
            ))
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ViewState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What this node states to the other members, whatever the program has stated under that name.
    pub(crate) fn support(&self) -> (String, u64) {
        (AGREEMENT.to_owned(), self.version_max.into())
    }

    /// The highest version that this node makes the members agree on, if it leads.
    pub(crate) fn version_wanted(&self) -> u32 {
        let state = self.state();
        if state.is_held || state.waits_for_command && state.upgrades == 0 {
            state.version
        } else {
            self.version_max
        }
    }

    /// The entry for a command that every member can decode. An id needs a log that has envelopes.
    pub(crate) fn entry(
        &self,
        id: Option<CommandId<'_>>,
        command: &Bytes,
    ) -> Result<Bytes, EncodingError> {
        let ViewState { version, has_begun, .. } = *self.state();
        (self.check)(version, command)?;
        if has_begun {
            Ok(Envelope::Command { version, id }.around(command))
        } else if command.starts_with(MARK) {
            Err(EncodingError::needs_upgrade(version))
        } else {
            Ok(command.clone())
        }
    }

    pub(crate) fn on_skipped(&self, index: LogIndex) {
        let skipped = &mut self.state().skipped;
        if skipped.len() >= SKIPPED_MAX {
            skipped.pop_front();
        }
        skipped.push_back(index);
    }

    /// The command that an applied entry has made the state machine execute.
    pub(crate) fn executed(
        &self,
        index: LogIndex,
        entry: &Bytes,
    ) -> Result<Option<Bytes>, StreamError> {
        let within = Timing::of(entry).map(|(_, within)| within);
        let Ok(Some((envelope, command))) = Envelope::of(within.as_ref().unwrap_or(entry)) else {
            return Ok(within.is_none().then(|| entry.clone()));
        };
        let skipped = &self.state().skipped;
        match skipped.binary_search(&index) {
            Err(0) if skipped.len() >= SKIPPED_MAX => {
                Err(StreamError::Compacted { next: index, first: skipped[0] })
            }
            found => {
                Ok((found.is_err() && matches!(envelope, Envelope::Command { .. }))
                    .then_some(command))
            }
        }
    }
}
