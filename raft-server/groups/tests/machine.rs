//! A state machine and a log store that a test can hold up.

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, LogReader, LogStore, QueryError, SnapshotSource, StateMachine, StorageFailure,
    StoreError,
};
use raft_core::{Entry, LogId, LogIndex, Persist, Recovered};
use raft_storage::MemLogStore;

/// A command that takes time, and so many clients of it that each waits for longer than any election timeout.
pub(crate) const SLOW: &[u8] = b"slow";
pub(crate) const CLIENTS: u64 = 250;
/// The first state machine that executes it waits at the gate in [`HOLDS_ONCE`].
pub(crate) const HELD: &[u8] = b"held";
pub(crate) static HOLDS_ONCE: Mutex<Option<Gate>> = Mutex::new(None);

pub(crate) fn take_time(command: &[u8]) {
    if command == SLOW {
        std::thread::sleep(Duration::from_millis(10));
    } else if command == HELD {
        let gate = HOLDS_ONCE.lock().unwrap().take();
        gate.inspect(|gate| _ = gate.pass());
    }
}

/// Calls wait while it is closed.
#[derive(Clone, Default)]
pub(crate) struct Gate(Arc<(Mutex<GateState>, Condvar)>);

#[derive(Default)]
struct GateState {
    is_closed: bool,
    fails: bool,
    waiting: usize,
    batch_bytes_max: u64,
}

impl Gate {
    pub(crate) fn set_closed(&self, is_closed: bool) {
        self.0.0.lock().unwrap().is_closed = is_closed;
        self.0.1.notify_all();
    }

    pub(crate) fn fail(&self) {
        self.0.0.lock().unwrap().fails = true;
    }

    pub(crate) fn waiting(&self) -> usize {
        self.0.0.lock().unwrap().waiting
    }

    /// The weight of the largest write of a log.
    pub(crate) fn batch_bytes_max(&self) -> u64 {
        self.0.0.lock().unwrap().batch_bytes_max
    }

    /// Returns false if the call is to fail.
    pub(crate) fn pass(&self) -> bool {
        let mut state = self.0.0.lock().unwrap();
        state.waiting += 1;
        state = self.0.1.wait_while(state, |state| state.is_closed).unwrap();
        state.waiting -= 1;
        !state.fails
    }
}

/// Appends each command to a text, which a command and a query return.
#[derive(Default)]
pub(crate) struct Text {
    text: Vec<u8>,
    gate: Gate,
}

impl Text {
    pub(crate) fn behind(gate: &Gate) -> Self {
        Self { text: Vec::new(), gate: gate.clone() }
    }
}

impl StateMachine for Text {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        if !self.gate.pass() {
            return Err(ApplyError::Command { reason: "the gate fails".to_owned() });
        }
        take_time(command);
        self.text.extend_from_slice(command);
        Ok(self.text.clone().into())
    }

    fn flush(&mut self, _: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Ok(self.text.clone().into())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::from(self.text.clone())))
    }

    fn restore(&mut self, _: LogId, source: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        self.text = source.read_to_end(usize::MAX)?;
        Ok(())
    }
}

/// A log in memory whose writes pass a gate.
pub(crate) struct GatedLog(pub(crate) MemLogStore, pub(crate) Gate);

impl LogStore for GatedLog {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.0.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        let bytes = changes.iter().flat_map(|it| it.entries.iter()).map(Entry::weight_bytes).sum();
        let mut state = self.1.0.0.lock().unwrap();
        state.batch_bytes_max = state.batch_bytes_max.max(bytes);
        drop(state);
        if self.1.pass() {
            self.0.persist(changes)
        } else {
            Err(StoreError::Poisoned("the gate fails".to_owned()))
        }
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.0.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.0.reader()
    }
}
