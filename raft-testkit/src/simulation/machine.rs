//! The machine of a node: its processor, its clock and the speed of its threads.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{io, mem};

use raft_core::Timestamp;
use raft_server_node::{NodeTask, NodeThread, SnapshotOptions};
use tokio::time::sleep;

use super::port_faults::PortFaults;
use crate::node_clock::NodeClock;

/// The date at which every run begins, as the time since the Unix epoch.
pub(crate) const FIRST_DATE: Duration = Duration::from_secs(1_800_000_000);

/// A machine, which outlives the processes that run on it.
#[derive(Debug)]
pub struct Machine {
    scheduler: Box<dyn Scheduler>,
    /// Each task that was not dropped yet holds it, too.
    unfinished: Arc<()>,
    state: Mutex<State>,
    faults: Mutex<PortFaults>,
}

// The type was released with these traits. The scheduler is shared with the run, and keeps its state behind locks.
impl UnwindSafe for Machine {}
impl RefUnwindSafe for Machine {}

/// Runs the tasks of one machine, in the time of its run.
pub(crate) trait Scheduler: Debug + Send + Sync {
    fn now(&self) -> Timestamp;

    /// How long the next work of this thread takes without a fault.
    fn work_time(&self, thread: NodeThread, millis_max: u64) -> Duration;

    fn spawn(&self, task: NodeTask);

    /// No task that was spawned runs again.
    fn end_tasks(&self);
}

#[derive(Debug, Default)]
struct State {
    /// From the start of a process until it crashes.
    is_up: bool,
    has_history: bool,
    /// The tasks that wait for the end of a pause.
    paused: Option<Vec<Waker>>,
    /// How often a pause of the process began or ended.
    pauses: u64,
    clock: NodeClock,
    /// By how many seconds its date is wrong.
    date_error: i64,
    /// Whether the core gets no tick by itself, and whether it gets the next one nevertheless.
    withholds_ticks: bool,
    is_ticked: bool,
    /// How long work on the disk takes at most, in milliseconds.
    work_millis_max: u64,
    threads: BTreeMap<NodeThread, Pace>,
    skipped_reviews: SkippedReviews,
}

/// What happens to the reviews that the driver of a group skips.
#[derive(Debug, Default)]
enum SkippedReviews {
    #[default]
    Ignored,
    Checked,
    Running,
    /// One of them has done this.
    Needed(String),
}

/// When a thread does its work. Times are those of the run.
#[derive(Debug, Default)]
struct Pace {
    work_time_min: Duration,
    slow_until: Timestamp,
    hangs_until: Timestamp,
    /// When the last work that has begun is done.
    work_ends: Timestamp,
    /// Whether work waits for [`Machine::release`], the work that does, and whether it may continue.
    is_held: bool,
    waiting: Vec<Waker>,
    is_released: bool,
}

/// The process.
impl Machine {
    pub(crate) fn on(scheduler: impl Scheduler + 'static, clock: NodeClock) -> Self {
        Self {
            scheduler: Box::new(scheduler),
            unfinished: Arc::new(()),
            state: Mutex::new(State { clock, work_millis_max: 2, ..State::default() }),
            faults: Mutex::default(),
        }
    }

    /// A process starts, after everything of an earlier one is dropped.
    pub async fn start(&self) {
        while Arc::strong_count(&self.unfinished) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        self.start_at_once();
    }

    /// For a scheduler that drops tasks when it ends them.
    pub(crate) fn start_at_once(&self) {
        self.state().is_up = true;
    }

    /// The process ends at once. Its tasks never run again.
    pub fn crash(&self) {
        let mut state = self.state();
        state.is_up = false;
        for pace in state.threads.values_mut() {
            (pace.hangs_until, pace.is_released) = (Timestamp(0), false);
            pace.waiting.clear();
        }
        drop(state);
        self.faults().on_crashed();
        self.scheduler.end_tasks();
        self.resume();
    }

    /// Sets whether the nodes that start from now on introduce themselves and commit an identity, as in production
    /// ([`SimulatedHost::has_history`](raft_server_node::SimulatedHost::has_history)). At first they do not.
    pub fn set_history(&self, has_history: bool) {
        self.state().has_history = has_history;
    }

    pub(crate) fn has_history(&self) -> bool {
        self.state().has_history
    }

    pub(crate) fn is_down(&self) -> bool {
        !self.state().is_up
    }

