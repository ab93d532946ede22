//! The order in which drivers run.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use raft_core::{ClusterId, NodeId};
use raft_storage::new_identity;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::pool::Pool;
use super::timers::Timers;
use super::worker_inbox::Assignment;
use super::workers::Workers;
use crate::slots::Slot;

/// 100 drivers are ready, and then one of a group with requests and a task of the runtime.
#[tokio::test]
async fn neither_other_tasks_nor_groups_with_requests_wait_for_all_drivers() {
    let (drivers, pools) = (Workers::new(1), [(); 2].map(|()| Pool::new(String::new(), 1, 1)));
    let runner = tokio::spawn(drivers.tasks(10, pools, |_| {}).next().unwrap());
    let (has_run, mut order) = mpsc::unbounded_channel();
    let (first_has_run, wait) = tokio::sync::oneshot::channel::<()>();
    let mut first_has_run = Some(first_has_run);
    for name in std::iter::repeat_n("idle", 100).chain(["wanted"]) {
        let slot = Arc::new(Slot::new(new_identity(ClusterId(1), NodeId(1))));
        slot.is_wanted.store(name == "wanted", Ordering::Relaxed);
        let has_run = has_run.clone();
        let task = Assignment::of_task(Box::pin(async move { has_run.send(name).unwrap() }));
        drivers.assign(Assignment {
            slot: Some(slot),
            _after: Box::new(first_has_run.take()),
            ..task
        });
    }
    tokio::spawn(async move { (wait.await, has_run.send("task")) });
    drivers.close();
    runner.await.unwrap();
    let order = Vec::from_iter(std::iter::from_fn(|| order.try_recv().ok()));
    let place = |name| order.iter().position(|&it| it == name);
    assert_eq!((order.len(), place("wanted"), place("task")), (102, Some(0), Some(10)));
}

#[tokio::test(start_paused = true)]
async fn each_key_is_due_once_at_its_last_deadline() {
    let (mut timers, start) = (Timers::default(), Instant::now());
    for (key, seconds) in
        [(0, Some(1)), (1, Some(9)), (2, Some(2)), (0, Some(5)), (1, Some(3)), (2, None)]
    {
        timers.set(key, seconds.map(|it| start + Duration::from_secs(it)));
    }
    let (mut due, mut times) = (Vec::new(), Vec::new());
    let watched = poll_fn(|context| {
        timers.poll_due(context, &mut due);
        times.extend(due.drain(..).map(|key| (key, start.elapsed().as_secs())));
        Poll::<()>::Pending
    });
    timeout(Duration::from_secs(20), watched).await.unwrap_err();
    assert_eq!(times, [(1, 3), (0, 5)]);
}
