//! A future that any thread may poll, one at a time.

use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::{mem, thread};

use crate::home::Home;
use crate::system::{Condvar, Handle, Mutex, MutexGuard, has_budget_remaining};
use crate::turn::{self, Woken};

pub(crate) type BoxFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A future, and the task of its runtime that owns it. It is also the waker of that future.
pub(crate) struct Task {
    home: Arc<Home>,
    runtime: Handle,
    state: Mutex<State>,
    /// Notified when a poll ends for which [`Task::cancel`] waits.
    poll_ended: Condvar,
}

struct State {
    phase: Phase,
    /// Wakes the task of the runtime. `None` once that is dropped.
    owner: Option<Waker>,
}

enum Phase {
    Pending(BoxFuture),
    /// A thread polls the future. If another one has tried meanwhile, the future is woken again afterwards.
    Polled {
        is_woken: bool,
    },
    /// It has returned or panicked, and the owner does not know yet.
    Ended(thread::Result<()>),
    Gone,
}

impl Task {
    /// A task of the current runtime, which is `home`.
    pub(crate) fn new(future: BoxFuture, home: Arc<Home>) -> Arc<Self> {
        let state = Mutex::new(State { phase: Phase::Pending(future), owner: None });
        Arc::new(Self { home, runtime: Handle::current(), state, poll_ended: Condvar::new() })
    }

    /// A poll by the owner. A panic of the future continues here, on whichever thread it began.
    pub(crate) fn poll_at_home(self: &Arc<Self>, owner: &Waker) -> Poll<()> {
        let mut state = self.state();
        match &mut state.owner {
            Some(known) => known.clone_from(owner),
            None => state.owner = Some(owner.clone()),
        }
        let mut state = self.poll_future(state);
        match mem::replace(&mut state.phase, Phase::Gone) {
            Phase::Ended(Ok(())) => Poll::Ready(()),
            Phase::Ended(Err(panic)) => {
                drop(state);
                panic::resume_unwind(panic)
            }
            phase @ (Phase::Pending(_) | Phase::Polled { .. } | Phase::Gone) => {
                state.phase = phase;
                Poll::Pending
            }
        }
    }

    /// Drops the future on this thread, after the poll in progress. Whoever aborts a task or drops a runtime relies on
    /// that.
    pub(crate) fn cancel(&self) {
        let mut state = self.state();
        let owner = state.owner.take();
        while matches!(state.phase, Phase::Polled { .. }) {
            state = self.poll_ended.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        let phase = mem::replace(&mut state.phase, Phase::Gone);
        drop(state);
        drop((phase, owner));
    }

    /// Polls the future without the lock, unless another thread does.
    fn poll_future<'a>(
        self: &'a Arc<Self>,
        mut state: MutexGuard<'a, State>,
    ) -> MutexGuard<'a, State> {
        if state.owner.is_none() {
            return state;
        }
        let mut future = match mem::replace(&mut state.phase, Phase::Polled { is_woken: false }) {
            Phase::Pending(future) => future,
            Phase::Polled { .. } => {
                state.phase = Phase::Polled { is_woken: true };
                return state;
            }
            phase @ (Phase::Ended(_) | Phase::Gone) => {
                state.phase = phase;
                return state;
            }
        };
        drop(state);
        let waker = Waker::from(Arc::clone(self));
        let polled = panic::catch_unwind(AssertUnwindSafe(|| {
            match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Pending => Phase::Pending(future),
                Poll::Ready(()) => Phase::Ended(Ok(())),
            }
        }));
        let mut state = self.state();
        let next = polled.unwrap_or_else(|panic| Phase::Ended(Err(panic)));
        let before = mem::replace(&mut state.phase, next);
        if state.owner.is_none() {
            self.poll_ended.notify_all();
        } else if matches!(before, Phase::Polled { is_woken: true }) {
            drop(state);
            waker.wake();
            return self.state();
        }
        state
    }

    /// Nothing under the lock can panic.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Woken for Task {
    fn home(&self) -> &Arc<Home> {
        &self.home
    }

    fn poll_inline(self: Arc<Self>) {
        let poll = || {
            let has_ended = matches!(self.poll_future(self.state()).phase, Phase::Ended(_));
            // Tokio would wake a task without budget only after the other tasks of this thread.
            has_ended || !has_budget_remaining()
        };
        let goes_home = if Handle::try_current().is_ok() {
            let _entered = self.runtime.enter();
            poll()
        } else {
            // This gives it the budget of a task, without which it might never return.
            self.runtime.block_on(async { poll() })
        };
        if goes_home {
            turn::end_turn();
            self.wake_at_home();
        }
    }

    fn wake_at_home(&self) {
        let owner = self.state().owner.clone();
        if let Some(owner) = owner {
            owner.wake();
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !turn::collect(self) {
            self.wake_at_home();
        }
    }
}
