//! A state machine that a test controls.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, ThreadId};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex};
use tokio::sync::watch;

use super::cluster::bytes;

/// Keeps every command in memory, and fails, panics or waits where a test requests it. Its content
/// outlives the node.
pub(crate) struct Machine {
    state: Mutex<MachineState>,
    changed: Condvar,
    /// The last entry that was flushed.
    pub(crate) flushed: watch::Sender<LogIndex>,
    /// Whether a command or a restore waits for [`Machine::release`].
    holding: watch::Sender<bool>,
}

#[derive(Default)]
struct MachineState {
    commands: Vec<Bytes>,
    unflushed: Vec<Bytes>,
    /// The applied index that is reported as durable.
    durable: LogIndex,
    fails_at: Option<Bytes>,
    flush_fails: bool,
    restore_fails: bool,
    capture_fails: bool,
    refuses_states: bool,
    /// Which thread applied the last command.
    applied_on: Option<ThreadId>,
    /// A command whose version is not supported.
    unsupported: Option<Bytes>,
    staged_bytes_per_command: u64,
    staged_bytes: u64,
    flush_len_max: usize,
    panics_at: Option<Bytes>,
    holds_at: Option<Bytes>,
    holds_restore: bool,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            flushed: watch::Sender::new(LogIndex::ZERO),
            holding: watch::Sender::new(false),
        }
    }
}

impl Machine {
    /// Reports this applied index at the start.
    pub(crate) fn durable_to(index: LogIndex) -> Self {
        let machine = Self::default();
        machine.state().durable = index;
        machine
    }

    /// The commands that were flushed.
    pub(crate) fn commands(&self) -> Vec<String> {
        let state = self.state();
        state.commands.iter().map(|command| String::from_utf8_lossy(command).into()).collect()
    }

    /// Fails at this command until [`Machine::repair`].
    pub(crate) fn fail_at(&self, command: &str) {
        self.state().fails_at = Some(bytes(command));
    }

    /// Fails to flush until [`Machine::repair`].
    pub(crate) fn fail_to_flush(&self) {
        self.state().flush_fails = true;
    }

    /// Fails to restore until [`Machine::repair`].
    pub(crate) fn fail_to_restore(&self) {
        self.state().restore_fails = true;
    }

    /// Fails to capture its state until [`Machine::repair`].
    pub(crate) fn fail_to_capture(&self) {
        self.state().capture_fails = true;
    }

    /// Cannot restore captured states until [`Machine::repair`], and knows it.
    pub(crate) fn refuse_states(&self) {
        let mut state = self.state();
        state.refuses_states = true;
        state.restore_fails = true;
    }

    /// Which thread applied the last command.
    pub(crate) fn applied_on(&self) -> Option<ThreadId> {
        self.state().applied_on
    }

    /// Does not support the version of this command until [`Machine::repair`].
    pub(crate) fn not_support(&self, command: &str) {
        self.state().unsupported = Some(bytes(command));
    }

    /// Reports this entry as durable from now on.
    pub(crate) fn secure_to(&self, index: LogIndex) {
        self.state().durable = index;
    }

    pub(crate) fn repair(&self) {
        let mut state = self.state();
        state.fails_at = None;
        state.flush_fails = false;
        state.restore_fails = false;
        state.capture_fails = false;
        state.refuses_states = false;
        state.unsupported = None;
    }

    pub(crate) fn panic_at(&self, command: &str) {
        self.state().panics_at = Some(bytes(command));
    }

    /// Waits at this command until [`Machine::release`], and no longer at an earlier one.
    pub(crate) fn hold_at(&self, command: &str) {
        let mut state = self.state();
        state.holds_at = Some(bytes(command));
        self.holding.send_replace(false);
        self.changed.notify_all();
    }

    /// Waits in the next restore until [`Machine::release`].
    pub(crate) fn hold_restore(&self) {
        self.state().holds_restore = true;
    }

    pub(crate) fn release(&self) {
        let mut state = self.state();
        state.holds_at = None;
        state.holds_restore = false;
        drop(state);
        self.changed.notify_all();
    }

    /// Every later command stages this many bytes.
    pub(crate) fn stage_per_command(&self, bytes: u64) {
        self.state().staged_bytes_per_command = bytes;
    }

