//! Admits large commands to the log a few at a time.
//!
//! The log is replicated and applied in order, so a command waits for all bytes before it. More large commands in
//! progress than keep the network and the disks busy only delay the others. They wait here, where small ones pass.
//! Those that would wait too long are refused at once, and are told to retry one after another: a node that receives
//! hundreds of them again and again has no time for others.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::{Budget, Refusal};
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// A command of so many bytes is large.
pub(crate) const LARGE_BYTES: usize = 64 << 10;
/// The bytes of large commands in progress. A larger one passes alone.
const WINDOW_BYTES: u32 = 24 << 20;
/// After a small command, so many large ones count so many times: the window has 1.5 MiB.
const COMMANDS_AFTER_SMALL: u32 = 64;
const WEIGHT_AFTER_SMALL: usize = 16;
/// A command is refused if it waits for so long.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The bytes of the commands that wait. With the window they leave a part of the default budget for the requests of an
/// identity, so that the native port still receives further ones, and refuses them.
const WAITING_BYTES: u32 = 64 << 20;
/// Until the refused commands are retried, one that waits counts so many times. A long queue that is always full
/// only takes the time that its clients have.
const WEIGHT_AFTER_REFUSAL: u32 = 8;
/// The retries of refused commands are spread so that this many bytes arrive in a second, within these pauses.
const RETRIED_BYTES_A_SECOND: f64 = (32 << 20) as f64;
const RETRY_AFTER_MIN: Duration = Duration::from_millis(250);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(5);

/// The large commands of a node, from both of its ports.
#[derive(Debug)]
pub(crate) struct LargeCommands {
    window: Semaphore,
    /// Held by the next large command. Its weight is decided then: small ones may pass while it waits behind others.
    turn: Mutex<()>,
    /// The large commands that still count several times.
    after_small: AtomicU32,
    waiting: Semaphore,
    /// When the command that was refused last is retried.
    last_retry: std::sync::Mutex<Option<Instant>>,
}

/// A command that may be proposed. Keep this until it has its outcome.
#[derive(Debug)]
pub(super) struct Admitted<'a> {
    _place: Option<SemaphorePermit<'a>>,
}

impl LargeCommands {
    pub(super) const fn new() -> Self {
        Self {
            window: Semaphore::const_new(WINDOW_BYTES as usize),
            turn: Mutex::const_new(()),
            after_small: AtomicU32::new(0),
            waiting: Semaphore::const_new(WAITING_BYTES as usize),
            last_retry: std::sync::Mutex::new(None),
        }
    }

