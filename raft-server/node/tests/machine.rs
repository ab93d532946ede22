//! A state machine that a test controls.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, ThreadId};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex};
use tokio::sync::Notify;

/// Keeps every command in memory; the output is their number. It panics at the command or the query `panic`.
/// Clones share the content.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    state: Arc<Mutex<MachineState>>,
    /// The command `waits` blocks its thread while a test holds this lock.
    pub(crate) hang: Arc<tokio::sync::Mutex<()>>,
    /// Notified when that command begins.
    pub(crate) waits: Arc<Notify>,
}

#[derive(Default)]
pub(crate) struct MachineState {
    /// The commands that were flushed.
    pub(crate) commands: Vec<String>,
    unflushed: Vec<String>,
    /// The applied index that is reported as durable, also at a start.
    pub(crate) durable: LogIndex,
    /// The next command fails with this error.
    pub(crate) next_error: Option<ApplyError>,
    pub(crate) capture_fails: bool,
    pub(crate) restore_fails: bool,
    /// It cannot restore captured states, and knows it.
    pub(crate) refuses_states: bool,
    /// Which thread applied the last command.
    pub(crate) applied_on: Option<ThreadId>,
    pub(crate) never_blocks: bool,
    /// The threads that have captured the state, or were asked for a digest.
    pub(crate) long_calls_on: Vec<ThreadId>,
    pub(crate) staged_bytes_per_command: u64,
    /// The number of commands in the largest flush.
    pub(crate) flush_len_max: usize,
}

impl Machine {
    pub(crate) fn commands(&self) -> Vec<String> {
        self.state().commands.clone()
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MachineState> {
        self.state.lock().expect("no panic under this lock")
    }
}

impl StateMachine for Machine {
    raft_core::without! { replays_to apply_membership initial_digest defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.state().durable)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        assert!(command != "panic", "injected panic");
        if command == "waits" {
            self.waits.notify_one();
            drop(self.hang.blocking_lock());
        }
        let mut state = self.state();
        state.next_error.take().map_or(Ok(()), Err)?;
        state.applied_on = Some(thread::current().id());
        state.unflushed.push(String::from_utf8_lossy(command).into());
        Ok((state.commands.len() + state.unflushed.len()).to_string().into())
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        let state = &mut *self.state();
        state.flush_len_max = state.flush_len_max.max(state.unflushed.len());
        state.commands.append(&mut state.unflushed);
        Ok(())
    }

    fn never_blocks(&self) -> bool {
        self.state().never_blocks
    }

    /// It states what it can: the node calls it on its own thread nevertheless.
    fn is_quick(&self) -> bool {
        true
    }

    fn staged_bytes(&self) -> u64 {
        let state = self.state();
        state.unflushed.len() as u64 * state.staged_bytes_per_command
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        match query.as_ref() {
            b"count" => Ok(self.state().commands.len().to_string().into()),
            b"panic" => panic!("injected panic"),
            _ => Err(QueryError { reason: "unknown query".to_owned() }),
        }
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.state().durable)
    }

    /// The commands, one line each.
    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.state().long_calls_on.push(thread::current().id());
        if self.state().capture_fails {
            return Err(StorageFailure::of("injected capture failure"));
        }
        let lines: String = self.commands().into_iter().map(|command| command + "\n").collect();
        Ok(Box::new(Bytes::from(lines)))
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let mut state = self.state();
        state.long_calls_on.push(thread::current().id());
        Ok(state.never_blocks.then_some(StateDigest { version: 1, value: 0 }))
    }

    fn state_check(&self) -> Option<StateCheck> {
        let machine = self.clone();
        Some(Arc::new(move |_applied, beginning: &[u8]| {
            assert!(!beginning.is_empty(), "no state of these tests is empty");
            match machine.state().refuses_states {
                true => Err(StorageFailure::of("the state has format 9")),
                false => Ok(()),
            }
        }))
    }

    fn restore(&mut self, _: LogId, source: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        let captured = source.read_to_end(1 << 20)?;
        let mut state = self.state();
        if state.restore_fails || state.refuses_states {
            return Err(StorageFailure::of("injected restore failure"));
        }
        state.unflushed.clear();
        state.commands = String::from_utf8_lossy(&captured).lines().map(str::to_owned).collect();
        Ok(())
    }
}