    /// Runs a task until it ends, or the process does.
    pub(crate) fn spawn(self: &Arc<Self>, mut task: NodeTask) {
        let (machine, unfinished) = (Arc::clone(self), Arc::clone(&self.unfinished));
        self.scheduler.spawn(Box::pin(poll_fn(move |context| {
            let _unfinished = &unfinished;
            if let Some(paused) = &mut machine.state().paused {
                paused.push(context.waker().clone());
                return Poll::Pending;
            }
            task.as_mut().poll(context)
        })));
    }

    /// The process gets no processor time until [`Machine::resume`].
    pub fn pause(&self) {
        let mut state = self.state();
        state.pauses += 1;
        state.paused.get_or_insert_default();
    }

    /// Ends a pause.
    pub fn resume(&self) {
        let mut state = self.state();
        state.pauses += 1;
        let paused = state.paused.take();
        drop(state);
        paused.into_iter().flatten().for_each(Waker::wake);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state().paused.is_some()
    }

    /// Ends every fault. A call that hangs or is slow still takes its time.
    pub fn heal(&self) {
        let mut faults = self.faults();
        (faults.failing, faults.free_bytes, faults.repeats_reports) = (Vec::new(), None, false);
        drop(faults);
        for pace in self.state().threads.values_mut() {
            (pace.hangs_until, pace.slow_until) = (Timestamp(0), Timestamp(0));
        }
        self.set_work_millis_max(2);
        self.change_clock(Duration::ZERO, 100);
        self.resume();
    }

    /// The threads that hang or are slow now stay so for this time.
    pub(crate) fn prolong_faults(&self, time: Duration) {
        let now = self.scheduler.now();
        for pace in self.state().threads.values_mut() {
            let lasting = [&mut pace.hangs_until, &mut pace.slow_until];
            lasting.into_iter().filter(|it| now < **it).for_each(|it| *it = now.after(time));
        }
    }

    /// How often a pause of the process began or ended.
    pub(crate) fn pauses(&self) -> u64 {
        self.state().pauses
    }

    /// Whether the process has had its processor time ever since [`Machine::pauses`] returned this.
    pub(crate) fn has_run_since(&self, pauses: u64) -> bool {
        self.pauses() == pauses && !self.is_paused()
    }

    /// Lets a node measure the free space of the disk. `unlimited` is what it reads while that has no limit.
    pub(crate) fn measuring(
        self: &Arc<Self>,
        options: SnapshotOptions,
        unlimited: Option<u64>,
    ) -> SnapshotOptions {
        let machine = Arc::clone(self);
        let unknown = || io::Error::other("the simulated disk has no limit");
        options.disk(0, move || machine.faults().free_bytes.or(unlimited).ok_or_else(unknown))
    }

    pub(crate) fn faults(&self) -> MutexGuard<'_, PortFaults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reviews that a driver skips.
impl Machine {
    /// From now on they run all the same.
    pub(crate) fn check_skipped_reviews(&self) {
        self.state().skipped_reviews = SkippedReviews::Checked;
    }

    /// What the first of them has done that did anything.
    pub(crate) fn skipped_work(&self) -> Option<String> {
        let SkippedReviews::Needed(work) = &self.state().skipped_reviews else { return None };
        Some(work.clone())
    }

    /// A node on this machine steps its core or calls its transport.
    pub(crate) fn on_work(&self, describe: impl FnOnce() -> String) {
        let reviews = &mut self.state().skipped_reviews;
        if let SkippedReviews::Running = reviews {
            *reviews = SkippedReviews::Needed(describe());
        }
    }

    pub(super) fn run_skipped_review(&self, review: &mut dyn FnMut()) {
        if matches!(self.state().skipped_reviews, SkippedReviews::Checked) {
            self.state().skipped_reviews = SkippedReviews::Running;
            review();
            if self.skipped_work().is_none() {
                self.check_skipped_reviews();
            }
        }
    }
}

/// The clock.
impl Machine {
    /// Advances the clock, and sets its rate.
    pub(crate) fn change_clock(&self, jump: Duration, percent: u32) {
        let (now, clock) = (self.scheduler.now(), &mut self.state().clock);
        clock.jump(now, jump);
        clock.set_rate(now, 10 * u64::from(percent));
    }

    /// Replaces the clock. Without timers the core gets a tick only after [`Machine::allow_tick`].
    pub(crate) fn set_clock(&self, clock: NodeClock, fires_timers: bool) {
        let mut state = self.state();
        (state.clock, state.withholds_ticks) = (clock, !fires_timers);
    }

