//! The state machine of a node, observed: every node must apply the same entries.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, NodeId};

use super::observer::Observer;
use super::shared::{SIMULATED_FAULT, Shared};

/// The state machine fails at one command in so many. The node tries again.
const COMMANDS_TO_FAILURE: u64 = 500;

/// A state machine that reports what it applies, and fails now and then.
pub(super) struct ObservedMachine {
    pub(super) node: NodeId,
    pub(super) shared: Arc<Shared>,
    pub(super) observer: Arc<Observer>,
    pub(super) machine: Box<dyn StateMachine>,
    /// Whether it fails now and then.
    pub(super) fails: bool,
}

/// Identifies a command.
pub(super) fn digest_of(command: &Bytes) -> u64 {
    let mut hasher = DefaultHasher::new();
    command.hash(&mut hasher);
    hasher.finish()
}

impl StateMachine for ObservedMachine {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.machine.applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.machine.durable_applied()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        if self.fails && !self.shared.faults_ended() && self.shared.one_in(COMMANDS_TO_FAILURE) {
            self.shared.count(|count| count.apply_failures += 1);
            return Err(ApplyError::Command { reason: SIMULATED_FAULT.to_owned() });
        }
        self.shared.on_applied(self.node, id, digest_of(command));
        self.machine.apply(id, command)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.machine.flush(applied)
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.staged_bytes()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.machine.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.machine.capture()
    }

    fn state_check(&self) -> Option<StateCheck> {
        let (node, observer) = (self.node, Arc::clone(&self.observer));
        let check = self.machine.state_check();
        Some(Arc::new(move |last, beginning| {
            check.as_ref().map_or(Ok(()), |check| check(last, beginning))?;
            observer.on_snapshot_checked(node, last);
            Ok(())
        }))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.machine.restore(applied, source)
    }
}
