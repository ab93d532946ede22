//! The log store and the state machine of a node on a simulated machine.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, LogReader, LogStore, QueryError, SnapshotSource, StateCheck,
    StateDigest, StateMachine, StorageFailure, StoreError,
};
use raft_core::{Entry, LogId, LogIndex, Membership, Persist, PersistId, Recovered};

use super::host::{Harness, Host};
use super::port_faults::SIMULATED_FAULT;
use crate::port_call::PortCall;

/// A port whose calls fail as the machine says, and are shown to the harness. Clones are the same port.
pub(crate) struct Port<T> {
    /// A test takes it back between its actions, to look at it.
    port: Arc<Mutex<Option<T>>>,
    host: Host,
    /// Of a log store: the number of the last change.
    last_persist: PersistId,
}

impl<T> Port<T> {
    pub(crate) fn new(host: &Host, port: Option<T>) -> Self {
        Self { port: Arc::new(Mutex::new(port)), host: host.clone(), last_persist: PersistId(0) }
    }

    /// Lends the port, or takes it back.
    pub(crate) fn swap(&self, port: &mut Option<T>) {
        std::mem::swap(&mut *self.port(), port);
    }

    pub(crate) fn harness(&self) -> &dyn Harness {
        &*self.host.harness
    }

    pub(crate) fn with<R>(&self, call: impl FnOnce(&mut T) -> R) -> R {
        call(self.port().as_mut().expect("a node calls its ports only on its tasks"))
    }

    fn port(&self) -> MutexGuard<'_, Option<T>> {
        self.port.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin_on_log(&self, call: PortCall) -> Result<(), StoreError> {
        let failure = |cause: String| StoreError::Io {
            operation: call.name().to_owned(),
            source: cause.into(),
        };
        self.host.machine.faults().begin(call).map_err(failure)
    }

    fn begin_on_state(&self, call: PortCall) -> Result<(), StorageFailure> {
        self.host.machine.faults().begin(call).map_err(|reason| StorageFailure { reason })
    }
}

impl<M: StateMachine> Port<M> {
    pub(crate) fn open_with(
        &self,
        open: fn(&mut M) -> Result<LogIndex, StorageFailure>,
    ) -> Result<LogIndex, StorageFailure> {
        let mut applied = self.with(open)?;
        let durable = self.host.machine.faults().durable_state.clone();
        if let Some((last, mut state)) = durable.filter(|(last, _)| last.index > applied) {
            self.with(|machine| machine.restore(last, &mut state))?;
            applied = last.index;
        }
        self.host.harness.on_opened(applied);
        Ok(applied)
    }

    pub(crate) fn apply_with(
        &self,
        id: LogId,
        command: &Bytes,
        apply: impl FnOnce(&mut M) -> Result<Bytes, ApplyError>,
    ) -> Result<Bytes, ApplyError> {
        self.begin_on_state(PortCall::Apply)?;
        let fault = self.host.machine.faults().command_fault.clone();
        if fault.is_some_and(|fault| fault.hits(command)) || !self.host.harness.applies(id, command)
        {
            return Err(ApplyError::Command { reason: SIMULATED_FAULT.to_owned() });
        }
        self.with(apply).inspect(|output| self.host.harness.on_output(id.index, output))
    }

    fn offer_digest(&mut self) -> Result<(), StorageFailure> {
        if self.harness().wants_digests() { self.state_digest().map(drop) } else { Ok(()) }
    }
}

