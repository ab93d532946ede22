//! How long a call waits in a queue: while that queue moves, and at most until the deadline of its caller.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{sleep, timeout};

thread_local! {
    /// Whether the call that is being polled has entered a queue.
    static IS_QUEUED: Cell<bool> = const { Cell::new(false) };
}

/// Waits for a turn in a queue. `None` once `progress` has had one value for the time `patience`.
pub async fn while_moving<T, P: PartialEq>(
    patience: Duration,
    progress: impl Fn() -> P,
    turn: impl Future<Output = T>,
) -> Option<T> {
    note_queued();
    let mut turn = pin!(turn);
    loop {
        let before = progress();
        match timeout(patience, &mut turn).await {
            Ok(turn) => return Some(turn),
            Err(_) if progress() == before => return None,
            Err(_) => {}
        }
    }
}

/// Tells [`within_callers_time`] that the present call waits for others.
pub fn note_queued() {
    IS_QUEUED.set(true);
}

/// Serves a call. `None` once it has entered a queue, and the time that its caller allows has passed since. Most calls
/// enter none, and need no timer.
pub fn within_callers_time<F: Future>(
    mut call: Pin<&mut F>,
    time_max: impl Fn() -> Option<Duration>,
) -> impl Future<Output = Option<F::Output>> {
    let mut timer = None;
    poll_fn(move |cx| {
        IS_QUEUED.set(false);
        if let Poll::Ready(output) = call.as_mut().poll(cx) {
            return Poll::Ready(Some(output));
        }
        if IS_QUEUED.get() && timer.is_none() {
            timer = time_max().map(|time| Box::pin(sleep(time)));
        }
        timer.as_mut().map_or(Poll::Pending, |timer| timer.poll_unpin(cx).map(|()| None))
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn wait_ends_only_when_its_queue_stands_still() {
        let began = Instant::now();
        let progress = || began.elapsed().min(60 * SECOND);
        assert_eq!(while_moving(SECOND, progress, sleep(50 * SECOND)).await, Some(()));
        assert_eq!(while_moving(SECOND, progress, pending::<()>()).await, None);
        assert_eq!(began.elapsed(), 61 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_call_in_a_queue_has_a_timer_for_its_caller() {
        let began = Instant::now();
        let queued = pin!(while_moving(9 * SECOND, || 0, pending::<()>()));
        assert_eq!(within_callers_time(queued, || Some(SECOND)).await, None);
        assert_eq!(began.elapsed(), SECOND);
        let usual = pin!(sleep(SECOND));
        assert_eq!(within_callers_time(usual, || panic!("it has a timer")).await, Some(()));
    }
}
