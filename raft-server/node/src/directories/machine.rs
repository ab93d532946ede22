//! A state machine that is called only while the directories of its node are in place.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership, NodeId};
use raft_storage::data_directory::{DirectoryChanged, shown_in};

use super::guarded::Guarded;
use super::set::{Directories, DirectoryWatch};
use crate::error::{StartError, StopReason};
use crate::mailbox::Mailbox;
use crate::start::Starter;

/// A query may open the engine again. A check before each one would halve the reads of a quick machine.
const QUERY_INTERVAL: Duration = Duration::from_millis(1);
/// For the directory of one group, which no thread checks.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the directories before each call that may open or remove files.
struct GuardedMachine {
    machine: Guarded<Box<dyn StateMachine>>,
    /// Whether its batches and queries may reach files by a path that it has resolved.
    uses_paths: bool,
    /// Dropped after the machine, so that it reports the check before the close.
    alarm: Alarm,
}

/// Stops the node if a check finds a change.
struct Alarm {
    directories: Directories,
    mailbox: Weak<Mailbox>,
    _watch: Option<DirectoryWatch>,
}

/// Guards the state machine of a node. A machine that `is_held` uses only held directories, so it is closed in any case.
pub(crate) fn guard(
    machine: Box<dyn StateMachine>,
    directories: &Directories,
    is_held: bool,
    node: NodeId,
    starter: &Starter,
) -> Result<Box<dyn StateMachine>, StartError> {
    if directories.is_empty() {
        return Ok(machine);
    }
    let uses_paths = !is_held && !machine.never_blocks();
    let machine =
        Guarded::new(machine, if is_held { Directories::default() } else { directories.clone() });
    let mailbox = Arc::downgrade(&starter.mailbox);
    let of_thread = Weak::clone(&mailbox);
    let on_change = move |changed| stop(&of_thread, changed);
    // A host of many groups has one thread for all.
    let is_single = starter.host.pool.is_none();
    let watch = is_single.then(|| directories.watch(format!("raft-{node}-check"), on_change));
    let watch =
        watch.transpose().map_err(|source| StartError::Thread { part: "directories", source })?;
    let alarm = Alarm { directories: directories.clone(), mailbox, _watch: watch };
    Ok(Box::new(GuardedMachine { machine, uses_paths, alarm }))
}

impl GuardedMachine {
    fn check(&self) -> Result<(), StorageFailure> {
        self.alarm.report(self.alarm.directories.check())
    }

    /// The task that drives Raft calls a machine that never blocks, and must not wait for a file system.
    fn check_every(&self, interval: Duration) -> Result<(), StorageFailure> {
        if !self.uses_paths {
            return Ok(());
        }
        self.alarm.report(self.alarm.directories.iter().try_for_each(|it| it.check_every(interval)))
    }
}

impl Alarm {
    fn report(&self, checked: Result<(), DirectoryChanged>) -> Result<(), StorageFailure> {
        checked.inspect_err(|it| stop(&self.mailbox, it.clone())).map_err(StorageFailure::of)
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        let _ = self.report(self.directories.check());
    }
}

/// Replaces another reason: a store that has failed meanwhile has failed because of the change.
fn stop(mailbox: &Weak<Mailbox>, changed: DirectoryChanged) {
    if let Some(mailbox) = mailbox.upgrade() {
        mailbox.post(|arrivals| arrivals.failure = Some(StopReason::DirectoryChanged(changed)));
    }
}

/// An engine names the path that it was given.
fn shown(failure: StorageFailure) -> StorageFailure {
    StorageFailure { reason: shown_in(&failure.reason).into_owned() }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl StateMachine for GuardedMachine {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.check()?;
        self.machine.applied().map_err(shown)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.machine.durable_applied().map_err(shown)
    }

    fn replays_to(&self) -> LogIndex {
        self.machine.replays_to()
    }

    fn never_blocks(&self) -> bool {
        self.machine.never_blocks()
    }

    fn is_quick(&self) -> bool {
        self.machine.is_quick()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.machine.apply(id, command).map_err(|error| match error {
            ApplyError::Storage(failure) => shown(failure).into(),
            ApplyError::Command { .. } | ApplyError::Unsupported { .. } => error,
        })
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.machine.apply_membership(id, membership).map_err(shown)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.check_every(FLUSH_INTERVAL)?;
        self.machine.flush(applied).map_err(shown)
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.staged_bytes()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.check_every(QUERY_INTERVAL)?;
        self.machine.query(query).map_err(|it| shown(StorageFailure { reason: it.reason }).into())
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.check_every(QUERY_INTERVAL)?;
        self.machine.state_digest().map_err(shown)
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.check_every(QUERY_INTERVAL)?;
        self.machine.initial_digest().map_err(shown)
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.machine.defer_digests(sink);
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.check()?;
        self.machine.capture().map_err(shown)
    }

    fn files_format(&self) -> Option<String> {
        self.machine.files_format()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.check()?;
        self.machine.capture_files().map_err(shown)
    }

    fn state_check(&self) -> Option<StateCheck> {
        self.machine.state_check()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.check()?;
        self.machine.restore(applied, source).map_err(shown)
    }
}
