//! The machine of a node: its processor, its clock and the speed of its disk.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use raft_core::{Effect, Input};
use raft_server_node::{NodeTask, NodeThread, SimulatedHost};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::observer::Observer;
use super::replayed;
use super::shared::Shared;

/// How long a snapshot takes at most, in milliseconds.
const SNAPSHOT_MILLIS: u64 = 1_000;

/// Tasks that run so often without any time passing would do so for ever.
const RUNS_MAX: u64 = 1_000_000;

/// A machine, which outlives the processes that run on it.
#[derive(Debug)]
pub struct Machine {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Of the process that runs.
    tasks: Vec<AbortHandle>,
    /// Each task that was not dropped yet holds it, too.
    unfinished: Arc<()>,
    /// The tasks that wait for the end of a pause.
    waiting: Option<Vec<Waker>>,
    clock: MachineClock,
    /// How long work takes at most, in milliseconds.
    work_millis_max: u64,
    /// Until when the next calls of these ports do not return.
    hangs: BTreeMap<NodeThread, Duration>,
    /// The ports that are slow, or were.
    slow_ports: BTreeMap<NodeThread, SlowPort>,
    /// How often a pause of the process began or ended.
    pauses: u64,
    /// Set when the process crashes, until it is started again.
    is_down: bool,
    /// How often tasks ran since the time advanced last, and that time.
    runs: (u64, Duration),
}

/// A port whose work takes long every time.
#[derive(Clone, Copy, Debug)]
struct SlowPort {
    work_time_min: Duration,
    /// In the time of the run.
    until: Duration,
}

/// A clock that runs at a rate of its own.
#[derive(Clone, Copy, Debug)]
struct MachineClock {
    /// The time of the run at which it had this reading.
    set_at: Duration,
    reading: Duration,
    percent: u32,
}

impl MachineClock {
    /// Its reading at this time of the run.
    fn at(self, time: Duration) -> Duration {
        self.reading + (time - self.set_at) * self.percent / 100
    }
}

impl Machine {
    /// A machine on which no process runs.
    #[must_use]
    pub fn new(shared: Arc<Shared>) -> Self {
        let now = shared.elapsed();
        let clock = MachineClock { set_at: now, reading: Duration::from_secs(1), percent: 100 };
        let state = State {
            tasks: Vec::new(),
            unfinished: Arc::new(()),
            waiting: None,
            clock,
            work_millis_max: 2,
            hangs: BTreeMap::new(),
            slow_ports: BTreeMap::new(),
            pauses: 0,
            is_down: true,
            runs: (0, now),
        };
        Self { shared, state: Mutex::new(state) }
    }

    /// This machine, for the node of a process
    /// ([`NodeBuilder::simulated`](raft_server_node::NodeBuilder::simulated)).
    #[must_use]
    pub fn host(self: &Arc<Self>) -> impl SimulatedHost + use<> {
        ProcessHost { machine: Arc::clone(self), observer: None }
    }

    /// As [`Machine::host`]. The observer sees what the core of the node does.
    pub(super) fn observed_host(self: &Arc<Self>, observer: &Arc<Observer>) -> ProcessHost {
        ProcessHost { machine: Arc::clone(self), observer: Some(Arc::clone(observer)) }
    }

    /// Runs a task until it ends, or the process does.
    pub(super) fn spawn(self: &Arc<Self>, mut task: NodeTask) {
        let machine = Arc::clone(self);
        let unfinished = Arc::clone(&machine.state().unfinished);
        let task = poll_fn(move |context| {
            let _unfinished = &unfinished;
            if let Some(waiting) = &mut machine.state().waiting {
                waiting.push(context.waker().clone());
                return Poll::Pending;
            }
            if machine.count_run() { task.as_mut().poll(context) } else { Poll::Pending }
        });
        let task = tokio::spawn(task).abort_handle();
        self.state().tasks.push(task);
    }

    /// A process starts, after everything of an earlier one is dropped.
    pub async fn start(&self) {
        while Arc::strong_count(&self.state().unfinished) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        self.state().is_down = false;
    }

    /// The process ends at once. Its tasks never run again.
    pub fn crash(&self) {
        let mut state = self.state();
        state.is_down = true;
        state.hangs.clear();
        for task in state.tasks.drain(..) {
            task.abort();
        }
        drop(state);
        self.resume();
    }

    pub(super) fn is_down(&self) -> bool {
        self.state().is_down
    }

    /// A task of the process is to run. Returns whether it may.
    fn count_run(&self) -> bool {
        let now = self.shared.elapsed();
        let mut state = self.state();
        if state.runs.1 != now {
            state.runs = (0, now);
        }
        state.runs.0 += 1;
        let may_run = state.runs.0 < RUNS_MAX;
        drop(state);
        if !may_run {
            self.shared.violate("nodes wait when there is nothing to do", "one does not");
        }
        may_run
    }

