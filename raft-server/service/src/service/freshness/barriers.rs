//! One read barrier at a time, for all linearizable reads that have arrived since the one before began.
//!
//! Reads arrive one by one. With a barrier for each, the leader sends a round of heartbeats for
//! every few of them.

use std::pin::pin;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_server_store::etcd_types::Error;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::service::turns::let_others_run;

/// More reads are not served by the thread that has confirmed them, which may be the one that runs Raft.
const INLINE_READS_MAX: usize = 4;
/// A barrier counts as slow after this time at the latest. It is below the time limit of every read.
const QUICK_TIME_MAX: Duration = Duration::from_secs(1);

/// The barriers of a runtime, numbered from 1.
#[derive(Debug)]
pub(super) struct Barriers {
    requested: Notify,
    /// The highest number that a read waits for.
    needed: AtomicU64,
    begun: AtomicU64,
    /// The reads since the last one began.
    arrived: AtomicUsize,
    /// The last one that has ended, and how.
    ended: Mutex<(u64, Result<(), Error>)>,
    /// For those with even and odd numbers: the end of one does not wake the reads that wait for the next.
    waiting: [Notify; 2],
    /// Whether the one in progress is slow. Only then do reads have timers.
    is_slow: AtomicBool,
}

/// Fails all reads from its end on.
struct Serving<'a>(&'a Barriers);

impl Barriers {
    pub(super) fn new() -> Self {
        let (requested, needed, begun, arrived, waiting, is_slow) = Default::default();
        Self { requested, needed, begun, arrived, ended: Mutex::new((0, Ok(()))), waiting, is_slow }
    }

    /// Waits for the end of a barrier that begins after this call. One in progress may miss an acknowledged write.
    pub(super) async fn next(&self, time_max: impl FnOnce() -> Duration) -> Result<(), Error> {
        let (number, began) = (self.begun.load(SeqCst) + 1, Instant::now());
        self.arrived.fetch_add(1, SeqCst);
        if self.needed.fetch_max(number, SeqCst) < number {
            self.requested.notify_one();
        }
        if let Some(outcome) = self.until_ended(number, || self.is_slow.load(SeqCst)).await {
            return outcome;
        }
        let ended = Box::pin(timeout_at(began + time_max(), self.until_ended(number, || false)));
        ended.await.ok().flatten().unwrap_or(Err(Error::TIMED_OUT))
    }

    /// Passes a barrier whenever one is requested. It needs a task of its own: a read may be cancelled, or not be
    /// polled while its client is slow.
    pub(super) async fn serve<F: Future<Output = Result<(), Error>>>(&self, pass: impl Fn() -> F) {
        // The timer is not set again for each barrier, so a quick one may count as slow.
        let (_serving, mut timer) = (Serving(self), pin!(sleep(QUICK_TIME_MAX)));
        loop {
            while self.needed.load(SeqCst) <= self.begun.load(SeqCst) {
                self.requested.notified().await;
            }
            let_others_run().await;
            if timer.is_elapsed() {
                timer.as_mut().reset(Instant::now() + QUICK_TIME_MAX);
            }
            let number = self.begun.fetch_add(1, SeqCst) + 1;
            let (reads, mut passing) = (self.arrived.swap(0, SeqCst), pin!(pass()));
            let passed = tokio::select! {
                biased;
                passed = &mut passing => passed,
                () = &mut timer => {
                    self.is_slow.store(true, SeqCst);
                    self.waiting.iter().for_each(Notify::notify_waiters);
                    passing.await
                }
            };
            self.is_slow.store(false, SeqCst);
            if reads > INLINE_READS_MAX {
                raft_inline_tasks::end_turn();
            }
            *self.ended() = (number, passed);
            self.waiting_for(number).notify_waiters();
        }
    }

    /// Fails all reads from now on.
    pub(super) fn stop(&self) {
        *self.ended() = (u64::MAX, Err(Error::STOPPED));
        self.waiting.iter().for_each(Notify::notify_waiters);
    }

    /// The outcome of this barrier or of a later one; `None` once the caller gives up.
    async fn until_ended(
        &self,
        number: u64,
        gives_up: impl Fn() -> bool,
    ) -> Option<Result<(), Error>> {
        let outcome = || Some(self.ended()).filter(|it| it.0 >= number).map(|it| it.1.clone());
        loop {
            // It gets every notification from its creation on.
            let notified = self.waiting_for(number).notified();
            match outcome() {
                None if !gives_up() => notified.await,
                outcome => return outcome,
            }
        }
    }

    fn waiting_for(&self, number: u64) -> &Notify {
        &self.waiting[usize::from(number % 2 == 1)]
    }

    fn ended(&self) -> MutexGuard<'_, (u64, Result<(), Error>)> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    const TIME_MAX: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn reads_share_the_next_barrier_and_never_the_one_in_progress() {
        let (barriers, passes) = (Barriers::new(), Notify::new());
        let mut serving = Box::pin(barriers.serve(|| passes.notified().map(Ok)));
        let mut serve = || (0..8).for_each(|_| assert_eq!(serving.as_mut().now_or_never(), None));
        let mut first = pin!(barriers.next(|| TIME_MAX));
        assert_eq!(first.as_mut().now_or_never(), None);
        serve();
        let mut later = [(); 2].map(|()| Box::pin(barriers.next(|| TIME_MAX)));
        let mut poll_later = || later.each_mut().map(|read| read.as_mut().now_or_never());
        assert_eq!(poll_later(), [None, None]);

        passes.notify_one();
        serve();
        assert_eq!(first.now_or_never(), Some(Ok(())));
        assert_eq!(poll_later(), [None, None]);
        passes.notify_one();
        serve();
        assert_eq!(poll_later(), [Some(Ok(())), Some(Ok(()))]);
        assert_eq!(barriers.begun.load(SeqCst), 2, "no read needs a third");

        drop(serving);
        assert_eq!(barriers.next(|| TIME_MAX).now_or_never(), Some(Err(Error::STOPPED)));
    }

    #[tokio::test(start_paused = true)]
    async fn each_read_times_out_at_its_own_deadline_while_a_barrier_does_not_end() {
        let barriers = Barriers::new();
        let read = async |after_millis| {
            sleep(Duration::from_millis(after_millis)).await;
            let began = Instant::now();
            assert_eq!(barriers.next(|| TIME_MAX).await, Err(Error::TIMED_OUT));
            assert_eq!(began.elapsed(), TIME_MAX);
        };
        // In a set each one is polled only when it is woken.
        let reads: FuturesUnordered<_> = [3_000, 3_500, 7_000].into_iter().map(read).collect();
        tokio::select! {
            biased;
            () = sleep(10 * TIME_MAX) => panic!("a read has no timer"),
            () = barriers.serve(std::future::pending) => panic!("it has ended"),
            _ = reads.count() => {}
        }
    }
}
