//! Runs the tasks of whole nodes, in a fixed order and in virtual time.
//!
//! Tokio provides only the timers. Its scheduler cannot tell that all tasks wait without advancing the time,
//! and drops an aborted task some time later.

use std::fmt;
use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use raft_core::Timestamp;
use raft_server_node::{NodeTask, NodeThread};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::time::{Instant, advance, timeout_at};

use crate::simulation::Scheduler;

/// The tasks of a cluster, and their timers.
pub(crate) struct Executor {
    tasks: Tasks,
    /// The time of the runtime at the virtual time zero.
    begun: Instant,
    runtime: Runtime,
}

/// The tasks, in the order in which they were spawned. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Tasks {
    list: Arc<Mutex<Vec<Task>>>,
    /// The position of the node for which this clone spawns and ends tasks; `None` for the test.
    owner: Option<usize>,
    /// The virtual time. Timers know only its milliseconds.
    now: Arc<AtomicU64>,
    /// Notified when any task is woken.
    signal: Arc<Notify>,
}

struct Task {
    owner: Option<usize>,
    future: NodeTask,
    woken: Arc<Woken>,
}

/// Whether a future has to be polled.
pub(crate) struct Woken {
    is_set: AtomicBool,
    signal: Arc<Notify>,
}

impl Executor {
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without threads and sockets can be built");
        let begun = runtime.block_on(async { Instant::now() });
        Self { tasks: Tasks::default(), begun, runtime }
    }

    /// The scheduler of a node's machine, or of the test.
    pub(crate) fn tasks_of(&self, owner: Option<usize>) -> Tasks {
        Tasks { owner, ..self.tasks.clone() }
    }

    /// The runtime, for calls that read its clock.
    pub(crate) fn runtime(&self) -> Handle {
        self.runtime.handle().clone()
    }

    /// Advances the timers to this time. Those that expire wake their tasks.
    pub(crate) fn advance_to(&self, now: Timestamp) {
        self.tasks.now.store(now.0, Ordering::Relaxed);
        let target = self.instant(now);
        self.runtime.block_on(async {
            let missing = target.saturating_duration_since(Instant::now());
            if !missing.is_zero() {
                advance(missing).await;
            }
        });
    }

    /// Advances the timers until a task is woken, at most to `end`. Returns the time at which one is.
    pub(crate) fn wait(&self, end: Timestamp) -> Option<Timestamp> {
        self.runtime.block_on(async {
            let mut notified = std::pin::pin!(self.tasks.signal.notified());
            notified.as_mut().enable();
            timeout_at(self.instant(end), notified).await.ok()?;
            Some(Timestamp(0).after(self.begun.elapsed()))
        })
    }

    /// Polls each task once that is woken. Returns whether there was one.
    pub(crate) fn poll_woken(&self) -> bool {
        let _context = self.runtime.enter();
        // Tasks spawn others while they are polled.
        let mut tasks = mem::take(&mut *self.tasks.list());
        let mut has_polled = false;
        tasks.retain_mut(|task| {
            if !task.woken.take() {
                return true;
            }
            has_polled = true;
            task.woken.poll(task.future.as_mut()).is_pending()
        });
        self.tasks.list().splice(..0, tasks);
        has_polled
    }

    /// Timers have a resolution of a millisecond.
    fn instant(&self, time: Timestamp) -> Instant {
        self.begun + Duration::from_millis(time.0 / 1_000_000)
    }
}

impl Drop for Executor {
    /// Tasks refer to the list through their hosts.
    fn drop(&mut self) {
        let _context = self.runtime.enter();
        let tasks = mem::take(&mut *self.tasks.list());
        drop(tasks);
    }
}

impl Scheduler for Tasks {
    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::Relaxed))
    }

    fn work_time(&self, _thread: NodeThread, _millis_max: u64) -> Duration {
        Duration::ZERO
    }

    fn spawn(&self, future: NodeTask) {
        let woken = self.woken();
        self.list().push(Task { owner: self.owner, future, woken });
    }

    fn end_tasks(&self) {
        let ended: Vec<Task> =
            self.list().extract_if(.., |task| task.owner == self.owner).collect();
        drop(ended);
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tasks").field("owner", &self.owner).finish_non_exhaustive()
    }
}

impl Tasks {
    /// For a future that is not polled yet.
    pub(crate) fn woken(&self) -> Arc<Woken> {
        Arc::new(Woken { is_set: AtomicBool::new(true), signal: Arc::clone(&self.signal) })
    }

    fn list(&self) -> MutexGuard<'_, Vec<Task>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Woken {
    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Whether it was woken since the last call.
    pub(crate) fn take(&self) -> bool {
        self.is_set.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn poll<F: Future + ?Sized>(
        self: &Arc<Self>,
        future: Pin<&mut F>,
    ) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(self))))
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Relaxed);
        self.signal.notify_waiters();
    }
}
