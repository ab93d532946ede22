//! The memory of requests, from their arrival until their response. The connections of an identity share it, at both ports.
//!
//! A large request *reserves* its whole length, in the order of arrival. While it waits for that, the port reads no more
//! of it. A reservation waits for nothing else, so requests never hold parts of each other's space.
//!
//! A reservation for a slow client would hold up the others. So a second budget has the bytes that have arrived without
//! one. It also lets short requests pass the large ones.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::amounts::{Budget, Fit, Share};
use super::large_commands::LARGE_BYTES;
use super::patience::note_queued;
use super::usage::Usage;

/// So many bytes of a request count for no budget: the number of streams bounds them.
pub const SMALL_BYTES: usize = 16 << 10;
/// How long a request keeps its reservation while it arrives and others wait.
const RESERVED_TIME: Duration = Duration::from_millis(500);
/// A request that cannot give its reservation up fails if less than [`SMALL_BYTES`] arrive in this time.
const STALL_TIME_MAX: Duration = Duration::from_secs(5);

/// The space for the requests of one identity, as one of its connections uses it.
#[derive(Debug)]
pub struct RequestBudget {
    pub(super) reserved: Arc<Budget>,
    pub(super) unreserved: Arc<Budget>,
    pub(super) usage: Arc<Usage>,
    /// Held by the one request of the connection that is in the queue of `reserved`, so connections take turns.
    pub turn: Mutex<()>,
}

/// Up to how many eighths each use may fill the budget without reservations.
#[derive(Clone, Copy, Debug)]
pub enum Unreserved {
    /// The beginning of a large request, or requests of a stream that wait for their turn.
    Early = 4,
    /// What has arrived of a request that gives its reservation up.
    Slow = 6,
    /// A short request.
    Short = 7,
    /// A message of a stream. It cannot wait in a queue: it is not read while its client is slow.
    OfStream = 8,
}

/// The space of one request. It is returned when this is dropped.
#[derive(Debug)]
pub struct RequestSpace {
    budget: Arc<RequestBudget>,
    held: Held,
}

#[derive(Debug)]
enum Held {
    Nothing,
    Unreserved(Share),
    Reserved {
        share: Share,
        /// When it is given up if others wait.
        due: Instant,
        /// When the request has last been seen to advance, and its bytes then.
        advanced: (Instant, usize),
    },
}

impl RequestBudget {
    /// A budget of its own.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        let [reserved, unreserved] = [bytes_max; 2].map(Budget::new);
        Arc::new(Self { reserved, unreserved, usage: Arc::default(), turn: Mutex::default() })
    }

    /// Whether so many further bytes need no reservation.
    pub fn has_room(&self, bytes: usize, usage: Unreserved) -> bool {
        self.unreserved.used().saturating_add(bytes) <= self.unreserved.max() / 8 * usage as usize
    }

    /// Counts bytes that have no reservation.
    pub fn count(&self, bytes: usize) -> Share {
        self.unreserved.overdraw(bytes)
    }

    fn is_ample(&self) -> bool {
        !self.reserved.is_contended() && self.reserved.used() <= self.reserved.max() / 2
    }
}

impl RequestSpace {
    /// Space that holds nothing of the budget yet.
    pub const fn new(budget: Arc<RequestBudget>) -> Self {
        Self { budget, held: Held::Nothing }
    }

    /// The budget that this space counts against.
    pub const fn budget(&self) -> &Arc<RequestBudget> {
        &self.budget
    }

    /// Finds space for what has arrived of a request with at most `whole` bytes. If it returns false, read no more
    /// until [`Self::reservation`] has ended.
    pub fn try_cover(&mut self, arrived: usize, whole: usize) -> bool {
        let is_short = whole <= LARGE_BYTES;
        let may_be_unreserved = is_short || arrived < whole;
        match &self.held {
            Held::Reserved { .. } => return true,
            Held::Unreserved(share) if may_be_unreserved && arrived <= share.amount() => {
                return true;
            }
            Held::Unreserved(_) | Held::Nothing => {}
        }
        let usage = if is_short { Unreserved::Short } else { Unreserved::Early };
        if may_be_unreserved
            && (is_short || !self.budget.is_ample())
            && self.budget.has_room(whole, usage)
        {
            let bytes = arrived.next_multiple_of(SMALL_BYTES).min(whole);
            self.held = Held::Unreserved(self.budget.count(bytes));
            return true;
        }
        let share = self.budget.reserved.try_take(whole, Fit::Whole);
        share.map(|share| self.set_reserved(share)).is_some()
    }

    /// Waits for space, in the order of the calls. It must be polled whatever a client does, and its result be passed to
    /// [`Self::set_reserved`].
    pub fn reservation(&self, whole: usize) -> impl Future<Output = Share> + Send + use<> {
        self.budget.usage.request_waits.fetch_add(1, Ordering::Relaxed);
        let budget = Arc::clone(&self.budget);
        async move {
            note_queued();
            let _turn = budget.turn.lock().await;
            Arc::clone(&budget.reserved).wait(whole, Fit::Whole).await
        }
    }

    /// Holds a reservation, and starts the time in which the request must arrive.
    pub fn set_reserved(&mut self, share: Share) {
        let now = Instant::now();
        self.held = Held::Reserved { share, due: now + RESERVED_TIME, advanced: (now, 0) };
    }

