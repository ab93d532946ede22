//! The queue of a thread.

use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::{fmt, mem};

use super::executor::Executor;
use crate::error::StopReason;
use crate::host::{Host, NodeThread, yield_turn};
use crate::mailbox::Mailbox;
use crate::panic_message::panic_message;

/// A thread that waits keeps room for so many items.
pub(super) const KEPT_ITEMS: usize = 256;

/// A queue whose consumer takes the whole content as one batch. It has no bound of its own: the
/// limits of the core and of [`QueueLimits`](crate::mailbox::QueueLimits) bound its content.
pub(crate) struct WorkQueue<T> {
    thread: NodeThread,
    host: Host,
    state: Mutex<State<T>>,
}

impl<T> fmt::Debug for WorkQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkQueue").field("thread", &self.thread).finish_non_exhaustive()
    }
}

struct State<T> {
    items: Vec<T>,
    /// The consumer while it waits. To wake it costs a system call.
    consumer: Option<Waker>,
    closed: bool,
    /// Set only while the consumer waits.
    lent: Option<Execution<T>>,
}

/// An executor, and the mailbox that gets its failure.
struct Execution<T> {
    executor: Box<dyn Executor<T>>,
    mailbox: Arc<Mailbox>,
}

impl<T> WorkQueue<T> {
    pub(crate) fn new(thread: NodeThread, host: Host) -> Self {
        let state = State { items: Vec::new(), consumer: None, closed: false, lent: None };
        Self { thread, host, state: Mutex::new(state) }
    }

    /// Executes what is queued, until the queue is closed or the work fails: then the queue is closed, and
    /// the node stops.
    ///
    /// While this waits, it lends an executor that never blocks to [`WorkQueue::push_all`]. In a simulation the host
    /// decides when work is done, so nothing is lent.
    pub(crate) async fn run(&self, executor: Box<dyn Executor<T>>, mailbox: Arc<Mailbox>) {
        let lends = executor.never_blocks() && !self.host.is_simulated();
        let (mut own, mut batch) = (Some(Execution { executor, mailbox }), Vec::new());
        while self.take_lending(&mut batch, lends.then_some(&mut own)).await {
            let execution = own.as_mut().expect("the executor is returned with the items");
            if let Err(reason) = self.execute(execution, &mut batch) {
                return self.fail(execution, reason);
            }
            if let Some(flushing) = execution.executor.awaited() {
                let flushed = flushing.await.map_err(StopReason::from);
                if let Err(reason) = flushed.and_then(|()| self.execute(execution, &mut batch)) {
                    return self.fail(execution, reason);
                }
            }
        }
    }

    fn fail(&self, execution: &Execution<T>, reason: StopReason) {
        self.close();
        execution.mailbox.fail(reason);
    }

    fn execute(&self, execution: &mut Execution<T>, batch: &mut Vec<T>) -> Result<(), StopReason> {
        let executed = panic::catch_unwind(AssertUnwindSafe(|| execution.executor.execute(batch)));
        executed.unwrap_or_else(|panic| {
            let message = panic_message(panic.as_ref());
            Err(StopReason::Panicked { part: self.thread.port(), message })
        })
    }

    /// Moves all items into the queue, or executes them if they are brief and the executor is lent. After
    /// [`WorkQueue::close`] they are dropped.
    /// Returns whether it has executed them successfully.
    pub(crate) fn push_all(&self, items: &mut Vec<T>) -> bool {
        if items.is_empty() {
            return false;
        }
        let mut state = self.state();
        if state.closed {
            items.clear();
            return false;
        }
        if !state.items.is_empty() {
            state.items.append(items);
        } else if let Some(lent) = state.lent.as_mut().filter(|it| it.executor.is_brief(items)) {
            // Nobody waits for the lock: the consumer sleeps, and this is the only producer.
            let Err(reason) = self.execute(lent, items) else { return true };
            lent.mailbox.fail(reason);
            state.closed = true;
        } else {
            mem::swap(&mut state.items, items);
        }
        wake(state);
        false
    }

