//! Slow calls of some groups, in virtual time.

use std::sync::Arc;
use std::time::Duration;

use raft_core::GroupId;
use tokio::sync::oneshot;

use crate::job_queue::JobQueue;
use crate::pool::Pool;
use crate::system::{advance, block_on, check};

const FLUSH: Duration = Duration::from_millis(10);

#[test]
fn quick_groups_wait_for_one_slow_call_and_starve_no_slow_group() {
    let mut queue = JobQueue::default();
    // Group 7 was preempted once.
    [1, 1, 2, 2, 3, 3, 7].into_iter().for_each(|group| queue.on_call(GroupId(group), FLUSH));
    [1, 2, 3, 7, 8].into_iter().for_each(|group| queue.push(Some(GroupId(group)), group));
    let order = [(); 7].map(|()| {
        let (group, _) = queue.pop().unwrap();
        queue.push(Some(GroupId(group)), group);
        group
    });
    assert_eq!(order, [1, 7, 8, 2, 7, 8, 3]);
}

#[test]
fn pool_grows_for_calls_that_block_and_not_for_calls_that_compute() {
    for (cpu_time, threads) in [(Duration::ZERO, 2), (FLUSH, 1)] {
        check(0, move || {
            let pool = Pool::new(String::new(), 1, 4);
            pool.replace_held();
            let (reviewed, (counts, count)) = (Arc::clone(&pool), oneshot::channel());
            let flushes = async move {
                for _ in 0..10 {
                    advance(FLUSH, cpu_time);
                    tokio::task::yield_now().await;
                }
                reviewed.spawn(None, Box::pin(async {}));
                reviewed.replace_held();
                counts.send(reviewed.thread_count()).unwrap();
            };
            pool.spawn(Some(GroupId(1)), Box::pin(flushes));
            assert_eq!(block_on(count).unwrap(), threads);
            pool.close();
        });
    }
}