    /// The number of commands in the largest flush.
    pub(crate) fn flush_len_max(&self) -> usize {
        self.state().flush_len_max
    }

    /// Waits until this entry is flushed.
    pub(crate) async fn has_flushed(&self, index: LogIndex) {
        let mut flushed = self.flushed.subscribe();
        flushed.wait_for(|&flushed| flushed >= index).await.expect("the sender exists");
    }

    /// Waits until a command or a restore waits for [`Machine::release`].
    pub(crate) async fn is_holding(&self) {
        let mut holding = self.holding.subscribe();
        holding.wait_for(|&holding| holding).await.expect("the sender exists");
    }

    fn state(&self) -> MutexGuard<'_, MachineState> {
        self.state.lock().expect("no panic under this lock")
    }
}

/// A [`Machine`] as the port of one node.
pub(crate) struct MachinePort(pub(crate) Arc<Machine>);

impl StateMachine for MachinePort {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.0.state().durable)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let mut state = self.0.state();
        while state.holds_at.as_ref() == Some(command) {
            self.0.holding.send_replace(true);
            state = self.0.changed.wait(state).expect("no panic under this lock");
        }
        if state.panics_at.as_ref() == Some(command) {
            drop(state);
            panic!("injected panic");
        }
        if state.fails_at.as_ref() == Some(command) {
            return Err(ApplyError::Command { reason: "injected failure".to_owned() });
        }
        if state.unsupported.as_ref() == Some(command) {
            return Err(ApplyError::Unsupported { reason: "version 9".to_owned() });
        }
        state.applied_on = Some(thread::current().id());
        state.staged_bytes += state.staged_bytes_per_command;
        state.unflushed.push(command.clone());
        Ok((state.commands.len() + state.unflushed.len()).to_string().into())
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        let mut state = self.0.state();
        let unflushed = std::mem::take(&mut state.unflushed);
        state.staged_bytes = 0;
        if state.flush_fails {
            return Err(StorageFailure { reason: "injected flush failure".to_owned() });
        }
        state.flush_len_max = state.flush_len_max.max(unflushed.len());
        state.commands.extend(unflushed);
        drop(state);
        self.0.flushed.send_replace(applied.index);
        Ok(())
    }

    /// It states what it can: the node calls it on its own thread nevertheless.
    fn is_quick(&self) -> bool {
        true
    }

    fn staged_bytes(&self) -> u64 {
        self.0.state().staged_bytes
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        match query.as_ref() {
            b"count" => Ok(self.0.state().commands.len().to_string().into()),
            b"panic" => panic!("injected panic"),
            _ => Err(QueryError { reason: "unknown query".to_owned() }),
        }
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.0.state().durable)
    }

    /// The commands, one line each.
    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        if self.0.state().capture_fails {
            return Err(StorageFailure { reason: "injected capture failure".to_owned() });
        }
        let mut captured = Vec::new();
        for command in &self.0.state().commands {
            captured.extend_from_slice(command);
            captured.push(b'\n');
        }
        Ok(Box::new(Bytes::from(captured)))
    }

    fn state_check(&self) -> Option<StateCheck> {
        let machine = Arc::clone(&self.0);
        Some(Arc::new(move |_applied, beginning: &[u8]| {
            assert!(!beginning.is_empty(), "no state of these tests is empty");
            match machine.state().refuses_states {
                true => Err(StorageFailure { reason: "the state has format 9".to_owned() }),
                false => Ok(()),
            }
        }))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let captured = source.read_to_end(1 << 20)?;
        let mut state = self.0.state();
        while state.holds_restore {
            self.0.holding.send_replace(true);
            state = self.0.changed.wait(state).expect("no panic under this lock");
        }
        if state.restore_fails {
            return Err(StorageFailure { reason: "injected restore failure".to_owned() });
        }
        state.unflushed.clear();
        state.commands = captured
            .split_inclusive(|&byte| byte == b'\n')
            .map(|line| Bytes::copy_from_slice(line.trim_ascii_end()))
            .collect();
        drop(state);
        self.0.flushed.send_replace(applied.index);
        Ok(())
    }
}
