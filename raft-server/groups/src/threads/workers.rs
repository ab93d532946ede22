//! Divides the groups among the workers, and ends the workers after the last group.

use std::sync::Arc;

use raft_core::GroupId;
use raft_server_node::hosted::LogTask;

use super::pool::Pool;
use super::system::{Mutex, lock};
use super::worker::Worker;
use super::worker_inbox::{Assignment, Inbox};

pub(super) struct Workers(Arc<Shared>);

struct Shared {
    inboxes: Vec<Arc<Inbox>>,
    state: Mutex<State>,
}

struct State {
    /// The tasks and the groups of each worker.
    loads: Vec<[usize; 2]>,
    is_closed: bool,
}

/// An assignment that has not ended.
struct Counted {
    workers: Workers,
    worker: usize,
    kind: usize,
}

impl Workers {
    pub(super) fn new(count: usize) -> Self {
        let state = Mutex::new(State { loads: vec![[0; 2]; count], is_closed: false });
        Self(Arc::new(Shared { inboxes: (0..count).map(|_| Arc::default()).collect(), state }))
    }

    /// The task of each worker. The threads of `pools` are woken at the end of a pass.
    pub(super) fn tasks<S: Fn(&mut Vec<(GroupId, LogTask)>) + Clone + Send + Sync + 'static>(
        &self,
        cycles_max: usize,
        pools: [Arc<Pool>; 2],
        submit: S,
    ) -> impl Iterator<Item = impl Future<Output = ()> + Send + use<S>> {
        self.0.inboxes.iter().map(move |inbox| {
            Worker::new(Arc::clone(inbox), cycles_max, pools.clone()).run(submit.clone())
        })
    }

    /// It goes to the worker with the fewest of its kind, and stays there.
    pub(super) fn assign(&self, mut assignment: Assignment) {
        let (kind, mut state) = (usize::from(assignment.slot.is_some()), lock(&self.0.state));
        let least = state.loads.iter_mut().enumerate().min_by_key(|(_, load)| load[kind]);
        let (worker, load) = least.expect("a runtime has a worker");
        load[kind] += 1;
        drop(state);
        let counted = Counted { workers: Self(Arc::clone(&self.0)), worker, kind };
        assignment._after = Box::new((assignment._after, counted));
        self.0.inboxes[worker].assign(assignment);
    }

    pub(super) fn counts(&self) -> (u64, u64) {
        self.0
            .inboxes
            .iter()
            .map(|inbox| inbox.counts())
            .fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }

    pub(super) fn ready_count(&self) -> usize {
        self.0.inboxes.iter().map(|inbox| inbox.ready_count()).sum()
    }

    /// The workers end once none has an assignment: a task of one may start a group at another.
    pub(super) fn close(&self) {
        self.change(|state| state.is_closed = true);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.0.state);
        change(&mut state);
        let has_ended = state.is_closed && state.loads.iter().all(|load| *load == [0; 2]);
        drop(state);
        if has_ended {
            self.0.inboxes.iter().for_each(|inbox| inbox.close());
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.workers.change(|state| state.loads[self.worker][self.kind] -= 1);
    }
}
