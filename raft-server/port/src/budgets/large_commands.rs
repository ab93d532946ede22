//! Admits large commands to the log a few at a time.
//!
//! The log is replicated and applied in order, so a command waits for all bytes before it. More large commands in
//! progress than keep the network and the disks busy only delay the others. They wait here, where small ones pass.
//! The [budgets of requests](super::request_space) bound the memory of those that wait.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

/// A command of so many bytes is large.
pub const LARGE_BYTES: usize = 64 << 10;
/// The bytes of large commands in progress. A larger one passes alone.
const WINDOW_BYTES: u32 = 24 << 20;
/// After a small command, so many large ones count so many times: the window has 1.5 MiB.
const COMMANDS_AFTER_SMALL: u32 = 64;
const WEIGHT_AFTER_SMALL: usize = 16;

/// The large commands of a node, from both of its ports.
#[derive(Debug)]
pub struct LargeCommands {
    window: Semaphore,
    /// Held by the next large command. Its weight is decided then: small ones may pass while it waits behind others.
    turn: Mutex<()>,
    /// The large commands that still count several times.
    after_small: AtomicU32,
}

/// A command that may be proposed. Keep this until it has its outcome.
#[derive(Debug)]
pub struct Admitted<'a> {
    _place: Option<SemaphorePermit<'a>>,
}

impl LargeCommands {
    /// An empty queue.
    #[expect(clippy::new_without_default, reason = "a node has one")]
    pub const fn new() -> Self {
        Self {
            window: Semaphore::const_new(WINDOW_BYTES as usize),
            turn: Mutex::const_new(()),
            after_small: AtomicU32::new(0),
        }
    }

    /// Records that a command below [`LARGE_BYTES`] passes.
    pub fn note_small(&self) {
        // A store for each command would move the number from one core to another.
        if self.after_small.load(Relaxed) != COMMANDS_AFTER_SMALL {
            self.after_small.store(COMMANDS_AFTER_SMALL, Relaxed);
        }
    }

    /// Waits until a large command may be proposed, in the order of the calls.
    pub async fn admit(&self, bytes: usize) -> Admitted<'_> {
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

    use super::*;

    const MIB: usize = 1 << 20;

    /// The commands of this size that pass without a wait.
    fn admit_all(commands: &LargeCommands, bytes: usize) -> Vec<Admitted<'_>> {
        let next = || tokio::task::unconstrained(commands.admit(bytes)).now_or_never();
        std::iter::from_fn(next).take(1_000).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn window_is_small_for_some_time_after_a_small_command() {
        let commands = LargeCommands::new();
        let large = admit_all(&commands, MIB);
        assert_eq!(large.len(), 24);
        commands.note_small();
        drop(large);
        assert_eq!(admit_all(&commands, MIB / 2).len(), 3);
        assert_eq!(admit_all(&commands, 100 * MIB).len(), 1, "a larger one passes alone");
        for _ in 0..COMMANDS_AFTER_SMALL {
            commands.admit(MIB).await;
        }
        assert_eq!(admit_all(&commands, MIB).len(), 24);
    }
}