    /// The process gets no processor time until [`Machine::resume`].
    pub fn pause(&self) {
        let mut state = self.state();
        state.pauses += 1;
        state.waiting.get_or_insert_default();
    }

    /// How often a pause of the process began or ended.
    pub(super) fn pauses(&self) -> u64 {
        self.state().pauses
    }

    /// Whether calls of a port do not return now.
    pub(super) fn hangs(&self) -> bool {
        let now = self.shared.elapsed();
        self.state().hangs.values().any(|&until| now < until)
    }

    /// Calls of the port of this thread do not return before this time has passed, or the process has ended.
    pub fn hang(&self, thread: NodeThread, time: Duration) {
        let until = self.shared.elapsed() + time;
        self.state().hangs.insert(thread, until);
    }

    /// All work that this thread begins during `time` takes at least `work_time_min`, also in later processes.
    pub(super) fn slow_down(&self, thread: NodeThread, work_time_min: Duration, time: Duration) {
        let until = self.shared.elapsed() + time;
        self.state().slow_ports.insert(thread, SlowPort { work_time_min, until });
    }

    /// How long the work takes at least that this thread begins now.
    fn work_time_min(&self, thread: NodeThread) -> Duration {
        let slow = self.state().slow_ports.get(&thread).copied();
        let slow = slow.filter(|slow| self.shared.elapsed() < slow.until);
        slow.map_or(Duration::ZERO, |slow| slow.work_time_min)
    }

    /// Some restores take so long that requests arrive meanwhile.
    fn on_restore(&self) {
        if !self.shared.faults_ended() && !self.hangs() && self.shared.one_in(4) {
            self.hang(NodeThread::Apply, self.shared.millis(0..SNAPSHOT_MILLIS));
        }
    }

    /// Ends a pause.
    pub fn resume(&self) {
        let mut state = self.state();
        state.pauses += 1;
        let waiting = state.waiting.take();
        drop(state);
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    /// Advances the clock, and sets its rate.
    pub(super) fn change_clock(&self, jump: Duration, percent: u32) {
        let now = self.shared.elapsed();
        let clock = &mut self.state().clock;
        *clock = MachineClock { set_at: now, reading: clock.at(now) + jump, percent };
    }

    /// From now on work takes at most this many milliseconds.
    pub(super) fn set_work_millis_max(&self, millis: u64) {
        self.state().work_millis_max = millis;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A [`Machine`] as the host of one process.
pub(super) struct ProcessHost {
    machine: Arc<Machine>,
    observer: Option<Arc<Observer>>,
}

impl SimulatedHost for ProcessHost {
    fn now(&self) -> Duration {
        self.machine.state().clock.at(self.machine.shared.elapsed())
    }

    fn time_until(&self, reading: Duration) -> Duration {
        let clock = self.machine.state().clock;
        let until = reading.saturating_sub(clock.at(self.machine.shared.elapsed()));
        // Rounded up: after that time the clock has this reading.
        let nanos = (until * 100).as_nanos().div_ceil(u128::from(clock.percent));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Half of the work is done at once. Snapshots take long, so that much happens before they are durable.
    fn work_time(&self, thread: NodeThread) -> Duration {
        let shared = &self.machine.shared;
        let usual = self.machine.state().work_millis_max;
        let most = if thread == NodeThread::Snapshot { SNAPSHOT_MILLIS } else { usual };
        let time = if shared.one_in(2) { Duration::ZERO } else { shared.millis(0..most + 1) };
        let time = time.max(self.machine.work_time_min(thread));
        let hangs_until = self.machine.state().hangs.get(&thread).copied();
        hangs_until.map_or(time, |until| time.max(until.saturating_sub(shared.elapsed())))
    }

    fn spawn(&self, task: NodeTask) {
        self.machine.spawn(task);
    }

    fn core_started(&self, core: &raft_core::Node) {
        if let Some(observer) = &self.observer {
            observer.core_started(core);
        }
    }

    fn core_ended(&self, core: &raft_core::Node) {
        if let Some(observer) = &self.observer {
            replayed::add_file(&mut observer.recordings(), core);
        }
    }

    fn core_stepped(&self, input: &Input, effects: &[Effect], core: &raft_core::Node) {
        if let Some(observer) = &self.observer {
            observer.core_stepped(self.now(), input, effects, core);
            if effects.iter().any(|effect| matches!(effect, Effect::RestoreSnapshot(_))) {
                self.machine.on_restore();
            }
        }
    }
}
