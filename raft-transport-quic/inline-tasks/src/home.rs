//! The runtime that a task belongs to.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::system::{AtomicU64, AtomicUsize, Builder, Instant};

/// A worker that has polled so many inline tasks since it last slept is busy.
const BUSY_POLLS: u32 = 32;
/// An inline poll that takes this long has kept its thread from other work.
const SLOW_POLL: Duration = Duration::from_millis(2);
/// After such a poll, the tasks of its runtime stay at home for so many times as long.
const PAUSE_FACTOR: u32 = 50;

thread_local! {
    static HOME: OnceCell<Arc<Home>> = const { OnceCell::new() };
    static POLLS_SINCE_SLEEP: Cell<u32> = const { Cell::new(0) };
}

/// Lets other threads poll the [`inline`](crate::inline) tasks of this runtime, and lets its workers poll those of
/// others. It replaces the callbacks `on_thread_start`, `on_thread_park` and `on_thread_unpark`.
pub fn allow_inline_polls(builder: &mut Builder) -> &mut Builder {
    let home = Arc::new(Home {
        sleeping: AtomicUsize::new(0),
        created: Instant::now(),
        paused_until_micros: AtomicU64::new(0),
    });
    let (starting, parking) = (Arc::clone(&home), Arc::clone(&home));
    builder
        .on_thread_start(move || HOME.with(|own| drop(own.set(Arc::clone(&starting)))))
        .on_thread_park(move || {
            parking.sleeping.fetch_add(1, Ordering::Relaxed);
        })
        .on_thread_unpark(move || {
            home.sleeping.fetch_sub(1, Ordering::Relaxed);
            POLLS_SINCE_SLEEP.set(0);
        })
}

/// What other threads know of a runtime. All of it is a hint: a task may be polled by any thread at any time.
#[derive(Debug)]
pub(crate) struct Home {
    /// Its workers that sleep.
    sleeping: AtomicUsize,
    created: Instant,
    /// Counted from `created`; zero while there is no pause.
    paused_until_micros: AtomicU64,
}

impl Home {
    /// The runtime that this thread belongs to, if it allows inline polls.
    pub(crate) fn of_this_thread() -> Option<Arc<Self>> {
        HOME.with(|own| own.get().cloned())
    }

    /// Whether this thread should poll a task of this runtime itself.
    pub(crate) fn needs_help(self: &Arc<Self>) -> bool {
        self.sleeping.load(Ordering::Relaxed) > 0
            && !HOME.with(|own| own.get().is_some_and(|own| Arc::ptr_eq(own, self)))
            && !self.is_paused()
    }

    /// Another thread has polled one of its tasks from `began` to `ended`.
    pub(crate) fn on_polled_inline(&self, began: Instant, ended: Instant) {
        let taken = ended - began;
        if taken >= SLOW_POLL {
            let until = self.micros_at(ended + taken * PAUSE_FACTOR);
            self.paused_until_micros.fetch_max(until, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        let until = self.paused_until_micros.load(Ordering::Relaxed);
        if until == 0 {
            return false;
        }
        let is_paused = self.micros_at(Instant::now()) < until;
        if !is_paused {
            let relaxed = Ordering::Relaxed;
            let _ = self.paused_until_micros.compare_exchange(until, 0, relaxed, relaxed);
        }
        is_paused
    }

    fn micros_at(&self, instant: Instant) -> u64 {
        u64::try_from((instant - self.created).as_micros()).unwrap_or(u64::MAX)
    }
}

/// Counts a poll of this worker, and returns whether the worker has time for the tasks of others.
pub(crate) fn count_poll() -> bool {
    let polls = POLLS_SINCE_SLEEP.get().saturating_add(1);
    POLLS_SINCE_SLEEP.set(polls);
    polls < BUSY_POLLS
}
