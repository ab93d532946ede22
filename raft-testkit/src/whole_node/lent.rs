//! The log store and the state machine of a whole node.
//!
//! The cluster owns both, so that a test can look at them and they outlive a crash. It lends them to the node
//! while tasks run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, LogReader, LogStore, QueryError, SnapshotSource, StateCheck,
    StateDigest, StateMachine, StorageFailure, StoreError,
};
use raft_core::{Entry, LogId, LogIndex, Persist, Recovered};

use super::host::{Host, HostEvent, INJECTED};
use crate::port_call::PortCall;

/// A port that is present while tasks run. Calls are counted, and fail if the test has requested that.
pub(crate) struct Lent<T> {
    port: Arc<Mutex<Option<T>>>,
    host: Host,
}

struct FailingReader {
    reader: Box<dyn LogReader>,
    host: Host,
}

impl<T> Lent<T> {
    pub(super) fn new(host: Host) -> Self {
        Self { port: Arc::default(), host }
    }

    /// Lends the port, or takes it back.
    pub(crate) fn swap(&self, port: &mut Option<T>) {
        std::mem::swap(&mut *self.port(), port);
    }

    fn with<R>(&self, call: impl FnOnce(&mut T) -> R) -> R {
        call(self.port().as_mut().expect("a node calls its ports only on its tasks"))
    }

    fn port(&self) -> MutexGuard<'_, Option<T>> {
        self.port.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check_storage(&self, call: PortCall) -> Result<(), StorageFailure> {
        if self.host.fails(call) {
            Err(StorageFailure { reason: INJECTED.to_owned() })
        } else {
            Ok(())
        }
    }
}

impl<T> Clone for Lent<T> {
    fn clone(&self) -> Self {
        Self { port: Arc::clone(&self.port), host: self.host.clone() }
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the store")]
impl<S: LogStore> LogStore for Lent<S> {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        check_store(&self.host, PortCall::Recover)?;
        self.with(S::recover)
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        check_store(&self.host, PortCall::Persist)?;
        self.with(|store| store.persist(changes))?;
        self.host.report(HostEvent::Durable(changes.to_vec()));
        Ok(())
    }

    fn is_quick(&self) -> bool {
        self.with(|store| store.is_quick())
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        check_store(&self.host, PortCall::Compact)?;
        self.with(|store| store.compact(up_to))
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(FailingReader {
            reader: self.with(|store| store.reader()),
            host: self.host.clone(),
        })
    }
}

impl LogReader for FailingReader {
    fn read(
        &mut self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, StoreError> {
        check_store(&self.host, PortCall::Fetch)?;
        self.reader.read(from, last, bytes_max)
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl<M: StateMachine> StateMachine for Lent<M> {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.with(M::applied)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.with(M::durable_applied)
    }

    fn is_quick(&self) -> bool {
        self.with(|machine| machine.is_quick())
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.check_storage(PortCall::Apply)?;
        if self
            .host
            .state()
            .controls
            .command_fault
            .as_ref()
            .is_some_and(|fault| fault.hits(command))
        {
            return Err(ApplyError::Command { reason: INJECTED.to_owned() });
        }
        let output = self.with(|machine| machine.apply(id, command))?;
        self.host.report(HostEvent::Output(id.index, output.clone()));
        Ok(output)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.check_storage(PortCall::Flush)?;
        self.with(|machine| machine.flush(applied))
    }

    fn staged_bytes(&self) -> u64 {
        self.with(|machine| machine.staged_bytes())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.check_storage(PortCall::Query)
            .map_err(|failure| QueryError { reason: failure.reason })?;
        self.with(|machine| machine.query(query))
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.with(M::state_digest)
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.with(|machine| machine.defer_digests(sink));
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.with(M::initial_digest)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.check_storage(PortCall::Capture)?;
        self.with(M::capture)
    }

    fn files_format(&self) -> Option<String> {
        self.with(|machine| machine.files_format())
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.check_storage(PortCall::Capture)?;
        self.with(M::capture_files)
    }

    fn state_check(&self) -> Option<StateCheck> {
        self.with(|machine| machine.state_check())
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.check_storage(PortCall::Restore)?;
        self.with(|machine| machine.restore(applied, source))
    }
}

fn check_store(host: &Host, call: PortCall) -> Result<(), StoreError> {
    if host.fails(call) {
        return Err(StoreError::Io { operation: call.name().to_owned(), source: INJECTED.into() });
    }
    Ok(())
}