    /// Whether the rest has a reservation, and further requests would get one too.
    pub fn is_ample(&self) -> bool {
        matches!(self.held, Held::Reserved { .. }) && self.budget.is_ample()
    }

    /// Runs while the port waits for further bytes, and gives the reservation up if they are late. It returns if the
    /// request has to fail. It may be dropped at any time.
    pub async fn until_in_the_way(&mut self, arrived: usize) {
        while let Held::Reserved { due, advanced, .. } = &mut self.held {
            sleep_until(*due).await;
            let (now, is_contended) = (Instant::now(), self.budget.reserved.is_contended());
            *due = now + RESERVED_TIME;
            if !is_contended || arrived >= advanced.1 + SMALL_BYTES {
                *advanced = (now, arrived);
            }
            let bytes = (arrived + 1).next_multiple_of(SMALL_BYTES);
            if is_contended && self.budget.has_room(bytes, Unreserved::Slow) {
                self.held = Held::Unreserved(self.budget.count(bytes));
            } else if now >= advanced.0 + STALL_TIME_MAX {
                return;
            }
        }
        pending().await
    }

    /// Hands over the space of a request that is complete with so many bytes.
    pub fn take(&mut self, bytes: usize) -> Option<Share> {
        let (mut share, bytes) = match std::mem::replace(&mut self.held, Held::Nothing) {
            Held::Nothing => return None,
            Held::Unreserved(share) => (share, bytes),
            Held::Reserved { share, .. } => {
                let bytes = bytes.min(share.amount());
                (share, bytes)
            }
        };
        share.resize(bytes);
        Some(share)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    const MIB: usize = 1 << 20;
    const MAX: usize = 16 * MIB;

    /// Receives a request as a port does, with a pause before each piece. Its client stops after `sent` bytes.
    async fn receive(
        budget: &Arc<RequestBudget>,
        (sent, whole): (usize, usize),
        pause: Duration,
    ) -> Option<Share> {
        let (mut space, mut arrived) = (RequestSpace::new(Arc::clone(budget)), 0);
        while arrived < whole {
            tokio::select! {
                biased;
                () = sleep(pause), if arrived < sent => arrived = sent.min(arrived + SMALL_BYTES),
                () = space.until_in_the_way(arrived) => return None,
            }
            if !space.try_cover(arrived, whole) {
                let share = space.reservation(whole).await;
                space.set_reserved(share);
            }
            assert!(budget.reserved.used() <= MAX && budget.unreserved.used() <= MAX);
        }
        space.take(whole)
    }

    #[tokio::test(start_paused = true)]
    async fn random_bursts_of_fast_and_slow_clients_are_served_within_the_budgets() {
        for seed in 0..10 {
            println!("seed {seed}");
            let (budget, mut rng) = (&RequestBudget::new(MAX), fastrand::Rng::with_seed(seed));
            let request = |_| {
                let whole =
                    if rng.bool() { rng.usize(1..=LARGE_BYTES) } else { rng.usize(1..2 * MIB) };
                let [pause, service] =
                    [rng.u64(..3).pow(7), rng.u64(..300)].map(Duration::from_millis);
                async move {
                    let _share =
                        receive(budget, (whole, whole), pause).await.expect("it is served");
                    sleep(service).await;
                }
            };
            let all = join_all((0..200).map(request));
            timeout(Duration::from_secs(600), all).await.expect("no deadlock");
            assert_eq!((budget.reserved.used(), budget.unreserved.used()), (0, 0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn connection_does_not_wait_for_the_whole_burst_of_another() {
        let budget = &RequestBudget::new(MAX);
        let [reserved, unreserved] = [&budget.reserved, &budget.unreserved].map(Arc::clone);
        let (usage, turn) = Default::default();
        let other = Arc::new(RequestBudget { reserved, unreserved, usage, turn });
        let burst = join_all((0..200).map(|_| async {
            let _share = receive(budget, (MIB, MIB), Duration::ZERO).await;
            sleep(STALL_TIME_MAX).await;
        }));
        let single = async {
            sleep(STALL_TIME_MAX / 2).await;
            timeout(STALL_TIME_MAX, receive(&other, (MIB, MIB), Duration::ZERO)).await
        };
        tokio::join!(burst, single).1.expect("it is among the next ones");
    }

    /// Those that have sent more than both budgets have to fail.
    #[tokio::test(start_paused = true)]
    async fn clients_that_stop_sending_hold_up_others_only_for_a_moment() {
        for (sent, time_max) in [(64 << 10, 2 * RESERVED_TIME), (MIB - 1, 4 * STALL_TIME_MAX)] {
            let budget = &RequestBudget::new(MAX);
            let stopped = join_all((0..60).map(|_| receive(budget, (sent, MIB), Duration::ZERO)));
            let others = async {
                sleep(RESERVED_TIME / 2).await;
                let other = |whole| receive(budget, (whole, whole), Duration::ZERO);
                timeout(RESERVED_TIME / 8, other(LARGE_BYTES)).await.expect("it passes").unwrap();
                timeout(time_max, other(2 * MIB)).await.expect("it gets its turn").unwrap();
            };
            tokio::select! {
                _ = stopped => panic!("all have failed"),
                () = others => {}
            }
        }
    }
}
