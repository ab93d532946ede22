//! One read barrier at a time, for all linearizable reads that have arrived since the one before began.
//!
//! Reads arrive one by one. With a barrier for each, the leader sends a round of heartbeats for
//! every few of them.

use std::sync::atomic::{AtomicU64, Ordering};

use raft_server_store::etcd_types::Error;
use tokio::sync::{Notify, watch};

use super::turns::let_others_run;

/// More reads are not served by the thread that has confirmed them, which may be the one that runs Raft.
const INLINE_READS_MAX: usize = 4;

/// The barriers of a node, numbered from 1.
#[derive(Debug)]
pub(super) struct Barriers {
    requested: Notify,
    /// The highest number that a read waits for.
    needed: AtomicU64,
    begun: AtomicU64,
    /// The last one that has ended, and how.
    ended: watch::Sender<(u64, Result<(), Error>)>,
}

/// Fails all reads from its end on.
struct Serving<'a>(&'a Barriers);

impl Barriers {
    pub(super) fn new() -> Self {
        let ended = watch::Sender::new((0, Ok(())));
        Self {
            requested: Notify::new(),
            needed: AtomicU64::new(0),
            begun: AtomicU64::new(0),
            ended,
        }
    }

    /// Waits for the end of a barrier that begins after this call. One in progress may miss an acknowledged write.
    pub(super) async fn next(&self) -> Result<(), Error> {
        let before = self.begun.load(Ordering::SeqCst);
        if self.needed.fetch_max(before + 1, Ordering::SeqCst) <= before {
            self.requested.notify_one();
        }
        let mut ended = self.ended.subscribe();
        ended.wait_for(|(number, _)| *number > before).await.map_err(|_| Error::STOPPED)?.1.clone()
    }

    /// Passes a barrier whenever one is requested. It needs a task of its own: a read may be cancelled, or not be
    /// polled while its client is slow.
    pub(super) async fn serve<F: Future<Output = Result<(), Error>>>(&self, pass: impl Fn() -> F) {
        let _serving = Serving(self);
        loop {
            while self.needed.load(Ordering::SeqCst) <= self.begun.load(Ordering::SeqCst) {
                self.requested.notified().await;
            }
            let_others_run().await;
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            let passed = pass().await;
            if self.ended.receiver_count() > INLINE_READS_MAX {
                raft_inline_tasks::end_turn();
            }
            self.ended.send_modify(|ended| *ended = (number, passed));
        }
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.ended.send_modify(|ended| *ended = (u64::MAX, Err(Error::STOPPED)));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn reads_share_the_next_barrier_and_never_the_one_in_progress() {
        let (barriers, passes) = (Barriers::new(), Notify::new());
        let mut serving = Box::pin(barriers.serve(|| passes.notified().map(Ok)));
        let mut serve = || (0..8).for_each(|_| assert_eq!(serving.as_mut().now_or_never(), None));
        let mut first = pin!(barriers.next());
        assert_eq!(first.as_mut().now_or_never(), None);
        serve();
        let mut later = [Box::pin(barriers.next()), Box::pin(barriers.next())];
        let mut poll_later = || later.each_mut().map(|read| read.as_mut().now_or_never());
        assert_eq!(poll_later(), [None, None]);

        passes.notify_one();
        serve();
        assert_eq!(first.now_or_never(), Some(Ok(())));
        assert_eq!(poll_later(), [None, None]);
        passes.notify_one();
        serve();
        assert_eq!(poll_later(), [Some(Ok(())), Some(Ok(()))]);
        assert_eq!(barriers.begun.load(Ordering::SeqCst), 2, "no read needs a third");

        drop(serving);
        assert_eq!(barriers.next().now_or_never(), Some(Err(Error::STOPPED)));
    }
}
