//! The threads of a host, or the tasks that stand for them in a simulation.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use raft_server_node::hosted::{HostedDriver, LogTask, SharedFlush, WorkerPool, panic_message};
use raft_server_node::{NodeTask, NodeThread, SimulatedHost};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::flusher::{Flush, Flusher};
use super::pool::Pool;
use super::worker_inbox::{Assignment, Work};
use super::workers::Workers;
use crate::limits::HostLimits;
use crate::slots::Slot;
use crate::unpoisoned::lock;

/// The threads that read entries: usually, and with held ones.
const READ_THREADS: (usize, usize) = (2, 16);
/// Those that usually write snapshots. State machines can hold them, so they have the bound of their threads.
const SNAPSHOT_THREADS: usize = 2;
/// The cycles of a pass. They take about a millisecond.
const PASS_CYCLES_MAX: usize = 128;

/// A worker ends a moment after its node has stopped.
const END_CHECKS: u32 = 100;
const END_CHECK_PAUSE: Duration = Duration::from_millis(5);

/// The simulated machine as a group sees it, or the host itself.
pub(crate) type Simulation = Box<dyn Fn(Option<GroupId>) -> Arc<dyn SimulatedHost> + Send + Sync>;

/// Runs tasks, and calls that may block.
pub(crate) struct Machine {
    runtime: Handle,
    /// With the machine of the host itself.
    simulation: Option<(Simulation, Arc<dyn SimulatedHost>)>,
    pools: [(NodeThread, Arc<Pool>); 4],
    drivers: Workers,
    /// Replaced when the host has stopped: it may keep the embedder's storage open.
    flusher: Mutex<Option<Arc<Flusher>>>,
    /// How many workers each group has, if any.
    workers: Mutex<BTreeMap<GroupId, usize>>,
}

/// The pools as one group uses them.
struct GroupWorkers {
    machine: Arc<Machine>,
    group: GroupId,
}

impl Machine {
    pub(crate) fn new(node: NodeId, limits: &HostLimits, simulation: Option<Simulation>) -> Self {
        let pool = |thread, name, (threads, threads_max)| {
            (thread, Pool::new(format!("raft-{node}-{name}"), threads, threads_max))
        };
        let log = pool(NodeThread::Log, "log", (1, 1));
        let read = pool(NodeThread::Read, "read", READ_THREADS);
        let apply =
            pool(NodeThread::Apply, "apply", (limits.apply_threads, limits.apply_threads_max));
        let snapshot =
            pool(NodeThread::Snapshot, "snapshot", (SNAPSHOT_THREADS, limits.apply_threads_max));
        Self {
            runtime: Handle::current(),
            simulation: simulation.map(|of| {
                let own = of(None);
                (of, own)
            }),
            drivers: Workers::new(Handle::current().metrics().num_workers()),
            workers: Mutex::default(),
            flusher: Mutex::default(),
            pools: [log, read, apply, snapshot],
        }
    }

    /// Starts the workers. `submit` takes the changes of each pass for the log.
    pub(crate) fn start_workers(
        &self,
        submit: impl Fn(&mut Vec<(GroupId, LogTask)>) + Clone + Send + Sync + 'static,
    ) {
        // A simulated machine may crash after any cycle.
        let cycles_max = if self.simulation.is_some() { 1 } else { PASS_CYCLES_MAX };
        let pools =
            [NodeThread::Read, NodeThread::Apply].map(|thread| Arc::clone(self.pool(thread)));
        self.drivers.tasks(cycles_max, pools, submit).for_each(|task| self.spawn(task));
    }

    pub(crate) fn share_flush(self: &Arc<Self>, flush: Flush) {
        let machine = Arc::downgrade(self);
        let spawn = move |job| {
            if let Some(machine) = machine.upgrade() {
                machine.spawn_work(NodeThread::Apply, None, job);
            }
        };
        *lock(&self.flusher) = Some(Flusher::new(flush, spawn));
    }

    pub(crate) fn simulation_of(&self, group: GroupId) -> Option<Arc<dyn SimulatedHost>> {
        self.simulation.as_ref().map(|(of, _)| of(Some(group)))
    }

    pub(crate) fn workers_of(self: &Arc<Self>, group: GroupId) -> Arc<dyn WorkerPool> {
        Arc::new(GroupWorkers { machine: Arc::clone(self), group })
    }

    /// Gives the driver of a group to a worker. `after` is dropped when the group has stopped.
    pub(crate) fn adopt(&self, driver: HostedDriver, slot: Arc<Slot>, after: Box<dyn Send>) {
        self.drivers.assign(Assignment {
            work: Work::Driver(driver),
            slot: Some(slot),
            _after: after,
        });
    }