    /// Waits for items and exchanges them for the empty `batch`. False once the queue is closed
    /// and empty.
    pub(crate) async fn take(&self, batch: &mut Vec<T>) -> bool {
        self.take_lending(batch, None).await
    }

    async fn take_lending(
        &self,
        batch: &mut Vec<T>,
        mut own: Option<&mut Option<Execution<T>>>,
    ) -> bool {
        if self.host.pool.is_some() {
            self.end_turn(batch).await;
        }
        let has_items = poll_fn(|context| self.poll_take(context, batch, own.as_deref_mut())).await;
        if has_items
            && let Some(time) = self.host.work_time(self.thread)
            && !time.is_zero()
        {
            Box::pin(tokio::time::sleep(time)).await;
        }
        if has_items && let Some(simulation) = self.host.simulation() {
            poll_fn(|context| simulation.poll_work(self.thread, context)).await;
        }
        has_items
    }

    /// In a pool the other groups come before the next batch, and an idle group keeps no room for one.
    async fn end_turn(&self, batch: &mut Vec<T>) {
        *batch = Vec::new();
        if !self.state().items.is_empty() {
            yield_turn().await;
        }
    }

    fn poll_take(
        &self,
        context: &Context<'_>,
        batch: &mut Vec<T>,
        own: Option<&mut Option<Execution<T>>>,
    ) -> Poll<bool> {
        let mut state = self.state();
        if let Some(own) = own {
            let execution = own.take().or_else(|| state.lent.take());
            let waits = state.items.is_empty() && !state.closed;
            *(if waits { &mut state.lent } else { own }) = execution;
        }
        if !state.items.is_empty() {
            mem::swap(&mut state.items, batch);
            return Poll::Ready(true);
        }
        if state.closed {
            return Poll::Ready(false);
        }
        state.items.shrink_to(KEPT_ITEMS);
        batch.shrink_to(KEPT_ITEMS);
        state.consumer = Some(context.waker().clone());
        Poll::Pending
    }

    /// Accepts no more items; the consumer still takes those that are queued.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.closed = true;
        wake(state);
    }

    /// Whether the queue accepts no more items.
    pub(crate) fn is_closed(&self) -> bool {
        self.state().closed
    }

    /// Code that runs under the lock cannot panic between two changes that belong together, so the
    /// content behind a poisoned lock is whole.
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wakes the consumer, if it waits, after the lock is released.
fn wake<T>(mut state: MutexGuard<'_, State<T>>) {
    let consumer = state.consumer.take();
    drop(state);
    if let Some(consumer) = consumer {
        consumer.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::threads::worker::block_on;

    #[test]
    fn a_closed_queue_delivers_its_items_and_accepts_no_more() {
        let queue = WorkQueue::new(NodeThread::Log, Host::default());
        queue.push_all(&mut vec![1, 2]);
        queue.push_all(&mut vec![3]);
        queue.close();
        queue.push_all(&mut vec![4]);
        let mut batch = Vec::new();
        assert!(block_on(queue.take(&mut batch)));
        assert_eq!(batch, [1, 2, 3]);
        batch.clear();
        assert!(!block_on(queue.take(&mut batch)));
        assert!(batch.is_empty());
    }

    #[test]
    fn a_waiting_consumer_wakes_for_items_and_for_the_close() {
        let queue = Arc::new(WorkQueue::new(NodeThread::Log, Host::default()));
        let consumer = thread::spawn({
            let queue = Arc::clone(&queue);
            move || {
                let (mut taken, mut batch) = (Vec::new(), Vec::new());
                while block_on(queue.take(&mut batch)) {
                    taken.append(&mut batch);
                }
                taken
            }
        });
        for item in 0..1000 {
            queue.push_all(&mut vec![item]);
        }
        queue.close();
        assert_eq!(consumer.join().unwrap(), (0..1000).collect::<Vec<_>>());
    }
}
