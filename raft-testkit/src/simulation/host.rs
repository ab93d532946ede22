//! A machine as the host of one node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{self, Poll};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{QueryError, SnapshotSource, StateCheck, StateDigest, StorageFailure};
use raft_core::{Effect, Input, LogId, LogIndex, Node, Persist};
use raft_server_node::typed::Context;
use raft_server_node::{NodeTask, NodeThread, SimulatedHost};

use super::machine::Machine;

/// A machine, and the harness that sees what one node does on it.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) machine: Arc<Machine>,
    pub(super) harness: Arc<dyn Harness>,
    report: Arc<Mutex<Option<Input>>>,
}

/// The run around a node. It sees the steps of the core and the calls of the ports, and may add random faults.
pub(crate) trait Harness: Send + Sync + 'static {
    fn core_started(&self, _core: &Node) {}

    /// The core has handled an input, at this reading of its clock.
    fn core_stepped(&self, _clock: Duration, _input: &Input, _effects: &[Effect], _core: &Node) {}

    fn core_ended(&self, _core: &Node) {}

    /// How long the next work of a thread of this node takes at least.
    fn work_time_min(&self, _thread: NodeThread) -> Duration {
        Duration::ZERO
    }

    /// How many of so many changes become durable, if their write fails.
    fn tears_write(&self, _changes: usize) -> Option<usize> {
        None
    }

    /// Those changes are durable, and the write is about to fail.
    fn on_torn_write(&self) {}

    fn on_durable(&self, _changes: &[Persist]) {}

    /// The state machine was opened at this entry.
    fn on_opened(&self, _applied: LogIndex) {}

    fn on_durably_applied(&self, _durable: LogIndex) {}

    /// Whether the state machine gets this command. Otherwise the command fails.
    fn applies(&self, _id: LogId, _command: &Bytes) -> bool {
        true
    }

    fn on_output(&self, _index: LogIndex, _output: &Bytes) {}

    fn on_answer(&self, _query: &Bytes, _answer: &Result<Bytes, QueryError>) {}

    /// The entry that is about to be executed has this context. Without a command, its timers fire.
    fn on_context(&self, _context: &Context, _command: Option<&Bytes>) {}

    /// The state is about to be migrated to the next version.
    fn on_upgrade(&self, _id: LogId) {}

    /// Whether it gets a [digest](Self::digest) after every flush and restore, and not only when the node needs one.
    fn wants_digests(&self) -> bool {
        false
    }

    fn on_flushed(&self, _applied: LogId) {}

    fn on_restored(&self, _applied: LogId, _outcome: &Result<(), StorageFailure>) {}

    /// The digest that the node gets in place of its state machine's.
    fn digest(&self, digest: StateDigest, _is_initial: bool) -> StateDigest {
        digest
    }

    /// Likewise the captured state.
    fn captured(&self, state: Box<dyn SnapshotSource>) -> Box<dyn SnapshotSource> {
        state
    }

    /// Likewise the check of received states.
    fn state_check(&self, check: Option<StateCheck>) -> Option<StateCheck> {
        check
    }
}

/// Sees nothing.
impl Harness for () {}

impl Machine {
    /// This machine, for the node of a process
    /// ([`NodeBuilder::simulated`](raft_server_node::NodeBuilder::simulated)).
    #[must_use]
    pub fn host(self: &Arc<Self>) -> impl SimulatedHost + use<> {
        self.with(())
    }

    /// As [`Machine::host`], and for the ports of that node.
    pub(crate) fn with(self: &Arc<Self>, harness: impl Harness) -> Host {
        Host { machine: Arc::clone(self), harness: Arc::new(harness), report: Arc::default() }
    }
}

impl Host {
    /// The report of the disk that the core gets in the next cycle of its driver.
    pub(crate) fn report(&self) -> MutexGuard<'_, Option<Input>> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide a fault of the machine")]
impl SimulatedHost for Host {
    fn now(&self) -> Duration {
        self.machine.reading()
    }

    fn date(&self) -> Duration {
        self.machine.date()
    }

    fn time_until(&self, reading: Duration) -> Duration {
        self.machine.time_until(reading)
    }

    fn work_time(&self, thread: NodeThread) -> Duration {
        self.machine.work_time(thread).max(self.harness.work_time_min(thread))
    }

    fn poll_work(&self, thread: NodeThread, context: &mut task::Context<'_>) -> Poll<()> {
        self.machine.poll_work(thread, context)
    }

    fn may_tick(&self) -> bool {
        self.machine.may_tick()
    }

    fn has_timers(&self) -> bool {
        self.machine.has_timers()
    }

    /// A test that completes writes by hand counts those of the core.
    fn may_store_commit(&self) -> bool {
        self.machine.has_timers() && !self.machine.is_held(NodeThread::Log)
    }

    fn take_report(&self) -> Option<Input> {
        self.report().take()
    }

    fn log_bytes_max(&self, measured: Option<u64>) -> Option<u64> {
        self.machine.faults().log_bytes_max.or(measured)
    }

    fn has_history(&self) -> bool {
        self.machine.has_history()
    }

    fn review_skipped(&self, review: &mut dyn FnMut()) {
        self.machine.run_skipped_review(review);
    }

    fn spawn(&self, task: NodeTask) {
        self.machine.spawn(task);
    }

    fn core_started(&self, core: &Node) {
        self.harness.core_started(core);
    }

    fn core_stepped(&self, input: &Input, effects: &[Effect], core: &Node) {
        self.machine.on_work(|| format!("steps its core with {input:?}"));
        if matches!(input, Input::Persisted(_)) && self.machine.faults().repeats_reports {
            self.report().get_or_insert_with(|| input.clone());
        }
        self.harness.core_stepped(self.now(), input, effects, core);
    }

    fn core_ended(&self, core: &Node) {
        self.harness.core_ended(core);
    }
}
