//! The machine of a whole node: what the test has set, and what has happened on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Effect, Input, LogId, LogIndex, Node, Persist, Timestamp};
use raft_server_node::{NodeHandle, NodeTask, NodeThread, SimulatedHost, StartError, StopReason};

use super::executor::Tasks;
use super::transport::TransportCall;
use crate::node_clock::NodeClock;
use crate::port_call::PortCall;
use crate::sim_node::CommandFault;
use crate::trace::record::CommandOutcome;

/// The cause of the errors that a test injects.
pub(super) const INJECTED: &str = "the test injected a failure";

/// The machine of a node, which outlives its processes. Clones are the same machine.
#[derive(Clone)]
pub(crate) struct Host {
    /// The position of the node.
    at: usize,
    tasks: Tasks,
    state: Arc<Mutex<HostState>>,
}

#[derive(Default)]
pub(crate) struct HostState {
    pub(super) controls: Controls,
    /// Oldest first.
    pub(crate) events: VecDeque<HostEvent>,
    /// Whether the core gets a tick although timers are off.
    pub(crate) is_ticked: bool,
    /// The next call of each of these kinds fails.
    pub(crate) failing: Vec<PortCall>,
    pub(crate) calls: BTreeMap<PortCall, u64>,
    /// The snapshots that cannot be opened.
    pub(crate) damaged: BTreeSet<LogId>,
    /// The threads that wait for the test.
    waiting: BTreeMap<NodeThread, Waker>,
    /// Those that may do the work that they have taken.
    released: BTreeSet<NodeThread>,
}

/// What the test has set for a node. It does not change while tasks run.
#[derive(Default)]
pub(crate) struct Controls {
    pub(crate) now: Timestamp,
    pub(crate) clock: NodeClock,
    pub(crate) fires_timers: bool,
    pub(crate) log: Pace,
    pub(crate) apply: Pace,
    pub(crate) snapshot: Pace,
    pub(crate) command_fault: Option<CommandFault>,
}

/// When a thread does its work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Pace {
    #[default]
    AtOnce,
    /// After this time.
    Takes(Duration),
    /// When the test releases it.
    ByHand,
}

/// Something that a process has done.
pub(crate) enum HostEvent {
    /// The core was created from what the log store holds.
    CoreStarted(Box<Node>),
    Started(Result<NodeHandle, StartError>),
    Stopped(StopReason),
    Stepped(Box<Step>),
    /// The log store has made these changes durable.
    Durable(Vec<Persist>),
    /// The state machine has returned an output.
    Output(LogIndex, Bytes),
    Transport(Box<TransportCall>),
    /// The handle has returned the outcome of the request with this number, and the output of a command.
    Responded(u64, CommandOutcome, Option<(LogIndex, Bytes)>),
}

/// A step of a core.
pub(crate) struct Step {
    pub(crate) input: Input,
    pub(crate) effects: Vec<Effect>,
    /// A copy of the core after the step.
    pub(crate) core: Node,
}

impl Host {
    pub(super) fn new(at: usize, tasks: Tasks) -> Self {
        Self { at, tasks, state: Arc::default() }
    }

    pub(crate) fn report(&self, event: HostEvent) {
        self.state().events.push_back(event);
    }

    /// Threads continue whose work no longer waits for the test.
    pub(crate) fn set_controls(&self, controls: Controls) {
        let mut state = self.state();
        let continues = |thread: NodeThread| controls.pace(thread) != Pace::ByHand;
        let (woken, waiting): (BTreeMap<_, _>, _) =
            mem::take(&mut state.waiting).into_iter().partition(|(thread, _)| continues(*thread));
        (state.waiting, state.controls) = (waiting, controls);
        woken.into_values().for_each(Waker::wake);
    }

    /// Lets a thread do the work that it has taken. Returns whether it has any.
    pub(crate) fn release(&self, thread: NodeThread) -> bool {
        let mut state = self.state();
        let Some(waker) = state.waiting.remove(&thread) else { return false };
        state.released.insert(thread);
        waker.wake();
        true
    }

    /// The tasks of the process are dropped.
    pub(crate) fn on_crashed(&self) {
        let mut state = self.state();
        state.waiting.clear();
        state.released.clear();
        let events = mem::take(&mut state.events);
        drop(state);
        drop(events);
    }

    /// Counts a call of a port. Returns whether it has to fail.
    pub(super) fn fails(&self, call: PortCall) -> bool {
        let mut state = self.state();
        *state.calls.entry(call).or_default() += 1;
        let place = state.failing.iter().position(|&failing| failing == call);
        place.map(|place| state.failing.remove(place)).is_some()
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, HostState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Controls {
    const fn pace(&self, thread: NodeThread) -> Pace {
        match (thread, self.log) {
            (NodeThread::Read, Pace::Takes(_)) => Pace::AtOnce,
            (NodeThread::Log | NodeThread::Read, log) => log,
            (NodeThread::Apply, _) => self.apply,
            (NodeThread::Snapshot, _) => self.snapshot,
        }
    }
}

impl SimulatedHost for Host {
    fn now(&self) -> Duration {
        let Controls { now, clock, .. } = &self.state().controls;
        Duration::from_nanos(clock.at(*now).0)
    }

    fn time_until(&self, reading: Duration) -> Duration {
        let Controls { now, clock, fires_timers, .. } = &self.state().controls;
        if *fires_timers {
            clock.when(Timestamp(0).after(reading)).since(*now)
        } else {
            Duration::MAX
        }
    }

    fn work_time(&self, thread: NodeThread) -> Duration {
        match self.state().controls.pace(thread) {
            Pace::Takes(time) => time,
            Pace::AtOnce | Pace::ByHand => Duration::ZERO,
        }
    }

    fn poll_work(&self, thread: NodeThread, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if state.released.remove(&thread) || state.controls.pace(thread) != Pace::ByHand {
            return Poll::Ready(());
        }
        state.waiting.insert(thread, context.waker().clone());
        Poll::Pending
    }

    fn may_tick(&self) -> bool {
        let mut state = self.state();
        mem::take(&mut state.is_ticked) || state.controls.fires_timers
    }

    fn spawn(&self, task: NodeTask) {
        self.tasks.spawn(Some(self.at), task);
    }

    fn core_started(&self, core: &Node) {
        self.report(HostEvent::CoreStarted(Box::new(core.clone())));
    }

    fn core_stepped(&self, input: &Input, effects: &[Effect], core: &Node) {
        let step = Step { input: input.clone(), effects: effects.to_vec(), core: core.clone() };
        self.report(HostEvent::Stepped(Box::new(step)));
    }
}
