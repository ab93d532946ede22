//! The state machine of a node, observed: every node must apply the same entries.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine,
    StorageFailure,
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
    /// How many of its captured states the node has begun to store.
    pub(super) stored: Arc<AtomicU64>,
}

/// A captured state. The node reads it to store it; the operators of a run read none.
struct ObservedCapture {
    node: NodeId,
    shared: Arc<Shared>,
    source: Box<dyn SnapshotSource>,
    /// That of its state machine.
    stored: Arc<AtomicU64>,
    /// The value of `stored` when it was captured; `None` after its first read.
    stored_before: Option<u64>,
}

/// Identifies a command.
pub(super) fn digest_of(command: &Bytes) -> u64 {
    let mut hasher = DefaultHasher::new();
    command.hash(&mut hasher);
    hasher.finish()
}

impl ObservedMachine {
    fn skewed(&self, digest: StateDigest) -> StateDigest {
        let differs = self.shared.records(|all| all.differing) == Some(self.node);
        StateDigest { value: digest.value ^ u64::from(differs), ..digest }
    }

    fn observed(&self, source: Box<dyn SnapshotSource>) -> Box<dyn SnapshotSource> {
        Box::new(ObservedCapture {
            node: self.node,
            shared: Arc::clone(&self.shared),
            source,
            stored: Arc::clone(&self.stored),
            stored_before: Some(self.stored.load(Ordering::Relaxed)),
        })
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the machine")]
impl StateMachine for ObservedMachine {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        let index = self.machine.applied()?;
        let durable = self.shared.records(|all| all.durable.get(&self.node).copied());
        if let Some(durable) = durable.filter(|&durable| index < durable) {
            let observed = format!("node {} reported entry {durable}, and has {index}", self.node);
            self.shared.violate("durable states survive a crash", &observed);
        }
        self.shared.records(|all| all.on_state(self.node, LogId { index, ..LogId::ORIGIN }));
        Ok(index)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        let durable = self.machine.durable_applied()?;
        self.shared.records(|all| all.durable.insert(self.node, durable));
        Ok(durable)
    }

    fn is_quick(&self) -> bool {
        self.machine.is_quick()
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
        self.machine.flush(applied)?;
        self.shared.records(|all| all.flushed.insert(self.node, applied));
        Ok(())
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        let Some(digest) = self.machine.state_digest()? else { return Ok(None) };
        self.shared.records(|all| all.has_digests = true);
        Ok(Some(self.skewed(digest)))
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.machine.defer_digests(sink);
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        Ok(self.machine.initial_digest()?.map(|digest| self.skewed(digest)))
    }

    fn staged_bytes(&self) -> u64 {
        self.machine.staged_bytes()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.machine.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.machine.capture().map(|source| self.observed(source))
    }

    fn files_format(&self) -> Option<String> {
        self.machine.files_format()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.machine.capture_files().map(|source| self.observed(source))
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
        self.machine
            .restore(applied, source)
            .inspect(|()| self.shared.records(|all| all.on_state(self.node, applied)))
            .inspect_err(|failure| {
                if !failure.reason.contains(SIMULATED_FAULT) {
                    let observed = format!("node {} fails at {applied}: {failure}", self.node);
                    self.shared.violate("snapshots are restored as they were captured", &observed);
                }
            })
    }
}

impl SnapshotSource for ObservedCapture {
    /// The states that exist are not counted: those for callers and those that wait to be freed have no bound.
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        if let Some(before) = self.stored_before.take()
            && self.stored.fetch_add(1, Ordering::Relaxed) != before
        {
            let observed = format!("node {} stores one while another one waits", self.node);
            self.shared.violate("one captured state at a time waits for the store", &observed);
        }
        self.source.read(buffer)
    }

    fn size_estimate(&self) -> Option<u64> {
        self.source.size_estimate()
    }

    fn files_directory(&self) -> Option<&str> {
        self.source.files_directory()
    }
}
