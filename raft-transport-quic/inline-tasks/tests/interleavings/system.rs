//! Replaces `src/system.rs`: the locks and atomics of loom, a stopped clock, and a runtime with one task. Tokio cannot run
//! here, since all threads of loom would share its thread-local values.

use std::cell::{Cell, RefCell};
use std::ops::{Add, Deref, Sub};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

pub use loom::sync::atomic::{AtomicU64, AtomicUsize};
pub use loom::sync::{Condvar, Mutex, MutexGuard};

macro_rules! thread_local {
    ($($visibility:vis static $name:ident: $type:ty = const $value:block;)*) => {$(
        $visibility static $name: $crate::system::LocalKey<$type> = {
            loom::thread_local!(static KEY: $type = $value);
            $crate::system::LocalKey(&KEY)
        };
    )*};
}

thread_local! {
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
    pub static HAS_BUDGET: Cell<bool> = const { Cell::new(true) };
}

/// Adds the methods that loom's key lacks.
pub struct LocalKey<T: 'static>(pub &'static loom::thread::LocalKey<T>);

impl<T> Deref for LocalKey<T> {
    type Target = loom::thread::LocalKey<T>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

impl<T: Copy> LocalKey<Cell<T>> {
    pub fn get(&self) -> T {
        self.0.with(Cell::get)
    }

    pub fn set(&self, value: T) {
        self.0.with(|cell| cell.set(value));
    }
}

impl<T> LocalKey<RefCell<T>> {
    pub fn with_borrow_mut<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        self.0.with(|cell| change(&mut cell.borrow_mut()))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Instant;

impl Instant {
    pub const fn now() -> Self {
        Self
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, _: Duration) -> Self {
        self
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, _: Self) -> Duration {
        Duration::ZERO
    }
}

pub fn has_budget_remaining() -> bool {
    HAS_BUDGET.get()
}

pub struct Handle;

impl Handle {
    pub const fn current() -> Self {
        Self
    }

    pub fn try_current() -> Result<Self, ()> {
        IS_WORKER.get().then_some(Self).ok_or(())
    }

    pub const fn enter(&self) -> Self {
        Self
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let polled = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(result) = polled else { panic!("an inline poll waits") };
        result
    }
}

#[derive(Default)]
pub struct Builder {
    park: Option<Box<dyn Fn()>>,
    unpark: Option<Box<dyn Fn()>>,
}

impl Builder {
    /// The calling thread is the worker.
    pub fn on_thread_start(&mut self, start: impl Fn()) -> &mut Self {
        IS_WORKER.set(true);
        start();
        self
    }

    pub fn on_thread_park(&mut self, park: impl Fn() + 'static) -> &mut Self {
        self.park = Some(Box::new(park));
        self
    }

    pub fn on_thread_unpark(&mut self, unpark: impl Fn() + 'static) -> &mut Self {
        self.unpark = Some(Box::new(unpark));
        self
    }

    /// Polls a task until it ends, each time with a new waker, and only after that waker was used.
    pub fn run(&self, task: impl Future<Output = ()>) {
        let mut task = pin!(task);
        loop {
            let worker = Arc::new(Worker::default());
            if task.as_mut().poll(&mut Context::from_waker(&Arc::clone(&worker).into())).is_ready()
            {
                return;
            }
            self.park.as_ref().unwrap()();
            let mut is_woken = worker.is_woken.lock().unwrap();
            while !*is_woken {
                is_woken = worker.woken.wait(is_woken).unwrap();
            }
            drop(is_woken);
            self.unpark.as_ref().unwrap()();
        }
    }
}

#[derive(Default)]
struct Worker {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Wake for Worker {
    fn wake(self: Arc<Self>) {
        *self.is_woken.lock().unwrap() = true;
        self.woken.notify_one();
    }
}
