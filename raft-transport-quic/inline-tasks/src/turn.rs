//! A turn: a thread collects the tasks that it wakes, and then polls them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::home::Home;
use crate::system::Instant;

/// The tasks that wait for a thread at a time.
const WOKEN_MAX: usize = 16;
/// The inline polls of a turn.
const POLLS_MAX: usize = 32;
/// No further inline poll begins when a turn has polled for so long.
const TIME_MAX: Duration = Duration::from_millis(1);

thread_local! {
    static TURN: RefCell<Turn> = const { RefCell::new(Turn { phase: Phase::None, woken: VecDeque::new() }) };
    static IS_POLLED_INLINE: Cell<bool> = const { Cell::new(false) };
}

/// What a turn needs of a task.
pub(crate) trait Woken {
    fn home(&self) -> &Arc<Home>;

    /// A poll by a thread that is no worker of its home. Timers and tasks that it creates belong to its home.
    fn poll_inline(self: Arc<Self>);

    fn wake_at_home(&self);
}

struct Turn {
    phase: Phase,
    woken: VecDeque<Arc<dyn Woken>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    None,
    Collecting,
    /// Tasks are woken at their homes.
    Ended,
}

/// Passes the remaining tasks to their homes, also after a panic.
struct EndsWhenDropped;

/// Runs `wake`, and then polls on this thread the [`inline`](crate::inline) tasks that it has woken, and those that they
/// wake. They wait until `wake` returns, so it must not block after it has woken one that is urgent.
pub fn then_poll_woken<T>(wake: impl FnOnce() -> T) -> T {
    let begins = TURN.with_borrow_mut(|turn| {
        let begins = turn.phase == Phase::None;
        if begins {
            turn.phase = Phase::Collecting;
        }
        begins
    });
    if !begins {
        return wake();
    }
    let _ends = EndsWhenDropped;
    let result = wake();
    poll_woken();
    result
}

/// Ends the turn of this thread, if it has one: the tasks that it wakes until the turn returns are polled at their
/// homes. For a caller that knows that they have much to do.
pub fn end_turn() {
    TURN.with_borrow_mut(|turn| {
        if turn.phase == Phase::Collecting {
            turn.phase = Phase::Ended;
        }
    });
}

/// Whether a task that this thread wakes now may have to wait for it. An urgent task should stay reachable for other
/// threads then: keep its waker.
#[must_use]
pub fn is_in_turn() -> bool {
    TURN.try_with(|turn| turn.borrow().phase == Phase::Collecting).unwrap_or(false)
}

/// Whether the calling task is polled by another thread than those of its runtime. It should be brief then, and must not
/// call Tokio's `yield_now` if it is urgent: it would wait for the other tasks of this thread.
#[must_use]
pub fn is_polled_inline() -> bool {
    IS_POLLED_INLINE.get()
}

/// Continues the calling task on a thread of its own runtime, until it next waits.
pub async fn return_home() {
    poll_fn(|context| {
        if !is_polled_inline() {
            return Poll::Ready(());
        }
        end_turn();
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Takes a task that this thread wakes, if it polls that later.
pub(crate) fn collect(task: &Arc<impl Woken + 'static>) -> bool {
    // A destructor of another thread-local value may wake a task.
    let collected = TURN.try_with(|turn| {
        let Turn { phase, woken } = &mut *turn.borrow_mut();
        if *phase != Phase::Collecting {
            return false;
        }
        if woken.iter().any(|other| std::ptr::addr_eq(Arc::as_ptr(other), Arc::as_ptr(task))) {
            return true;
        }
        let collects = woken.len() < WOKEN_MAX && task.home().needs_help();
        if collects {
            woken.push_back(task.clone());
        }
        collects
    });
    collected.unwrap_or(false)
}

fn poll_woken() {
    let next = || {
        TURN.with_borrow_mut(|turn| {
            (turn.phase == Phase::Collecting).then(|| turn.woken.pop_front())
        })
        .flatten()
    };
    let mut times = None;
    for _ in 0..POLLS_MAX {
        let Some(task) = next() else { return };
        let (first, began) = *times.get_or_insert_with(|| (Instant::now(), Instant::now()));
        IS_POLLED_INLINE.set(true);
        Arc::clone(&task).poll_inline();
        IS_POLLED_INLINE.set(false);
        let ended = Instant::now();
        task.home().on_polled_inline(began, ended);
        if ended - first >= TIME_MAX {
            return;
        }
        times = Some((first, ended));
    }
}

impl Drop for EndsWhenDropped {
    fn drop(&mut self) {
        IS_POLLED_INLINE.set(false);
        TURN.with_borrow_mut(|turn| turn.phase = Phase::None);
        while let Some(task) = TURN.with_borrow_mut(|turn| turn.woken.pop_front()) {
            task.wake_at_home();
        }
    }
}
