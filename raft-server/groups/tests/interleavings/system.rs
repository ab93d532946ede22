//! Replaces `src/threads/system.rs`: the locks and threads of loom, and clocks that the test advances.

use std::cell::Cell;
use std::ops::Sub;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

pub(crate) use loom::sync::{Condvar, Mutex, MutexGuard};
pub(crate) use loom::thread::Builder;

// All threads of a model share these.
thread_local! {
    static TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn check(preemptions_max: usize, test: impl Fn() + Send + Sync + 'static) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound.get_or_insert(preemptions_max);
    model.check(test);
}

pub(crate) fn advance(time: Duration, cpu_time: Duration) {
    TIME.set(TIME.get() + time);
    CPU_TIME.set(CPU_TIME.get() + cpu_time);
}

pub(crate) fn cpu_time() -> Option<Duration> {
    Some(CPU_TIME.get())
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Instant(Duration);

impl Instant {
    pub(crate) fn now() -> Self {
        Self(TIME.get())
    }

    pub(crate) fn elapsed(self) -> Duration {
        Self::now() - self
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

/// Polls a future until it ends, and only after its waker was used.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let (mut future, signal) = (pin!(future), Arc::new(Signal::default()));
    let waker = Waker::from(Arc::clone(&signal));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        let mut is_woken = lock(&signal.is_woken);
        while !std::mem::take(&mut *is_woken) {
            is_woken = signal.woken.wait(is_woken).unwrap();
        }
    }
}

#[derive(Default)]
struct Signal {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *lock(&self.is_woken) = true;
        self.woken.notify_one();
    }
}
