//! Tasks in real runtimes. A slow poll pauses inline polls, and a busy machine makes any poll slow. So each test has its
//! own runtimes, and relies only on the first inline poll of each.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant, SystemTime};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use crate::home::Home;
use crate::{allow_inline_polls, end_turn, inline, is_polled_inline, return_home, then_poll_woken};

const PATIENCE: Duration = Duration::from_secs(60);

fn runtime() -> Runtime {
    allow_inline_polls(Builder::new_multi_thread().worker_threads(1).enable_time()).build().unwrap()
}

fn home_of(runtime: &Runtime) -> Arc<Home> {
    runtime.block_on(runtime.spawn(async { Home::of_this_thread() })).unwrap().unwrap()
}

/// Returns when the runtime has polled the tasks that were spawned before, and sleeps.
fn until_parked(runtime: &Runtime) {
    let (home, began) = (home_of(runtime), Instant::now());
    while !home.needs_help() {
        assert!(began.elapsed() < PATIENCE);
        thread::yield_now();
    }
}

/// A task that waits in a sleeping runtime, and then continues with `rest`.
fn waiting<F: Future<Output = ()> + Send>(
    runtime: &Runtime,
    rest: impl FnOnce() -> F + Send + 'static,
) -> (impl FnOnce(), JoinHandle<()>) {
    let (wake, woken) = oneshot::channel();
    let task = runtime.spawn(inline(async move {
        woken.await.unwrap();
        rest().await;
    }));
    until_parked(runtime);
    (move || wake.send(()).unwrap(), task)
}

/// A task that reports the thread on which it continues.
fn reporting(runtime: &Runtime) -> (impl FnOnce() + use<>, impl FnOnce() -> ThreadId + use<>) {
    let ((wake, woken), (report, reported)) = (oneshot::channel(), mpsc::channel());
    runtime.spawn(inline(async move {
        woken.await.unwrap();
        report.send(thread::current().id()).unwrap();
    }));
    until_parked(runtime);
    (move || wake.send(()).unwrap(), move || reported.recv_timeout(PATIENCE).unwrap())
}

fn here() -> ThreadId {
    thread::current().id()
}

#[test]
fn waking_thread_polls_the_task_only_in_a_turn_that_has_not_ended() {
    let polls_here = |run: &dyn Fn(Box<dyn FnOnce()>)| {
        let runtime = runtime();
        let (wake, thread) = reporting(&runtime);
        run(Box::new(wake));
        thread() == here()
    };
    assert!(polls_here(&|wake| then_poll_woken(wake)));
    assert!(polls_here(&|wake| then_poll_woken(|| then_poll_woken(wake))));
    assert!(!polls_here(&|wake| wake()));
    assert!(!polls_here(&|wake| then_poll_woken(|| (end_turn(), wake()).1)));
    assert!(!polls_here(&|wake| then_poll_woken(|| (wake(), end_turn()).1)));
    let panics = |wake: Box<dyn FnOnce()>| {
        let turn = || {
            then_poll_woken(|| {
                wake();
                std::panic::resume_unwind(Box::new(()))
            })
        };
        assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(turn)).is_err());
    };
    assert!(!polls_here(&panics));
}

#[test]
fn task_of_a_runtime_that_is_awake_or_allows_nothing_stays_at_home() {
    let busy = runtime();
    let (wake, thread) = reporting(&busy);
    let ((begins, begun), (ends, ended)) = (mpsc::channel(), mpsc::channel::<()>());
    busy.spawn(async move { (begins.send(()), ended.recv()) });
    begun.recv().unwrap();
    then_poll_woken(wake);
    drop(ends);
    assert_ne!(thread(), here());

    let ordinary = Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let ((wake, woken), test) = (oneshot::channel(), here());
    let task = ordinary.spawn(inline(async move {
        woken.await.unwrap();
        assert_ne!(here(), test);
    }));
    ordinary.block_on(ordinary.spawn(async {})).unwrap();
    then_poll_woken(|| wake.send(())).unwrap();
    ordinary.block_on(task).unwrap();
}

#[test]
fn worker_polls_the_task_of_another_runtime_unless_it_is_busy() {
    for (polls_before, helps) in [(0, true), (100, false)] {
        let (first, second) = (runtime(), runtime());
        let ((wake, thread), (report, reported)) = (reporting(&second), mpsc::channel());
        until_parked(&first);
        first.spawn(inline(async move {
            let mut polls = 0..polls_before;
            poll_fn(|context| match polls.next() {
                Some(_) => (context.waker().wake_by_ref(), Poll::Pending).1,
                None => Poll::Ready(()),
            })
            .await;
            wake();
            report.send(here()).unwrap();
        }));
        assert_eq!(thread() == reported.recv().unwrap(), helps);
    }
}

#[test]
fn task_has_its_own_runtime_on_another_thread_and_ends_there() {
    let runtime = runtime();
    let (id, test) = (runtime.handle().id(), here());
    let (wake, task) = waiting(&runtime, move || async move {
        assert_eq!((Handle::current().id(), here(), is_polled_inline()), (id, test, true));
    });
    then_poll_woken(wake);
    runtime.block_on(task).unwrap();
}

#[test]
fn task_can_return_to_its_home() {
    let (runtime, test) = (runtime(), here());
    let (wake, task) = waiting(&runtime, move || async move {
        return_home().await;
        assert!(here() != test && !is_polled_inline());
    });
    then_poll_woken(wake);
    runtime.block_on(task).unwrap();
}

