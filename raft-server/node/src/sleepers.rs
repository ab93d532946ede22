//! Lets periodic tasks run when the driver does.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// A sleep may end in the last such part of its time.
const EARLY_PART: u32 = 4;

/// The tasks that wait for a cycle of the driver, each with the earliest time. A thread that wakes costs far more than
/// what these tasks do, and the driver wakes with each heartbeat in any case.
#[derive(Default, Debug)]
pub(crate) struct Sleepers(Mutex<Vec<(Instant, oneshot::Sender<()>)>>);

impl Sleepers {
    /// Returns with the first cycle in the last quarter of this time, or else at its end.
    pub(crate) async fn sleep(&self, time: Duration) {
        let (wake, woken) = oneshot::channel();
        {
            let mut waiting = self.waiting();
            waiting.retain(|(_, wake)| !wake.is_closed());
            waiting.push((Instant::now() + (time - time / EARLY_PART), wake));
        }
        let _ = timeout(time, woken).await;
    }

    /// The driver runs a cycle.
    pub(crate) fn on_cycle(&self, now: Instant) {
        // A receiver returns when its sender is dropped.
        self.waiting().retain(|(earliest, _)| now < *earliest);
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<(Instant, oneshot::Sender<()>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sleep_ends_with_a_cycle_in_its_last_quarter_and_never_late() {
        for (cycle_ms, end_ms) in [(299, 400), (300, 300), (399, 399), (500, 400)] {
            let (sleepers, began) = (Sleepers::default(), Instant::now());
            let slept = async {
                sleepers.sleep(Duration::from_millis(400)).await;
                began.elapsed()
            };
            let cycle = async {
                sleep(Duration::from_millis(cycle_ms)).await;
                sleepers.on_cycle(Instant::now());
            };
            assert_eq!(tokio::join!(slept, cycle).0, Duration::from_millis(end_ms));
        }
    }
}
