//! Runs a connection and its calls in one task.
//!
//! With a task for each call, the connection runs after every response, and writes to its socket for each. Here all
//! calls that are ready run first. They share the lock of the connection anyway.

use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use raft_inline_tasks::{end_turn, is_polled_inline};
use tokio::task::coop::unconstrained;

/// After so many polls of calls, other connections have their turn. Flow control bounds the work of each poll.
const ROUND_POLLS_MAX: usize = 512;

/// The same on another thread than those of the port, which may be the one that runs Raft.
const INLINE_POLLS_MAX: usize = 8;

type Accepted = Vec<(Kind, BoxFuture<'static, ()>)>;

/// Takes the calls that a connection has accepted. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Executor {
    accepted: Arc<Mutex<Accepted>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Connection,
    Call,
    /// It does not count for the round.
    First,
}

/// Ends with its kind, also after a panic, which is reported by its hook.
struct Work<'a> {
    kind: Kind,
    future: BoxFuture<'a, ()>,
    /// Of the calls in the present round.
    polls: &'a AtomicUsize,
}

impl Executor {
    /// Runs until the connection ends or `send` fails, and drops the calls then. `send` follows each round of work.
    pub(super) async fn run(
        &self,
        connection: impl Future<Output = ()> + Send,
        mut send: impl FnMut(&mut Context<'_>) -> Poll<io::Result<()>>,
    ) {
        let (polls, mut running) = (&AtomicUsize::new(0), FuturesUnordered::new());
        running.push(Work { kind: Kind::Connection, future: connection.boxed(), polls });
        poll_fn(|cx| {
            let round = self.round(&mut running, polls, cx);
            let has_failed = matches!(send(cx), Poll::Ready(Err(_)));
            if round.is_break() || has_failed { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        // Those that never ran have a clone of this.
        self.accepted().clear();
    }

    /// Runs a call. It comes in a box, so that its future is never moved.
    pub(super) fn execute(&self, call: BoxFuture<'static, ()>) {
        self.accepted().push((Kind::Call, call));
    }

    /// Runs short work of a call in each round in which it is ready, also when the calls have had their polls.
    pub(super) fn execute_first(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.accepted().push((Kind::First, work.boxed()));
    }

    /// Runs what is ready. The socket is read only within the budget of the task.
    fn round<'a>(
        &self,
        running: &mut FuturesUnordered<Work<'a>>,
        polls: &'a AtomicUsize,
        cx: &mut Context<'_>,
    ) -> ControlFlow<()> {
        polls.store(0, Ordering::Relaxed);
        loop {
            while let Poll::Ready(Some(ended)) = running.poll_next_unpin(cx) {
                if ended == Kind::Connection {
                    return ControlFlow::Break(());
                }
            }
            let mut accepted = self.accepted();
            if accepted.is_empty() {
                return ControlFlow::Continue(());
            }
            running.extend(accepted.drain(..).map(|(kind, future)| Work { kind, future, polls }));
        }
    }

    fn accepted(&self) -> MutexGuard<'_, Accepted> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Future for Work<'_> {
    type Output = Kind;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Kind> {
        let Self { kind, future, polls } = self.get_mut();
        let polls_max = if is_polled_inline() { INLINE_POLLS_MAX } else { ROUND_POLLS_MAX };
        if *kind == Kind::Call && polls.fetch_add(1, Ordering::Relaxed) >= polls_max {
            end_turn();
            // Two that wake themselves end the round.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut future = AssertUnwindSafe(future).catch_unwind().map(|_| *kind);
        if *kind == Kind::Connection {
            return future.poll_unpin(cx);
        }
        // Once the budget of the task was used up, all further calls would be polled in vain.
        unconstrained(future).poll_unpin(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::sync::{Notify, oneshot};

    use super::*;

    #[test]
    fn ready_calls_run_in_bounded_rounds_and_end_with_their_connection() {
        let (executor, responded) = (Executor::default(), Arc::new(Mutex::new(0)));
        let (answered, closed) = (Arc::new(Notify::new()), Notify::new());
        let (kept, mut dropped) = oneshot::channel::<()>();
        let connection = async {
            for (answered, responded) in vec![(Arc::clone(&answered), Arc::clone(&responded)); 600]
            {
                executor.execute(Box::pin(async move {
                    answered.notified().await;
                    *responded.lock().unwrap() += 1;
                }));
            }
            closed.notified().await;
            let executor_of_call = executor.clone();
            executor.execute(Box::pin(async move { drop((kept, executor_of_call)) }));
        };
        let sent = Mutex::new(Vec::new());
        let mut run = pin!(executor.run(connection, |_| {
            sent.lock().unwrap().push(*responded.lock().unwrap());
            Poll::Ready(Ok(()))
        }));
        let mut two_rounds = || (0..2).for_each(|_| assert_eq!(run.as_mut().now_or_never(), None));
        two_rounds();
        answered.notify_waiters();
        two_rounds();
        closed.notify_one();
        assert_eq!(run.now_or_never(), Some(()));
        assert_eq!(*sent.lock().unwrap(), [0, 0, ROUND_POLLS_MAX, 600, 600]);
        assert_eq!(dropped.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