    /// Waits until a command of so many bytes may be proposed. Large ones pass in the order of their arrival.
    pub(super) async fn admit(&self, bytes: usize) -> Result<Admitted<'_>, Refusal> {
        if bytes < LARGE_BYTES {
            // A store for each command would move the number from one core to another.
            if self.after_small.load(Relaxed) != COMMANDS_AFTER_SMALL {
                self.after_small.store(COMMANDS_AFTER_SMALL, Relaxed);
            }
            return Ok(Admitted { _place: None });
        }
        // The future is large, and most commands are small.
        Box::pin(self.wait_for(bytes, self.admit_large(bytes))).await
    }

    /// The same for a command that may be in the log already. A refusal would leave its outcome unknown, so it needs no
    /// place among those that wait.
    pub(super) async fn admit_again(&self, bytes: usize) -> Result<Admitted<'_>, Refusal> {
        if bytes < LARGE_BYTES {
            return self.admit(bytes).await;
        }
        Box::pin(self.wait_for(0, self.admit_large(bytes))).await
    }

    /// Lets a large command wait for something, unless too many wait or it takes too long.
    pub(crate) async fn wait_for<T>(
        &self,
        bytes: usize,
        event: impl Future<Output = T>,
    ) -> Result<T, Refusal> {
        let bytes = u32::try_from(bytes).map_or(WAITING_BYTES, |it| it.min(WAITING_BYTES));
        let is_crowded = self.last_retry().is_some_and(|last| last > Instant::now());
        let weight =
            if is_crowded { (bytes * WEIGHT_AFTER_REFUSAL).min(WAITING_BYTES) } else { bytes };
        let _place = self.waiting.try_acquire_many(weight).map_err(|_| self.refusal(bytes))?;
        timeout(WAIT_MAX, event).await.map_err(|_| self.refusal(bytes))
    }

    fn refusal(&self, bytes: u32) -> Refusal {
        let now = Instant::now();
        let mut last_retry = self.last_retry();
        let others = last_retry.map_or(Duration::ZERO, |last| last.saturating_duration_since(now));
        let own = Duration::from_secs_f64(f64::from(bytes) / RETRIED_BYTES_A_SECOND);
        let retry_after = (others + own).clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX);
        *last_retry = Some(now + retry_after);
        Refusal::Busy { budget: Budget::QueuedProposals, retry_after }
    }

    fn last_retry(&self) -> MutexGuard<'_, Option<Instant>> {
        self.last_retry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn admit_large(&self, bytes: usize) -> Admitted<'_> {
        let _turn = self.turn.lock().await;
        let counted = self.after_small.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let weight = bytes.saturating_mul(if counted.is_ok() { WEIGHT_AFTER_SMALL } else { 1 });
        let weight = u32::try_from(weight).map_or(WINDOW_BYTES, |it| it.min(WINDOW_BYTES));
        // Nothing closes the semaphore.
        Admitted { _place: self.window.acquire_many(weight).await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::Instant;

    use super::*;

    const MIB: usize = 1 << 20;

    /// The commands of this size that pass without a wait.
    fn admit_all(commands: &LargeCommands, bytes: usize) -> Vec<Admitted<'_>> {
        let next = || tokio::task::unconstrained(commands.admit(bytes)).now_or_never()?.ok();
        std::iter::from_fn(next).take(1_000).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn window_is_small_for_some_time_after_a_small_command() {
        let commands = LargeCommands::new();
        let large = admit_all(&commands, MIB);
        assert_eq!(large.len(), 24);
        assert_eq!(admit_all(&commands, LARGE_BYTES - 1).len(), 1_000, "small ones never wait");
        drop(large);
        assert_eq!(admit_all(&commands, MIB / 2).len(), 3);
        assert_eq!(admit_all(&commands, 100 * MIB).len(), 1, "a larger one passes alone");
        for _ in 0..COMMANDS_AFTER_SMALL {
            commands.admit(MIB).await.unwrap();
        }
        assert_eq!(admit_all(&commands, MIB).len(), 24);
    }

    #[tokio::test(start_paused = true)]
    async fn command_that_waits_too_long_is_refused_and_takes_no_place() {
        let commands = LargeCommands::new();
        let first = commands.admit(20 * MIB).await.unwrap();
        let began = Instant::now();
        assert!(matches!(commands.admit(5 * MIB).await, Err(Refusal::Busy { .. })));
        assert_eq!(began.elapsed(), WAIT_MAX);
        assert_eq!(admit_all(&commands, MIB).len(), 4);
        let (next, ()) = tokio::join!(commands.admit(5 * MIB), async { drop(first) });
        next.unwrap();
    }

    /// Otherwise their clients time out, and do not know whether their writes are applied.
    #[tokio::test(start_paused = true)]
    async fn commands_beyond_those_that_wait_are_refused_at_once_and_retry_in_turn() {
        let commands = LargeCommands::new();
        let _window = admit_all(&commands, MIB);
        let admit = || Box::pin(tokio::task::unconstrained(commands.admit(MIB)));
        let mut waiting: Vec<_> = (0..64).map(|_| admit()).collect();
        assert!(waiting.iter_mut().all(|command| command.now_or_never().is_none()));
        let pause = || match admit().now_or_never() {
            Some(Err(Refusal::Busy { retry_after, .. })) => retry_after,
            other => panic!("{other:?}"),
        };
        let pauses: Vec<_> = (0..300).map(|_| pause()).collect();
        assert!(commands.admit_again(MIB).now_or_never().is_none(), "a repeated one waits");
        assert_eq!(pauses[0], RETRY_AFTER_MIN);
        assert_eq!(pauses[32], RETRY_AFTER_MIN + Duration::from_secs(1));
        assert_eq!(pauses[299], RETRY_AFTER_MAX);
        tokio::time::advance(RETRY_AFTER_MAX).await;
        assert_eq!(pause(), RETRY_AFTER_MIN);
        waiting.truncate(57);
        assert!(pause() > RETRY_AFTER_MIN, "the queue is shorter after a refusal");
        tokio::time::advance(RETRY_AFTER_MAX).await;
        assert!(admit().now_or_never().is_none(), "clients that leave free their places");
    }
}
