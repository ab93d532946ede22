//! Every job and every driver runs, and every thread ends.

use std::sync::Arc;

use loom::thread;
use tokio::sync::oneshot;

use crate::drivers::Drivers;
use crate::pool::Pool;
use crate::system::{block_on, check};

fn pool(threads: usize) -> Arc<Pool> {
    Pool::new(String::new(), threads, threads)
}

/// The receiver gets the end of the job.
fn job(pool: &Arc<Pool>, work: impl FnOnce() + Send + 'static) -> oneshot::Receiver<()> {
    let (ends, ended) = oneshot::channel();
    pool.spawn(
        None,
        Box::pin(async move {
            work();
            ends.send(()).unwrap();
        }),
    );
    ended
}

#[test]
fn job_runs_whenever_another_thread_defers_the_wakes() {
    check(3, || {
        let pool = pool(1);
        let deferring = Arc::clone(&pool);
        thread::spawn(move || {
            deferring.defer_wakes();
            deferring.wake_deferred();
        });
        (0..2).for_each(|_| block_on(job(&pool, || {})).unwrap());
        pool.close();
    });
}

/// In the second round the threads exist, and may be waiting.
#[test]
fn job_does_not_wait_behind_a_blocked_call_while_a_thread_is_free() {
    check(2, || {
        let pool = pool(2);
        for _ in 0..2 {
            let (unblocks, unblocked) = oneshot::channel();
            let blocked = job(&pool, || block_on(unblocked).unwrap());
            let second = job(&pool, || unblocks.send(()).unwrap());
            block_on(blocked).unwrap();
            block_on(second).unwrap();
        }
        pool.close();
    });
}

#[test]
fn job_runs_whenever_the_pool_closes() {
    check(3, || {
        let pool = pool(1);
        let closing = Arc::clone(&pool);
        thread::spawn(move || closing.close());
        (0..2).for_each(|_| block_on(job(&pool, || {})).unwrap());
    });
}

#[test]
fn driver_continues_after_its_job_and_both_runners_end() {
    check(2, || {
        let pools = [1; 3].map(pool);
        let (drivers, used) = (Drivers::new(1, pools.clone()), Arc::clone(&pools[0]));
        let (first, second) = (drivers.runner(), drivers.runner());
        thread::spawn(|| block_on(first));
        let (ends, ended) = oneshot::channel();
        let driver = async move { ends.send(job(&used, || {}).await).unwrap() };
        drivers.spawn(None, Box::pin(driver), ());
        drivers.close();
        block_on(second);
        block_on(ended).unwrap().unwrap();
        pools[0].close();
    });
}