impl<T> Clone for Port<T> {
    fn clone(&self) -> Self {
        Self {
            port: Arc::clone(&self.port),
            host: self.host.clone(),
            last_persist: self.last_persist,
        }
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the store")]
impl<S: LogStore> LogStore for Port<S> {
    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.begin_on_log(PortCall::Recover)?;
        self.with(S::recover)
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        let (harness, fault) = (&self.host.harness, || SIMULATED_FAULT.to_owned());
        // A process that crashes in one of its own calls runs until that task waits.
        if self.host.machine.is_down() {
            return Err(StoreError::Poisoned(fault()));
        }
        // An idle node stores its commit index under the number of its last change. No test has caused that call.
        let is_only_commit = |change: &Persist| {
            change.id == self.last_persist && change.entries.is_empty() && change.reset.is_none()
        };
        if !changes.iter().all(is_only_commit) {
            self.begin_on_log(PortCall::Persist)?;
        }
        self.last_persist = changes.last().map_or(self.last_persist, |change| change.id);
        let written = self.host.machine.faults().written;
        let changes = &changes[changes.partition_point(|change| Some(change.id) <= written)..];
        let torn = harness.tears_write(changes.len());
        let durable = &changes[..torn.unwrap_or(changes.len())];
        if !durable.is_empty() {
            self.with(|store| store.persist(durable))?;
            harness.on_durable(durable);
        }
        if torn.is_some() {
            harness.on_torn_write();
            return Err(StoreError::Poisoned(fault()));
        }
        Ok(())
    }

    /// A simulation decides how long a call takes.
    fn never_blocks(&self) -> bool {
        false
    }

    fn is_quick(&self) -> bool {
        self.with(|store| store.is_quick())
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.begin_on_log(PortCall::Compact)?;
        self.with(|store| store.compact(up_to))
    }

    /// A simulation decides how much space is free.
    fn directory(&self) -> Option<&str> {
        None
    }

    fn release_spare_space(&mut self) {
        self.with(S::release_spare_space);
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(Port::new(&self.host, Some(self.with(|store| store.reader()))))
    }
}

impl LogReader for Port<Box<dyn LogReader>> {
    fn read(
        &mut self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, StoreError> {
        self.begin_on_log(PortCall::Fetch)?;
        self.with(|reader| reader.read(from, last, bytes_max))
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl<M: StateMachine> StateMachine for Port<M> {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.open_with(M::applied)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        let made = self.host.machine.faults().durable_state.as_ref().map(|(last, _)| last.index);
        let durable = self.with(M::durable_applied)?.max(made.unwrap_or_default());
        self.host.harness.on_durably_applied(durable);
        Ok(durable)
    }

    /// A simulation decides how long a call takes.
    fn never_blocks(&self) -> bool {
        false
    }

    fn is_quick(&self) -> bool {
        self.with(|machine| machine.is_quick())
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.apply_with(id, command, |machine| machine.apply(id, command))
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.with(|machine| machine.apply_membership(id, membership))
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.begin_on_state(PortCall::Flush)?;
        self.with(|machine| machine.flush(applied))?;
        self.host.machine.faults().state_at = Some(applied);
        self.host.harness.on_flushed(applied);
        self.offer_digest()
    }

    fn staged_bytes(&self) -> u64 {
        self.with(|machine| machine.staged_bytes())
    }

    fn replays_to(&self) -> LogIndex {
        self.with(|machine| machine.replays_to())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.begin_on_state(PortCall::Query).map_err(|it| QueryError { reason: it.reason })?;
        let answer = self.with(|machine| machine.query(query));
        self.host.harness.on_answer(query, &answer);
        answer
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        Ok(self.with(M::state_digest)?.map(|digest| self.host.harness.digest(digest, false)))
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.with(|machine| machine.defer_digests(sink));
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        Ok(self.with(M::initial_digest)?.map(|digest| self.host.harness.digest(digest, true)))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.begin_on_state(PortCall::Capture)?;
        self.with(M::capture).map(|state| self.host.harness.captured(state))
    }

    fn files_format(&self) -> Option<String> {
        self.with(|machine| machine.files_format())
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.begin_on_state(PortCall::Capture)?;
        self.with(M::capture_files).map(|state| self.host.harness.captured(state))
    }

    fn state_check(&self) -> Option<StateCheck> {
        self.host.harness.state_check(self.with(|machine| machine.state_check()))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.begin_on_state(PortCall::Restore)?;
        let outcome = self.with(|machine| machine.restore(applied, source));
        self.host.machine.faults().state_at = outcome.is_ok().then_some(applied);
        self.host.harness.on_restored(applied, &outcome);
        outcome.and_then(|()| self.offer_digest())
    }
}
