//! Polls what seldom happens only after it has woken, and not whenever other work of its task has.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// Skips polls. One that it skips reads a single word outside of this: with thousands of streams, each further place
/// in memory costs more than the rest of an event.
pub(crate) struct WhenWoken {
    signal: Arc<Signal>,
    /// The waker in the signal.
    task: Waker,
}

struct Signal {
    is_due: AtomicBool,
    task: Mutex<Waker>,
}

impl WhenWoken {
    pub(crate) fn new() -> Self {
        let signal = Signal { is_due: AtomicBool::new(true), task: Waker::noop().clone().into() };
        Self { signal: Arc::new(signal), task: Waker::noop().clone() }
    }

    /// Calls `poll`, unless its last call was pending and its waker has not been woken since.
    pub(crate) fn poll<T>(
        &mut self,
        cx: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        if !self.task.will_wake(cx.waker()) {
            self.task.clone_from(cx.waker());
            self.signal.task.lock().unwrap_or_else(PoisonError::into_inner).clone_from(cx.waker());
        }
        if !self.signal.is_due.load(SeqCst) {
            return Poll::Pending;
        }
        self.signal.is_due.store(false, SeqCst);
        let polled = poll(&mut Context::from_waker(&Arc::clone(&self.signal).into()));
        if polled.is_ready() {
            self.signal.is_due.store(true, SeqCst);
        }
        polled
    }
}

/// The same for a future.
pub(crate) async fn when_woken<F: Future>(future: F) -> F::Output {
    let (mut future, mut when_woken) = (pin!(future), WhenWoken::new());
    poll_fn(|cx| when_woken.poll(cx, |cx| future.as_mut().poll(cx))).await
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, SeqCst);
        let task = self.task.lock().unwrap_or_else(PoisonError::into_inner).clone();
        task.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_follows_only_a_result_or_a_wake_up_which_reaches_the_latest_task() {
        // Their signals show which task was woken.
        let tasks = [(); 2].map(|()| WhenWoken::new().signal);
        tasks.iter().for_each(|task| task.is_due.store(false, SeqCst));
        let mut when_woken = WhenWoken::new();
        let mut poll = |task: usize, outcome: Poll<()>| {
            let mut given = None;
            let _ = when_woken.poll(&Context::from_waker(&Arc::clone(&tasks[task]).into()), |cx| {
                given = Some(cx.waker().clone());
                outcome
            });
            given
        };
        assert!(poll(0, Poll::Ready(())).is_some());
        let waker = poll(0, Poll::Pending).unwrap();
        assert!(poll(1, Poll::Pending).is_none());
        waker.wake();
        assert_eq!(tasks.each_ref().map(|task| task.is_due.load(SeqCst)), [false, true]);
        assert!(poll(1, Poll::Pending).is_some());
    }
}
