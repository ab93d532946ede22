//! The user's state machine in one process of a node, as the ledger sees it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, StateDigest, StorageFailure};
use raft_core::{LogId, LogIndex, NodeId};
use raft_server_node::typed::{Context, EncodingError, Topic, Versioned};

use super::ledger::{Entry, Observation, Seen, SharedLedger};
use super::panics;
use super::proposals::on_proposal;
use super::types::Request;
use crate::simulation::{Harness, Port};

pub(super) struct Replica {
    pub(super) node: NodeId,
    pub(super) ledger: SharedLedger,
    /// The index that the state has reached.
    pub(super) index: AtomicU64,
}

impl Replica {
    fn reach(&self, index: LogIndex) {
        self.index.store(index.get(), Ordering::Relaxed);
    }

    fn observe(&self, seen: Seen) {
        let (mut ledger, index) =
            (self.ledger.lock(), LogIndex(self.index.load(Ordering::Relaxed)));
        let at = ledger.now();
        ledger.observations.push(Observation { node: self.node, index, at, seen });
    }

    /// Before the execution, which may panic.
    fn on_entry(&self, id: LogId, command: Option<Bytes>) {
        self.reach(id.index);
        let mut ledger = self.ledger.lock();
        let at = ledger.now();
        ledger.log.entry(id.index).or_insert(Entry {
            id,
            command,
            context: None,
            output: None,
            at,
        });
    }
}

impl Harness for Replica {
    fn on_opened(&self, applied: LogIndex) {
        self.reach(applied);
        self.observe(Seen::Opened);
    }

    fn applies(&self, id: LogId, command: &Bytes) -> bool {
        self.on_entry(id, Some(command.clone()));
        panics::begin_tolerant_call();
        true
    }

    fn on_output(&self, index: LogIndex, output: &Bytes) {
        panics::end_tolerant_call();
        let command = self.ledger.lock().log.get_mut(&index).and_then(|entry| {
            entry.output.get_or_insert_with(|| output.clone());
            entry.command.clone()
        });
        self.observe(Seen::Result(
            Request::Command(command.unwrap_or_default()),
            Ok(output.clone()),
        ));
    }

    fn on_answer(&self, query: &Bytes, answer: &Result<Bytes, QueryError>) {
        let answer = answer.clone().map_err(|error| error.reason);
        self.observe(Seen::Result(Request::Query(query.clone()), answer));
    }

    fn on_context(&self, context: &Context, command: Option<&Bytes>) {
        self.on_entry(context.id(), command.cloned());
        let (mut ledger, node, index) = (self.ledger.lock(), self.node, context.index());
        let first =
            ledger.log.get_mut(&index).map(|it| it.context.get_or_insert_with(|| context.clone()));
        if let Some(first) = first.filter(|first| *first != context) {
            let observed = format!("node {node} has {context:?}, and another replica {first:?}");
            ledger.other_context.get_or_insert(observed);
        }
    }

    fn on_upgrade(&self, id: LogId) {
        self.on_entry(id, None);
    }

    fn wants_digests(&self) -> bool {
        true
    }

    fn on_flushed(&self, applied: LogId) {
        self.reach(applied.index);
    }

    fn on_restored(&self, applied: LogId, outcome: &Result<(), StorageFailure>) {
        if outcome.is_ok() {
            self.reach(applied.index);
            self.observe(Seen::Restored);
        }
    }

    fn digest(&self, digest: StateDigest, is_initial: bool) -> StateDigest {
        if !is_initial {
            self.observe(Seen::Digest(digest));
        }
        digest
    }
}

impl<M: Versioned> Versioned for Port<M> {
    type Requests = M::Requests;
    const VERSION_MAX: u32 = M::VERSION_MAX;
    const IS_ON_DISK: bool = M::IS_ON_DISK;
    const CONTEXT_SINCE: Option<u32> = M::CONTEXT_SINCE;

    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        self.open_with(M::open_managed)
    }

    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.apply_with(context.id(), command, |machine| {
            self.harness().on_context(context, Some(command));
            machine.apply_in(context, command)
        })
    }

    fn earliest_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        self.with(M::earliest_deadline)
    }

    fn fire_timers(&mut self, context: &mut Context) -> Result<(), ApplyError> {
        self.harness().on_context(context, None);
        self.with(|machine| machine.fire_timers(context))
    }

    fn topic_of(query: &[u8]) -> Option<Topic> {
        M::topic_of(query)
    }

    fn version(&self) -> u32 {
        self.with(|machine| machine.version())
    }

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        on_proposal(command);
        M::check(version, command)
    }

    fn upgrade(&mut self, id: LogId) -> Result<(), ApplyError> {
        self.harness().on_upgrade(id);
        self.with(|machine| machine.upgrade(id))
    }
}
