//! The queue of the drivers that have work.
//!
//! As tasks of the runtime, thousands of them would stand before the transport and the beacons: hosts that are only busy
//! would lose each other. So a few tasks run them in slices, and what a slice sends and writes leaves together.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_task::{Runnable, Task};
use raft_server_node::NodeTask;
use tokio::sync::Notify;
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;

use super::pool::Pool;
use super::system::{Mutex, lock};
use crate::slots::Slot;

/// Runs drivers in the order in which they wake. Those of groups with requests have a queue of their own, and half of each
/// slice: they do not wait for thousands that elect after the loss of a host.
#[derive(Debug)]
pub(super) struct Drivers {
    /// The most cycles of a slice.
    slice_max: usize,
    /// Their threads are woken at the end of a slice.
    pools: [Arc<Pool>; 3],
    state: Mutex<State>,
    work: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Of the groups without requests, and of those with.
    ready: [VecDeque<Runnable>; 2],
    /// All drivers, by their numbers. To drop one cancels it.
    tasks: BTreeMap<u64, Task<()>>,
    next_number: u64,
    runners: usize,
    turns: usize,
    is_closed: bool,
    /// Whether the last runner has dropped all drivers.
    has_ended: bool,
}

/// The last one drops the drivers that are left, as their runtime would.
struct Runner(Arc<Drivers>);

impl Drivers {
    pub(super) fn new(slice_max: usize, pools: [Arc<Pool>; 3]) -> Arc<Self> {
        Arc::new(Self { slice_max, pools, state: Mutex::default(), work: Notify::new() })
    }

    /// A task that runs drivers, until the queue is closed and all have ended.
    pub(super) fn runner(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        lock(&self.state).runners += 1;
        Runner(Arc::clone(self)).run()
    }

    /// `after` is dropped after the driver. Without a slot it is a task that starts or destroys a group.
    pub(super) fn spawn(
        self: &Arc<Self>,
        slot: Option<Arc<Slot>>,
        driver: NodeTask,
        after: impl Send + 'static,
    ) {
        let mut state = lock(&self.state);
        if state.runners == 0 {
            drop(state);
            return drop(driver);
        }
        state.next_number += 1;
        let (number, drivers) = (state.next_number, Arc::clone(self));
        let listed = Listed(Arc::clone(self), number);
        let driver = async move {
            let _after = (listed, after);
            driver.await;
        };
        let (first, task) = async_task::spawn(driver, move |next| {
            drivers.push(next, slot.as_ref().is_some_and(|it| it.is_wanted.load(Ordering::Relaxed)))
        });
        state.tasks.insert(number, task);
        drop(state);
        first.schedule();
    }

    pub(super) fn ready_count(&self) -> usize {
        lock(&self.state).ready_count()
    }

    pub(super) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.work.notify_one();
    }

    fn push(&self, driver: Runnable, is_wanted: bool) {
        let mut state = lock(&self.state);
        if state.has_ended {
            drop(state);
            return drop(driver);
        }
        state.ready[usize::from(is_wanted)].push_back(driver);
        let is_first = state.ready_count() == 1;
        drop(state);
        if is_first {
            self.work.notify_one();
        }
    }

    /// Waits until a driver is ready. False if none will be.
    async fn has_work(&self) -> bool {
        loop {
            {
                let state = lock(&self.state);
                if state.ready_count() > 0 || state.is_closed && state.tasks.is_empty() {
                    return state.ready_count() > 0;
                }
            }
            self.work.notified().await;
        }
    }

    fn run_slice(&self, slice: &mut Vec<Runnable>) {
        let mut state = lock(&self.state);
        let count = state.ready_count().div_ceil(state.runners).min(self.slice_max);
        state.turns = state.turns.wrapping_add(1);
        let first = state.turns % 2;
        let [others, wanted] = &mut state.ready;
        // The turns decide about an odd place.
        let of_others =
            others.len().min(((count + first) / 2).max(count.saturating_sub(wanted.len())));
        slice.extend(wanted.drain(..count - of_others).chain(others.drain(..of_others)));
        let has_more = state.ready_count() > 0;
        drop(state);
        if has_more {
            self.work.notify_one();
        }
        self.pools.iter().for_each(|pool| pool.defer_wakes());
        for driver in slice.drain(..) {
            // The driver is dropped then, which stops its group.
            let _ = panic::catch_unwind(AssertUnwindSafe(|| driver.run()));
        }
        self.pools.iter().for_each(|pool| pool.wake_deferred());
    }
}

impl State {
    fn ready_count(&self) -> usize {
        self.ready.iter().map(VecDeque::len).sum()
    }
}

impl Runner {
    async fn run(self) {
        let mut slice = Vec::new();
        while self.0.has_work().await {
            // Callers and the transport add to this slice, and pass on what the last one has left.
            yield_now().await;
            unconstrained(async { self.0.run_slice(&mut slice) }).await;
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.runners -= 1;
        if state.runners > 0 {
            drop(state);
            return self.0.work.notify_one();
        }
        let tasks = mem::take(&mut state.tasks);
        drop(state);
        // This only queues them. One at a time is dropped then: each may wake the next one.
        drop(tasks);
        loop {
            let mut state = lock(&self.0.state);
            let next = state.ready.iter_mut().find_map(VecDeque::pop_front);
            state.has_ended = next.is_none();
            drop(state);
            let Some(driver) = next else { return };
            drop(driver);
        }
    }
}

/// Removes a driver from the list when it ends.
struct Listed(Arc<Drivers>, u64);

impl Drop for Listed {
    fn drop(&mut self) {
        let task = lock(&self.0.state).tasks.remove(&self.1);
        task.into_iter().for_each(Task::detach);
    }
}
