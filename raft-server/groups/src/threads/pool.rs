//! Threads that take turns among tasks whose polls may block.

use std::collections::BTreeMap;
use std::mem;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use async_task::Runnable;
use raft_core::GroupId;
use raft_server_node::NodeTask;

use super::job_queue::JobQueue;
use super::system::{Builder, Condvar, Instant, Mutex, MutexGuard, cpu_time, lock};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::pool";

/// After this time in one call a thread counts as held.
const HELD_AFTER: Duration = Duration::from_millis(50);
/// A thread that is no longer needed ends after this time without work.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// A task, with the group that it works for.
type Job = Runnable<Option<GroupId>>;

/// Runs tasks in the order of a [`JobQueue`]. Threads begin with the first work.
#[derive(Debug)]
pub(crate) struct Pool {
    name: String,
    /// How many threads are to be free of long calls, and how many there may be.
    threads: usize,
    threads_max: usize,
    state: Mutex<State>,
    work: Condvar,
}

#[derive(Debug, Default)]
struct State {
    jobs: JobQueue<Job>,
    /// Since `reviewed_at`.
    slow_calls: SlowCalls,
    reviewed_at: Option<Instant>,
    /// When a review last found held threads, or more slow calls than half of the usual threads can make.
    needed_at: Option<Instant>,
    /// Each thread by its number, with its call.
    threads: BTreeMap<u64, Option<Call>>,
    next_number: u64,
    /// The threads that wait for work, and how many of them are notified.
    waiting: usize,
    notified: usize,
    /// The callers that will wake threads for the jobs that arrive meanwhile.
    deferring: usize,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Call {
    group: Option<GroupId>,
    began: Instant,
}

/// The sums over calls of slow groups.
#[derive(Clone, Copy, Debug, Default)]
struct SlowCalls {
    time: Duration,
    cpu_time: Duration,
}

impl Pool {
    pub(crate) fn new(name: String, threads: usize, threads_max: usize) -> Arc<Self> {
        let (threads, state) = (threads.min(threads_max), Mutex::default());
        Arc::new(Self { name, threads, threads_max, state, work: Condvar::new() })
    }

    pub(crate) fn spawn(self: &Arc<Self>, group: Option<GroupId>, task: NodeTask) {
        let pool = Arc::clone(self);
        let builder = async_task::Builder::new().metadata(group);
        let (job, task) = builder.spawn(|_| task, move |job| pool.push(job));
        task.detach();
        job.schedule();
    }

    /// Replaces the threads that are held. If all are, and work waits, more may be to come: their number doubles.
    /// It also doubles if work waits while the threads spend most of their time blocked in shorter calls. More threads
    /// would not help calls that compute, and would take the cores from the drivers.
    pub(crate) fn replace_held(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        let held = state.held().count();
        let (slow, now) = (mem::take(&mut state.slow_calls), Instant::now());
        let interval = state.reviewed_at.replace(now).map_or(Duration::MAX, |at| now - at);
        let time_of =
            |threads: usize| interval.saturating_mul(threads.try_into().unwrap_or(u32::MAX));
        if held == 0 && slow.time <= time_of(self.threads) / 2 {
            return;
        }
        state.needed_at = Some(now);
        let free = state.threads.len() - held;
        let are_blocked =
            slow.time > time_of(free) / 2 && slow.cpu_time < time_of(self.threads) / 4;
        let doubled =
            if free == 0 || are_blocked { state.threads.len().min(state.jobs.len()) } else { 0 };
        for _ in 0..self.threads.saturating_sub(free).max(doubled) {
            self.add_thread(&mut state);
        }
    }

    /// The groups whose calls hold a thread, and for how long.
    pub(crate) fn held(&self) -> Vec<(GroupId, Duration)> {
        let state = lock(&self.state);
        state.held().filter_map(|call| Some((call.group?, call.began.elapsed()))).collect()
    }

    pub(crate) fn thread_count(&self) -> usize {
        lock(&self.state).threads.len()
    }