    /// Waits a moment for the workers of the last node of a group. Returns false if one is left behind in a call.
    pub(crate) async fn workers_have_ended(&self, group: GroupId) -> bool {
        for _ in 0..END_CHECKS {
            if !lock(&self.workers).contains_key(&group) {
                return true;
            }
            tokio::time::sleep(END_CHECK_PAUSE).await;
        }
        false
    }

    /// Runs a task that never blocks.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.simulation {
            Some((_, host)) => host.spawn(Box::pin(task)),
            None => drop(self.runtime.spawn(task)),
        }
    }

    /// Runs a task among the drivers to its end, also if its result is dropped. `None` if the runtime drops it.
    pub(crate) fn complete<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        task: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let (outcome, receiver) = oneshot::channel();
        let task = Box::pin(task);
        self.drivers
            .assign(Assignment::of_task(Box::pin(async move { drop(outcome.send(task.await)) })));
        async { receiver.await.ok() }
    }

    /// Runs a task whose polls may block.
    pub(crate) fn spawn_work(&self, thread: NodeThread, group: Option<GroupId>, work: NodeTask) {
        match &self.simulation {
            Some((_, host)) => host.spawn(work),
            None => self.pool(thread).spawn(group, work),
        }
    }

    /// Makes a call that may block. The error is the message of its panic.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        thread: NodeThread,
        group: Option<GroupId>,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let (outcome, receiver) = oneshot::channel();
        self.spawn_work(thread, group, Box::pin(async { drop(outcome.send(catch_panic(call))) }));
        receiver.await.unwrap_or_else(|_| Err("the call was dropped".to_owned()))
    }

    /// Takes the time of a simulated write to the log.
    pub(crate) async fn simulate_write(&self) {
        let Some((_, host)) = &self.simulation else { return };
        let time = host.work_time(NodeThread::Log);
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        poll_fn(|context| host.poll_work(NodeThread::Log, context)).await;
    }

    pub(crate) fn replace_held_threads(&self) {
        self.pools.iter().for_each(|(_, pool)| pool.replace_held());
    }

    /// The groups whose calls hold one of these threads, and for how long.
    pub(crate) fn held(&self, thread: NodeThread) -> Vec<(GroupId, Duration)> {
        self.pool(thread).held()
    }

    pub(crate) fn thread_count(&self) -> usize {
        self.pools.iter().map(|(_, pool)| pool.thread_count()).sum()
    }

    /// The passes of all workers, and the turns in them.
    pub(crate) fn pass_counts(&self) -> (u64, u64) {
        self.drivers.counts()
    }

    pub(crate) fn ready_drivers(&self) -> usize {
        self.drivers.ready_count()
    }

    pub(crate) fn has_workers(&self) -> bool {
        !lock(&self.workers).is_empty()
    }

    pub(crate) fn close(&self) {
        self.drivers.close();
        // A group that starts late must not take its flushes for complete.
        if let Some(flusher) = &mut *lock(&self.flusher) {
            *flusher = Flusher::stopped();
        }
        self.pools.iter().for_each(|(_, pool)| pool.close());
    }

    fn pool(&self, thread: NodeThread) -> &Arc<Pool> {
        let found = self.pools.iter().find(|(of, _)| *of == thread);
        &found.expect("each kind of thread has a pool").1
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.close();
    }
}

impl WorkerPool for GroupWorkers {
    fn spawn(&self, thread: NodeThread, work: NodeTask) {
        let group = self.group;
        *lock(&self.machine.workers).entry(group).or_default() += 1;
        let counted = Counted(Arc::clone(&self.machine), group);
        let work = Box::pin(async move {
            work.await;
            drop(counted);
        });
        self.machine.spawn_work(thread, Some(group), work);
    }

    fn shared_flush(&self) -> Option<Arc<dyn SharedFlush>> {
        Some(lock(&self.machine.flusher).clone()?)
    }

    fn drive(&self, driver: NodeTask) {
        self.machine.drivers.assign(Assignment::of_task(driver));
    }
}

/// A worker that has not ended.
struct Counted(Arc<Machine>, GroupId);

impl Drop for Counted {
    fn drop(&mut self) {
        let mut workers = lock(&self.0.workers);
        if let Entry::Occupied(mut count) = workers.entry(self.1) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// The result of a call, or the message of its panic.
pub(crate) fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(call)).map_err(|panic| panic_message(panic.as_ref()))
}