#[test]
fn panic_ends_the_task_and_not_the_thread_that_polls_it() {
    let runtime = runtime();
    let (wake, task) = waiting(&runtime, || async { std::panic::resume_unwind(Box::new(here())) });
    then_poll_woken(wake);
    let panic = runtime.block_on(task).unwrap_err().into_panic();
    assert_eq!(panic.downcast_ref(), Some(&here()));
}

/// A writer of the log must get back to its disk.
#[test]
fn task_that_is_always_ready_returns_to_its_home() {
    let (runtime, test, polls) = (runtime(), here(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&polls);
    let (wake, task) = waiting(&runtime, move || async move {
        while here() == test {
            counted.fetch_add(1, Ordering::Relaxed);
            tokio::task::coop::consume_budget().await;
        }
    });
    then_poll_woken(wake);
    runtime.block_on(task).unwrap();
    let budget_of_a_poll = 129;
    assert!((1..=budget_of_a_poll).contains(&polls.load(Ordering::Relaxed)));
}

#[test]
fn slow_poll_keeps_the_tasks_of_its_runtime_at_home_for_a_multiple_of_its_time() {
    let runtime = runtime();
    let (home, (wake, thread)) = (home_of(&runtime), reporting(&runtime));
    let now = Instant::now();
    home.on_polled_inline(now + PATIENCE, now + PATIENCE + Duration::from_millis(1));
    assert!(!home.is_paused());
    home.on_polled_inline(now, now + Duration::from_secs(2));
    then_poll_woken(wake);
    assert_ne!(thread(), here());
}

/// The driver of a node waits for its threads when it is dropped, so none of them may drop it.
#[test]
fn owner_drops_the_future_itself_after_the_poll_in_progress() {
    struct Reports(mpsc::Sender<ThreadId>);
    impl Drop for Reports {
        fn drop(&mut self) {
            self.0.send(here()).unwrap();
        }
    }
    struct Owner(AtomicUsize);
    impl Wake for Owner {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
    let (runtime, owner) = (runtime(), Arc::new(Owner(AtomicUsize::new(0))));
    let ((report, dropped), (begins, begun)) = (mpsc::channel(), mpsc::channel());
    let ((wake, woken), waker) = (oneshot::channel(), Waker::from(Arc::clone(&owner)));
    let mut task = inline(async move {
        let _kept = Reports(report);
        woken.await.unwrap();
        begins.send(()).unwrap();
        end_turn();
        poll_fn(|context| {
            // The owner is woken no more once it has begun to drop the task.
            context.waker().wake_by_ref();
            while owner.0.swap(0, Ordering::SeqCst) > 0 {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    });
    let polled = async move { (Pin::new(&mut task).poll(&mut Context::from_waker(&waker)), task) };
    let (_, task) = runtime.block_on(runtime.spawn(polled)).unwrap();
    until_parked(&runtime);
    let helper = thread::spawn(|| then_poll_woken(|| wake.send(())));
    begun.recv_timeout(PATIENCE).unwrap();
    drop(task);
    assert_eq!(dropped.try_recv(), Ok(here()));
    helper.join().unwrap().unwrap();
}

#[test]
fn task_is_polled_again_if_its_home_has_found_it_in_a_poll() {
    let (runtime, (report, reported)) = (runtime(), mpsc::channel());
    let (wake, _task) = waiting(&runtime, move || {
        let mut is_first = true;
        poll_fn(move |context| {
            if !std::mem::take(&mut is_first) {
                report.send(()).unwrap();
                return Poll::Ready(());
            }
            end_turn();
            context.waker().wake_by_ref();
            // The one worker runs this after the task.
            let (tells, told) = mpsc::channel();
            tokio::spawn(async move { tells.send(()) });
            told.recv().unwrap();
            Poll::Pending
        })
    });
    then_poll_woken(wake);
    reported.recv_timeout(PATIENCE).unwrap();
}

/// Threads wake a chain of tasks in two runtimes, in turns and outside of them, and each waits for its result.
#[test]
fn no_wake_up_is_lost() {
    let seed = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let runtimes = [runtime(), runtime()];
    let queues: [_; 3] = std::array::from_fn(|_| Arc::new((Notify::new(), AtomicUsize::new(0))));
    let waiters = Arc::new((std::sync::Mutex::new(0), std::sync::Condvar::new()));
    for (at, queue) in queues.iter().cloned().enumerate() {
        let (next, waiters) = (queues.get(at + 1).cloned(), Arc::clone(&waiters));
        runtimes[at % 2].spawn(inline(async move {
            loop {
                queue.0.notified().await;
                let highest = queue.1.load(Ordering::SeqCst);
                // Others find the task in its poll.
                thread::yield_now();
                if let Some(next) = &next {
                    next.1.store(highest, Ordering::SeqCst);
                    next.0.notify_one();
                } else {
                    *waiters.0.lock().unwrap() = highest;
                    waiters.1.notify_all();
                }
            }
        }));
    }
    let pass = |mut random: fastrand::Rng| {
        for _ in 0..2_000 {
            let number = queues[0].1.fetch_add(1, Ordering::SeqCst) + 1;
            let wake = || queues[0].0.notify_one();
            if random.bool() {
                then_poll_woken(wake)
            } else {
                wake()
            }
            let passed = waiters.0.lock().unwrap();
            let waited = waiters.1.wait_timeout_while(passed, PATIENCE, |passed| *passed < number);
            assert!(!waited.unwrap().1.timed_out(), "seed {seed}");
        }
    };
    thread::scope(|scope| {
        for thread in 0..2 {
            scope.spawn(move || pass(fastrand::Rng::with_seed(seed + thread)));
        }
    });
}