    pub(crate) fn allow_tick(&self, is_allowed: bool) {
        self.state().is_ticked = is_allowed;
    }

    pub(super) fn may_tick(&self) -> bool {
        let mut state = self.state();
        mem::take(&mut state.is_ticked) || !state.withholds_ticks
    }

    pub(super) fn has_timers(&self) -> bool {
        !self.state().withholds_ticks
    }

    pub(crate) fn set_date_error(&self, seconds: i64) {
        self.state().date_error = seconds;
    }

    pub(super) fn date(&self) -> Duration {
        let first = FIRST_DATE.as_secs().saturating_add_signed(self.state().date_error);
        Duration::from_secs(first) + self.scheduler.now().since(Timestamp(0))
    }

    pub(super) fn reading(&self) -> Duration {
        self.state().clock.at(self.scheduler.now()).since(Timestamp(0))
    }

    pub(super) fn time_until(&self, reading: Duration) -> Duration {
        let state = self.state();
        if state.withholds_ticks {
            return Duration::MAX;
        }
        state.clock.when(Timestamp(0).after(reading)).since(self.scheduler.now())
    }
}

/// The threads.
impl Machine {
    /// Calls of the port of this thread do not return before this time has passed, or the process has ended.
    pub fn hang(&self, thread: NodeThread, time: Duration) {
        let until = self.scheduler.now().after(time);
        self.pace(thread, |pace| pace.hangs_until = until);
    }

    /// Whether calls of a port do not return now.
    pub(crate) fn hangs(&self) -> bool {
        let now = self.scheduler.now();
        self.state().threads.values().any(|pace| now < pace.hangs_until)
    }

    /// Whether this thread hangs, and completes no earlier work meanwhile.
    pub(crate) fn completes_nothing(&self, thread: NodeThread) -> bool {
        let now = self.scheduler.now();
        self.pace(thread, |pace| {
            now < pace.hangs_until && !(now..pace.hangs_until).contains(&pace.work_ends)
        })
    }

    /// All work that this thread begins during `time` takes at least `work_time_min`, also in later processes.
    pub(crate) fn slow_down(&self, thread: NodeThread, work_time_min: Duration, time: Duration) {
        let until = self.scheduler.now().after(time);
        self.pace(thread, |pace| (pace.work_time_min, pace.slow_until) = (work_time_min, until));
    }

    /// From now on work on the disk takes at most this many milliseconds.
    pub(crate) fn set_work_millis_max(&self, millis: u64) {
        self.state().work_millis_max = millis;
    }

    /// Sets whether the work of this thread waits for [`Machine::release`], also in later processes.
    pub(crate) fn hold(&self, thread: NodeThread, is_held: bool) {
        self.pace(thread, |pace| {
            pace.is_held = is_held;
            pace.waiting.extract_if(.., |_| !is_held).for_each(Waker::wake);
        });
    }

    pub(super) fn is_held(&self, thread: NodeThread) -> bool {
        self.pace(thread, |pace| pace.is_held)
    }

    /// Lets a thread do the work that it has taken. Returns whether it has any.
    pub(crate) fn release(&self, thread: NodeThread) -> bool {
        self.pace(thread, |pace| {
            let has_work = !pace.waiting.is_empty();
            pace.is_released |= has_work;
            pace.waiting.drain(..).for_each(Waker::wake);
            has_work
        })
    }

    pub(super) fn work_time(&self, thread: NodeThread) -> Duration {
        let (now, millis_max) = (self.scheduler.now(), self.state().work_millis_max);
        let usual = self.scheduler.work_time(thread, millis_max);
        self.pace(thread, |pace| {
            let slow = if now < pace.slow_until { pace.work_time_min } else { Duration::ZERO };
            let time = usual.max(slow).max(pace.hangs_until.since(now));
            pace.work_ends = now.after(time);
            time
        })
    }

    pub(super) fn poll_work(&self, thread: NodeThread, context: &Context<'_>) -> Poll<()> {
        self.pace(thread, |pace| {
            if mem::take(&mut pace.is_released) || !pace.is_held {
                return Poll::Ready(());
            }
            pace.waiting.push(context.waker().clone());
            Poll::Pending
        })
    }

    fn pace<T>(&self, thread: NodeThread, access: impl FnOnce(&mut Pace) -> T) -> T {
        access(self.state().threads.entry(thread).or_default())
    }
}