    /// Threads end when they have no work. A task that wakes later gets a new one, so that it can end too.
    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.work.notify_all();
    }

    /// No thread is woken until [`wake_deferred`](Self::wake_deferred): it would find one job of many.
    pub(super) fn defer_wakes(&self) {
        lock(&self.state).deferring += 1;
    }

    pub(super) fn wake_deferred(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        state.deferring -= 1;
        self.wake_threads(state);
    }

    fn push(self: &Arc<Self>, job: Job) {
        let mut state = lock(&self.state);
        state.jobs.push(*job.metadata(), job);
        if state.deferring == 0 {
            self.wake_threads(state);
        }
    }

    fn wake_threads(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let unserved = state.jobs.len().saturating_sub(state.notified);
        let woken = unserved.min(state.waiting - state.notified);
        state.notified += woken;
        for _ in 0..(unserved - woken).min(self.threads.saturating_sub(state.threads.len())) {
            self.add_thread(&mut state);
        }
        drop(state);
        (0..woken).for_each(|_| self.work.notify_one());
    }

    fn add_thread(self: &Arc<Self>, state: &mut State) {
        if state.threads.len() >= self.threads_max {
            return;
        }
        let (pool, number) = (Arc::clone(self), state.next_number);
        match Builder::new().name(self.name.clone()).spawn(move || pool.run(number)) {
            Ok(_) => {
                state.next_number += 1;
                state.threads.insert(number, None);
            }
            // The next work tries again.
            Err(error) => {
                tracing::error!(target: TARGET, pool = self.name, %error, "a thread could not be started")
            }
        }
    }

    fn run(&self, number: u64) {
        let mut used = None;
        while let Some((job, is_slow)) = self.next_job(number, used) {
            let before = is_slow.then(cpu_time).flatten();
            // The task is dropped then, which its owner notices.
            let _ = panic::catch_unwind(AssertUnwindSafe(|| job.run()));
            used = before.and_then(|before| cpu_time()?.checked_sub(before));
        }
    }

    /// `None` if the thread ends. `used` is the CPU time of the thread's last call, if that was of a slow group.
    fn next_job(&self, number: u64, used: Option<Duration>) -> Option<(Job, bool)> {
        let mut state = lock(&self.state);
        let mut has_waited_long = false;
        loop {
            let (job, now) = (state.jobs.pop(), Instant::now());
            let call = job.as_ref().map(|(job, _)| Call { group: *job.metadata(), began: now });
            if let Some(Some(Call { group: Some(group), began })) =
                state.threads.insert(number, call)
            {
                state.jobs.on_call(group, now - began);
                if let Some(used) = used {
                    state.slow_calls.time += now - began;
                    state.slow_calls.cpu_time += used;
                }
            }
            if job.is_some() {
                return job;
            }
            let is_spare = || state.threads.len() - state.held().count() > self.threads;
            // Under a load of quick calls all threads take turns, and none waits long.
            let is_calm = state.needed_at.is_some_and(|at| now - at >= IDLE_TIME_MAX);
            let has_grown = state.threads.len() > self.threads;
            if state.is_closed || has_grown && (has_waited_long || is_calm) && is_spare() {
                state.threads.remove(&number);
                return None;
            }
            (state, has_waited_long) = self.wait(state);
        }
    }

    fn wait<'a>(&self, mut state: MutexGuard<'a, State>) -> (MutexGuard<'a, State>, bool) {
        state.waiting += 1;
        let (mut state, wait) =
            self.work.wait_timeout(state, IDLE_TIME_MAX).unwrap_or_else(PoisonError::into_inner);
        state.waiting -= 1;
        state.notified = state.notified.saturating_sub(1);
        (state, wait.timed_out())
    }
}

impl State {
    fn held(&self) -> impl Iterator<Item = &Call> {
        self.threads.values().flatten().filter(|call| call.began.elapsed() >= HELD_AFTER)
    }
}
