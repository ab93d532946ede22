//! Threads that wake, poll and drop the same task.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError};
use std::task::{Poll, Waker};

use loom::cell::UnsafeCell;
use loom::thread;

use crate::home::allow_inline_polls;
use crate::system::{Builder, HAS_BUDGET, Mutex};
use crate::turn::{end_turn, is_in_turn, is_polled_inline, return_home, then_poll_woken};
use crate::wrapper::inline;

/// `LOOM_MAX_PREEMPTIONS` sets another bound.
const PREEMPTIONS_MAX: usize = 3;

/// Whether a task was polled inline in any order of the running test.
static WAS_INLINE: AtomicBool = AtomicBool::new(false);

/// Runs a test in all orders. Returns whether any of them had an inline poll.
fn explore(test: fn()) -> bool {
    // Loom replaces the panic hook of the process.
    static RUNNING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    WAS_INLINE.store(false, Relaxed);
    let mut model = loom::model::Builder::new();
    model.preemption_bound.get_or_insert(PREEMPTIONS_MAX);
    model.check(test);
    WAS_INLINE.load(Relaxed)
}

/// A counter to wait for. It keeps its waker, so it also wakes a task that is being polled or has ended.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<(usize, Option<Waker>)>>);

impl Events {
    /// Gives each sender a thread with a turn.
    fn from_turns(senders: &[fn(&Self)]) -> Self {
        let events = Self::default();
        for &sender in senders {
            let events = events.clone();
            thread::spawn(move || {
                then_poll_woken(|| sender(&events));
                assert!(!is_in_turn());
                assert!(!is_polled_inline());
            });
        }
        events
    }

    fn send(&self) {
        let mut state = self.0.lock().unwrap();
        state.0 += 1;
        let waker = state.1.clone();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    fn send_after_turn(&self) {
        end_turn();
        self.send();
    }

    fn reach(&self, count: usize) -> impl Future<Output = ()> + use<> {
        let events = self.clone();
        poll_fn(move |context| {
            let mut state = events.0.lock().unwrap();
            state.1 = Some(context.waker().clone());
            if state.0 >= count { Poll::Ready(()) } else { Poll::Pending }
        })
    }
}

/// Runs an inline task with this thread as its home, until it ends or `abort` is ready. Checks that its polls follow
/// each other, that none follows its end, and that its future is dropped by the time its owner is.
fn run_until(abort: impl Future<Output = ()>, future: impl Future<Output = ()> + Send + 'static) {
    let (mut future, mut abort) = (Box::pin(future), pin!(abort));
    // Loom fails if two accesses to the cell are not ordered.
    let (cell, has_ended) = (UnsafeCell::new(()), Arc::new(AtomicBool::new(false)));
    let in_future = Arc::downgrade(&has_ended);
    let mut task = inline(poll_fn(move |context| {
        assert!(!has_ended.load(Relaxed), "polled after its end");
        WAS_INLINE.fetch_or(is_polled_inline(), Relaxed);
        cell.with_mut(|_| ());
        let polled = future.as_mut().poll(context);
        cell.with_mut(|_| has_ended.store(polled.is_ready(), Relaxed));
        polled
    }));
    allow_inline_polls(&mut Builder::default()).run(poll_fn(|context| {
        if abort.as_mut().poll(context).is_ready() {
            return Poll::Ready(());
        }
        Pin::new(&mut task).poll(context)
    }));
    drop(task);
    assert_eq!(in_future.strong_count(), 0, "the future outlives its owner");
}

fn run(future: impl Future<Output = ()> + Send + 'static) {
    run_until(std::future::pending(), future);
}

#[test]
fn no_wake_up_is_lost_between_two_turns() {
    assert!(explore(|| run(Events::from_turns(&[Events::send, Events::send]).reach(2))));
}

#[test]
fn no_wake_up_is_lost_between_a_turn_and_the_home() {
    assert!(explore(|| run(Events::from_turns(&[Events::send, Events::send_after_turn]).reach(2))));
}

#[test]
fn late_wake_up_neither_polls_an_ended_task_nor_hides_its_end() {
    assert!(explore(|| run(Events::from_turns(&[Events::send, Events::send]).reach(1))));
}

#[test]
fn turn_that_ends_early_leaves_its_tasks_to_their_home() {
    fn send_and_end(events: &Events) {
        events.send();
        end_turn();
    }
    assert!(!explore(|| run(Events::from_turns(&[send_and_end]).reach(1))));
}

#[test]
fn task_that_returns_home_continues_there() {
    assert!(explore(|| {
        let (events, home) =
            (Events::from_turns(&[Events::send, Events::send]), thread::current().id());
        run(async move {
            events.reach(1).await;
            return_home().await;
            assert_eq!(thread::current().id(), home);
        });
    }));
}

/// Tokio defers the wake-up of such a task.
#[test]
fn task_without_budget_is_woken_at_home() {
    assert!(explore(|| {
        let events = Events::from_turns(&[Events::send]);
        run(async move {
            events.reach(1).await;
            HAS_BUDGET.set(false);
            poll_fn(|_| if is_polled_inline() { Poll::Pending } else { Poll::Ready(()) }).await;
        });
    }));
}

#[test]
fn abort_drops_the_future_after_the_poll_in_progress() {
    assert!(explore(|| {
        let [events, abort] = [(); 2].map(|()| Events::from_turns(&[Events::send]));
        run_until(abort.reach(1), events.reach(2));
    }));
}

#[test]
fn panic_reaches_the_owner_and_no_other_thread() {
    assert!(explore(|| {
        let events = Events::from_turns(&[Events::send, Events::send]);
        let mut task = inline(async move {
            events.reach(1).await;
            WAS_INLINE.fetch_or(is_polled_inline(), Relaxed);
            resume_unwind(Box::new(7));
        });
        let run = || allow_inline_polls(&mut Builder::default()).run(&mut task);
        assert_eq!(catch_unwind(AssertUnwindSafe(run)).unwrap_err().downcast_ref(), Some(&7));
    }));
}

#[test]
fn workers_of_two_runtimes_poll_each_others_tasks() {
    async fn exchange(sent: Events, received: Events) {
        for count in 1..=2 {
            sent.send();
            received.reach(count).await;
        }
    }
    assert!(explore(|| {
        let (first, second) = (Events::default(), Events::default());
        let other = exchange(first.clone(), second.clone());
        thread::spawn(|| run(other));
        run(exchange(second, first));
    }));
}
