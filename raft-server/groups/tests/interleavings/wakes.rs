//! Every job and every driver runs, and every thread ends.

use std::sync::Arc;

use loom::thread;
use tokio::sync::oneshot;

use crate::pool::Pool;
use crate::system::{block_on, check};
use crate::worker_inbox::Assignment;
use crate::workers::Workers;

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
fn driver_continues_after_its_job_and_both_workers_end() {
    check(2, || {
        let pools = [1; 2].map(pool);
        let (drivers, used) = (Workers::new(2), Arc::clone(&pools[0]));
        let mut tasks = drivers.tasks(1, pools.clone(), |_| {});
        let (first, second) = (tasks.next().unwrap(), tasks.next().unwrap());
        thread::spawn(|| block_on(first));
        let (ends, ended) = oneshot::channel();
        let driver = async move { ends.send(job(&used, || {}).await).unwrap() };
        drivers.assign(Assignment::of_task(Box::pin(driver)));
        drivers.close();
        block_on(second);
        block_on(ended).unwrap().unwrap();
        pools[0].close();
    });
}

/// The start of a group is such a task.
#[test]
fn task_of_one_worker_gives_work_to_the_other_whenever_they_are_closed() {
    check(2, || {
        let workers = Arc::new(Workers::new(2));
        for task in workers.tasks(1, [1; 2].map(pool), |_| {}) {
            thread::spawn(|| block_on(task));
        }
        let (used, (ends, ended)) = (Arc::clone(&workers), oneshot::channel());
        let second = Assignment::of_task(Box::pin(async { ends.send(()).unwrap() }));
        workers.assign(Assignment::of_task(Box::pin(async move { used.assign(second) })));
        workers.close();
        block_on(ended).unwrap();
    });
}
