//! The harness of a node in a random run: its core keeps the rules, and all nodes apply the same entries.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StateCheck, StateDigest, StorageFailure};
use raft_core::{Effect, Input, LogId, LogIndex, Node, NodeId};
use raft_server_node::NodeThread;

use super::observer::Observer;
use super::replayed;
use super::scheduler::SNAPSHOT_MILLIS;
use super::shared::Shared;
use crate::simulation::{Harness, Machine, is_simulated};

/// The state machine fails at one command in so many. The node tries again.
const COMMANDS_TO_FAILURE: u64 = 500;

/// Reports what one process of a node does, and lets its state machine fail now and then.
pub(super) struct ObservedNode {
    pub(super) node: NodeId,
    pub(super) machine: Arc<Machine>,
    /// What the members of its group share.
    pub(super) shared: Arc<Shared>,
    pub(super) observer: Arc<Observer>,
    /// Whether commands fail now and then.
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

impl ObservedNode {
    /// Some restores take so long that requests arrive meanwhile.
    pub(super) fn delay_restore(&self, effects: &[Effect], world: &Shared) {
        let restores = effects.iter().any(|effect| matches!(effect, Effect::RestoreSnapshot(_)));
        if restores && !world.faults_ended() && !self.machine.hangs() && world.one_in(4) {
            self.machine.hang(NodeThread::Apply, world.millis(0..SNAPSHOT_MILLIS));
        }
    }
}

impl Harness for ObservedNode {
    fn core_started(&self, core: &Node) {
        self.observer.core_started(core);
    }

    fn core_stepped(&self, clock: Duration, input: &Input, effects: &[Effect], core: &Node) {
        self.observer.core_stepped(clock, input, effects, core);
        self.delay_restore(effects, &self.shared);
    }

    fn core_ended(&self, core: &Node) {
        replayed::add_file(&mut self.observer.recordings(), core);
    }

    fn on_opened(&self, index: LogIndex) {
        let durable = self.shared.records(|all| all.durable.get(&self.node).copied());
        if let Some(durable) = durable.filter(|&durable| index < durable) {
            let observed = format!("node {} reported entry {durable}, and has {index}", self.node);
            self.shared.violate("durable states survive a crash", &observed);
        }
        self.shared.records(|all| all.on_state(self.node, LogId { index, ..LogId::ORIGIN }));
    }

    fn on_durably_applied(&self, durable: LogIndex) {
        self.shared.records(|all| all.durable.insert(self.node, durable));
    }

    fn applies(&self, id: LogId, command: &Bytes) -> bool {
        if self.fails && !self.shared.faults_ended() && self.shared.one_in(COMMANDS_TO_FAILURE) {
            self.shared.count(|count| count.apply_failures += 1);
            return false;
        }
        self.shared.on_applied(self.node, id, digest_of(command));
        true
    }

    fn on_output(&self, index: LogIndex, output: &Bytes) {
        if let Some(observed) = self.shared.records(|all| all.on_output(self.node, index, output)) {
            self.shared.violate("all nodes return the same outputs", &observed);
        }
    }

    fn on_flushed(&self, applied: LogId) {
        self.shared.records(|all| all.flushed.insert(self.node, applied));
    }

    fn on_restored(&self, applied: LogId, outcome: &Result<(), StorageFailure>) {
        match outcome {
            Ok(()) => self.shared.records(|all| all.on_state(self.node, applied)),
            Err(failure) if is_simulated(failure) => {}
            Err(failure) => {
                let observed = format!("node {} fails at {applied}: {failure}", self.node);
                self.shared.violate("snapshots are restored as they were captured", &observed);
            }
        }
    }

    fn digest(&self, digest: StateDigest, is_initial: bool) -> StateDigest {
        self.shared.records(|all| {
            all.has_digests |= !is_initial;
            StateDigest {
                value: digest.value ^ u64::from(all.differing == Some(self.node)),
                ..digest
            }
        })
    }

    fn captured(&self, source: Box<dyn SnapshotSource>) -> Box<dyn SnapshotSource> {
        Box::new(ObservedCapture {
            node: self.node,
            shared: Arc::clone(&self.shared),
            source,
            stored: Arc::clone(&self.stored),
            stored_before: Some(self.stored.load(Ordering::Relaxed)),
        })
    }

    fn state_check(&self, check: Option<StateCheck>) -> Option<StateCheck> {
        let (node, observer) = (self.node, Arc::clone(&self.observer));
        Some(Arc::new(move |last, beginning| {
            check.as_ref().map_or(Ok(()), |check| check(last, beginning))?;
            observer.on_snapshot_checked(node, last);
            Ok(())
        }))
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
