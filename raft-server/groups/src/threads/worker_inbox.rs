//! All that other threads tell a worker.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::{fmt, mem};

use raft_server_node::hosted::{HostedDriver, WorkerInbox};
use raft_server_node::{NodeTask, StopReason};

use super::system::{Mutex, MutexGuard, lock};
use crate::slots::Slot;

/// What a worker owns for a group. The fields are dropped in this order.
pub(super) struct Assignment {
    pub(super) work: Work,
    pub(super) slot: Option<Arc<Slot>>,
    pub(super) _after: Box<dyn Send>,
}

pub(super) enum Work {
    Driver(HostedDriver),
    /// Starts, stops or destroys a group.
    Task(NodeTask),
}

#[derive(Default)]
pub(super) struct Inbox(Mutex<State>);

#[derive(Default)]
struct State {
    /// The keys of the assignments that have work.
    woken: Vec<usize>,
    assigned: Vec<Assignment>,
    /// How many the worker had queued when it last looked here.
    queued: usize,
    /// The passes so far, and the turns in them.
    counts: (u64, u64),
    /// Set while the worker waits.
    worker: Option<Waker>,
    is_closed: bool,
}

/// Wakes the task with this key.
pub(super) struct TaskWaker(pub(super) Arc<Inbox>, pub(super) usize);

impl Assignment {
    /// Replaces a driver by the task that shuts it down.
    pub(super) fn stopping(mut self, reason: StopReason) -> Self {
        if let Work::Driver(driver) = self.work {
            self.work = Work::Task(driver.stop(reason));
        }
        self
    }

    pub(super) fn of_task(task: NodeTask) -> Self {
        Self { work: Work::Task(task), slot: None, _after: Box::new(()) }
    }
}

impl Inbox {
    /// A closed inbox drops it, as a runtime that has ended drops a task.
    pub(super) fn assign(&self, assignment: Assignment) {
        let mut state = lock(&self.0);
        if !state.is_closed {
            state.assigned.push(assignment);
        }
        wake_worker(state);
    }

    /// Adds the woken keys, and returns the new assignments; `None` once it is closed. If the worker has nothing to do
    /// then, the next arrival wakes it.
    pub(super) fn take(
        &self,
        context: &Context<'_>,
        woken: &mut Vec<usize>,
        queued: usize,
    ) -> Option<Vec<Assignment>> {
        let mut state = lock(&self.0);
        woken.append(&mut state.woken);
        state.queued = queued + woken.len() + state.assigned.len();
        state.worker = (state.queued == 0).then(|| context.waker().clone());
        (!state.is_closed).then(|| mem::take(&mut state.assigned))
    }

    pub(super) fn count_pass(&self, turns: usize) {
        let mut state = lock(&self.0);
        state.counts = (state.counts.0 + 1, state.counts.1 + turns as u64);
    }

    pub(super) fn counts(&self) -> (u64, u64) {
        lock(&self.0).counts
    }

    pub(super) fn ready_count(&self) -> usize {
        let state = lock(&self.0);
        state.queued + state.woken.len() + state.assigned.len()
    }

    /// Ends the worker.
    pub(super) fn close(&self) {
        let mut state = lock(&self.0);
        state.is_closed = true;
        // To drop one may wake another.
        let _assigned = mem::take(&mut state.assigned);
        wake_worker(state);
    }
}

impl WorkerInbox for Inbox {
    fn wake(&self, key: usize) {
        let mut state = lock(&self.0);
        state.woken.push(key);
        wake_worker(state);
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.0.wake(self.1);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

fn wake_worker(mut state: MutexGuard<'_, State>) {
    let worker = state.worker.take();
    drop(state);
    worker.into_iter().for_each(Waker::wake);
}
