//! Runs the tasks of whole nodes, in a fixed order and in virtual time.
//!
//! Tokio provides only the timers. Its scheduler cannot tell that all tasks wait without advancing the time,
//! and drops an aborted task some time later.

use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use raft_core::Timestamp;
use raft_server_node::NodeTask;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::time::{Instant, advance, timeout_at};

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
    /// Notified when any task is woken.
    signal: Arc<Notify>,
}

struct Task {
    /// The position of the node whose process it belongs to; `None` for a task of the test.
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

    pub(crate) const fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// The runtime, for calls that read its clock.
    pub(crate) fn runtime(&self) -> Handle {
        self.runtime.handle().clone()
    }

    /// Advances the timers to this time. Those that expire wake their tasks.
    pub(crate) fn advance_to(&self, now: Timestamp) {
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

    /// Polls each task once that is woken, unless its node is paused. Returns whether there was one.
    pub(crate) fn poll_woken(&self, is_paused: impl Fn(usize) -> bool) -> bool {
        let _context = self.runtime.enter();
        // Tasks spawn others while they are polled.
        let mut tasks = mem::take(&mut *self.tasks.list());
        let mut has_polled = false;
        tasks.retain_mut(|task| {
            if task.owner.is_some_and(&is_paused) || !task.woken.take() {
                return true;
            }
            has_polled = true;
            task.woken.poll(task.future.as_mut()).is_pending()
        });
        self.tasks.list().splice(..0, tasks);
        has_polled
    }

    /// Drops the tasks that `is_dropped` selects by their owner.
    pub(crate) fn drop_tasks(&self, is_dropped: impl Fn(Option<usize>) -> bool) {
        let _context = self.runtime.enter();
        let dropped: Vec<Task> =
            self.tasks.list().extract_if(.., |task| is_dropped(task.owner)).collect();
        drop(dropped);
    }

    /// Timers have a resolution of a millisecond.
    fn instant(&self, time: Timestamp) -> Instant {
        self.begun + Duration::from_millis(time.0 / 1_000_000)
    }
}

impl Drop for Executor {
    /// Tasks refer to the list through their hosts.
    fn drop(&mut self) {
        self.drop_tasks(|_| true);
    }
}

impl Tasks {
    pub(crate) fn spawn(&self, owner: Option<usize>, future: NodeTask) {
        let woken = self.woken();
        self.list().push(Task { owner, future, woken });
    }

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
