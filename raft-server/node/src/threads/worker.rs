//! A thread of a node.

use std::future::{Future, poll_fn};
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::pin::pin;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use raft_core::durations::Readable;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::work_queue::WorkQueue;
use crate::error::StopReason;
use crate::host::{Host, NodeThread};
use crate::mailbox::Mailbox;
use crate::panic_message::panic_message;
use crate::prefetch::prefetch;

/// The name by which filters of logs select these lines.
const TARGET: &str = "raft_server::node::worker";

/// The longest time that is waited: a later end may be no valid time.
const DISTANT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How long the end of a node waits for all its threads together. The time begins with the first wait.
#[derive(Debug)]
pub(crate) struct EndTime {
    time_max: Duration,
    deadline: OnceLock<Instant>,
}

impl EndTime {
    pub(crate) const fn new(time_max: Duration) -> Self {
        Self { time_max, deadline: OnceLock::new() }
    }

    pub(crate) fn deadline(&self) -> Instant {
        *self.deadline.get_or_init(|| Instant::now() + self.time_max.min(DISTANT))
    }
}

/// A thread and its queue. Dropping it closes the queue and waits until the thread has finished the work
/// that was submitted: the log store should not be in use after the runtime has been dropped. A call
/// that does not return keeps neither the runtime nor the process from ending: when the [`EndTime`] is
/// over, the thread is left behind.
#[derive(Debug)]
pub(crate) struct Worker<T> {
    kind: NodeThread,
    queue: Arc<WorkQueue<T>>,
    end_time: Arc<EndTime>,
    /// `None` once its end was awaited.
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    /// Closed when the thread has dropped its port; in a simulation, when the task has.
    ended: oneshot::Receiver<()>,
    /// The same for a caller without a runtime. `None` in a simulation and in a pool, whose tasks end with it.
    thread_ended: Option<mpsc::Receiver<()>>,
}

impl<T: Send + 'static> Worker<T> {
    /// Starts a thread that runs `work` until its queue is closed. A panic of `work` stops the node.
    /// `prefix` is the beginning of the thread's name.
    pub(crate) fn start<F: Future<Output = ()> + Send>(
        prefix: &str,
        kind: NodeThread,
        host: &Host,
        end_time: Arc<EndTime>,
        mailbox: Arc<Mailbox>,
        work: impl FnOnce(Arc<WorkQueue<T>>) -> F + Send + 'static,
    ) -> io::Result<Self> {
        let queue = Arc::new(WorkQueue::new(kind, host.clone()));
        let source = Arc::clone(&queue);
        // The task would keep the room for what it captures.
        let work = Box::new(work);
        let work = async move {
            // In a box of its own: an async block would have room for it twice.
            let mut work = Box::pin(work(Arc::clone(&source)));
            let ended = poll_fn(|context| {
                panic::catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)))
                    .map_or_else(|panic| Poll::Ready(Err(panic)), |poll| poll.map(Ok))
            });
            if let Err(panic) = ended.await {
                let message = panic_message(panic.as_ref());
                source.close();
                mailbox.fail(StopReason::Panicked { part: kind.port(), message });
            }
        };
        let (ends, ended) = oneshot::channel();
        let thread_ended = if host.is_simulated() || host.pool.is_some() {
            let work = async move {
                work.await;
                drop(ends);
            };
            match &host.pool {
                Some(pool) => pool.spawn(kind, Box::pin(work)),
                None => host.spawn(work),
            }
            None
        } else {
            let (thread_ends, ended) = mpsc::channel();
            let run = move || {
                block_on(work);
                drop((ends, thread_ends));
            };
            thread::Builder::new().name(format!("{prefix}-{}", kind.suffix())).spawn(run)?;
            Some(ended)
        };
        let running = Some(Running { ended, thread_ended });
        Ok(Self { kind, queue, end_time, running })
    }
}

impl<T> Worker<T> {
    /// See [`WorkQueue::push_all`].
    pub(crate) fn push_all(&self, items: &mut Vec<T>) -> bool {
        self.queue.push_all(items)
    }

    pub(crate) fn prefetch(&self) {
        prefetch(&*self.queue);
    }

    /// Accepts no more work: the thread ends once it has finished what was submitted.
    pub(crate) fn close(&self) {
        self.queue.close();
    }

    /// Waits until the thread has finished the work that was submitted, and has ended. Returns false if
    /// it is left behind in a call that does not return.
    pub(crate) async fn finish(&mut self) -> bool {
        self.close();
        let Some(running) = &mut self.running else { return true };
        // The thread sends nothing.
        let ended = timeout_at(self.end_time.deadline(), &mut running.ended).await;
        self.running = None;
        let has_ended = ended.is_ok();
        if !has_ended {
            self.on_left_behind();
        }
        has_ended
    }

    fn on_left_behind(&self) {
        let (port, waited) = (self.kind.port(), self.end_time.time_max);
        tracing::error!(
            target: TARGET, port,
            waited = %Readable(waited),
            "a call of a port does not return: its thread is left behind, and what it has open is \
             closed only when the call returns or the process ends"
        );
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.queue.close();
        let Some(Running { thread_ended: Some(ended), .. }) = self.running.take() else { return };
        let remaining = self.end_time.deadline().saturating_duration_since(Instant::now());
        if ended.recv_timeout(remaining) == Err(RecvTimeoutError::Timeout) {
            self.on_left_behind();
        }
    }
}

/// Runs a future on this thread, which sleeps while the future waits.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        // Returns at once if the waker was used since the future was polled.
        thread::park();
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_end_time_is_a_valid_time() {
        let end_time = EndTime::new(Duration::MAX);
        assert!(end_time.deadline() > Instant::now());
    }
}
