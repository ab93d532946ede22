//! The log, as the state machines of all nodes have applied it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};
use raft_server_protocol::commands::{
    KeyRange, QueryResultBody, RangeRequest, Revision, StoreRefusal,
};
use raft_server_store::KvStateMachine;
use raft_testkit::node_swarm::Shared;

/// Each command with its output, by its index. It outlives the nodes and what they compact.
#[derive(Default)]
pub(super) struct AppliedLog(Mutex<BTreeMap<u64, (Bytes, Bytes)>>);

impl AppliedLog {
    pub(super) fn commands(&self) -> Vec<(u64, Bytes, Bytes)> {
        let log = self.lock();
        log.iter().map(|(at, (command, output))| (*at, command.clone(), output.clone())).collect()
    }

    /// Returns false if a node has applied another command at this index, or with another output.
    fn add(&self, index: LogIndex, command: &Bytes, output: &Bytes) -> bool {
        let mut log = self.lock();
        let (known, first) =
            log.entry(index.get()).or_insert_with(|| (command.clone(), output.clone()));
        known == command && first == output
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, (Bytes, Bytes)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The store of a node, whose outputs are compared with those of the others.
pub(super) struct RecordedStore {
    pub(super) store: KvStateMachine,
    pub(super) log: Arc<AppliedLog>,
    pub(super) shared: Arc<Shared>,
}

/// How often the end of a sweep is requested at most.
const REQUESTS_MAX: u32 = 10_000_000;

impl RecordedStore {
    /// Waits until the store has removed what is compacted. A thread of its own does that, in real time: what the
    /// run does next must not depend on how far it is.
    fn finish_sweep(&self) {
        let reader = self.store.reader();
        // Its sweeps wait for the watches, which run on this thread.
        if reader.is_upgraded() {
            return;
        }
        let oldest = RangeRequest {
            revision: Some(Revision::ZERO),
            ..RangeRequest::new(KeyRange::Key("a".into()))
        };
        let body = reader.range(&oldest).map(|result| result.body);
        if let Ok(QueryResultBody::Refused(StoreRefusal::Compacted { compact_revision })) = body {
            let is_swept = |_: &u32| reader.swept_revision() >= compact_revision;
            let _ = (0..REQUESTS_MAX).inspect(|_| std::thread::yield_now()).find(is_swept);
        }
    }
}

impl StateMachine for RecordedStore {
    raft_core::without! {
        replays_to apply_membership state_digest initial_digest defer_digests state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.finish_sweep();
        self.store.applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        // Its own index rises with a sweep, in real time. All is durable here: a store that is dropped writes its files.
        if self.store.reader().is_upgraded() {
            return self.store.applied();
        }
        self.store.durable_applied()
    }

    fn is_quick(&self) -> bool {
        self.store.is_quick()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let output = self.store.apply(id, command)?;
        if !self.log.add(id.index, command, &output) {
            self.shared.violate("nodes have the same outputs", &format!("not at {id}"));
        }
        Ok(output)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.store.flush(applied)?;
        self.finish_sweep();
        Ok(())
    }

    fn staged_bytes(&self) -> u64 {
        self.store.staged_bytes()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.store.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.store.capture()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.store.restore(applied, source)?;
        self.finish_sweep();
        Ok(())
    }
}
