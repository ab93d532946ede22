//! What waits for the shared log.

use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_core::ports::{LogReader, StoreError};
use raft_core::{BrokenMark, GroupId, Incarnation, Persist, Recovered};
use raft_server_node::hosted::{LogReports, LogTask};
use raft_storage::shared_log::SharedLogUsage;
use tokio::sync::{Notify, oneshot, watch};

use super::space::Space;
use crate::error::GroupError;
use crate::unpoisoned::lock;

/// Gets the outcome of a request once everything before it is durable.
pub(super) type Reply<T> = oneshot::Sender<Result<T, Arc<StoreError>>>;

/// Work for the writer, about one group.
#[allow(clippy::large_enum_variant, reason = "nearly every request is a task")]
pub(super) enum Request {
    Task(LogTask),
    /// With the incarnation and the first change of a group that is new.
    Open(Option<(Incarnation, Option<Persist>)>, LogReports, Reply<Box<dyn LogReader>>),
    Close(Reply<()>),
    Recovered(Reply<Result<Option<Recovered>, GroupError>>),
    Reader(Reply<Box<dyn LogReader>>),
    MarkFixed(Reply<Option<BrokenMark>>),
    Destroy(Reply<()>),
}

/// The queue has no bound of its own: the budget of entries bounds it.
#[derive(Default)]
pub(crate) struct LogQueue {
    state: Mutex<State>,
    filled: Notify,
    pub(crate) space: Arc<Space>,
    /// Whether the writer is to read the free space, even without a request.
    pub(super) is_sample_due: AtomicBool,
    progress: Mutex<LogProgress>,
    /// Set when the log has failed.
    pub(crate) failure: watch::Sender<Option<Arc<StoreError>>>,
    /// Set when the writer has closed the store.
    pub(crate) has_ended: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    requests: Vec<(GroupId, Request)>,
    is_closed: bool,
}

/// What the writer has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogProgress {
    pub(crate) syncs: u64,
    pub(crate) changes: u64,
    pub(crate) usage: SharedLogUsage,
    pub(super) writing_since: Option<Instant>,
}

impl Request {
    /// About the disk space that its entries take.
    pub(super) fn entry_bytes(&self) -> u64 {
        if let Self::Task(task) = self { task.entry_bytes() } else { 0 }
    }
}

impl LogQueue {
    pub(crate) fn new(space: Arc<Space>) -> Self {
        Self { space, ..Self::default() }
    }

    /// Has the writer read the free space, and continue a cleaning that has waited for space.
    pub(crate) fn request_sample(&self) {
        self.is_sample_due.store(true, Ordering::Relaxed);
        self.filled.notify_one();
    }

    /// The contents of the log of a group, if it exists.
    pub(crate) async fn recovered(&self, group: GroupId) -> Result<Option<Recovered>, GroupError> {
        self.request(group, Request::Recovered).await?
    }

    pub(crate) async fn reader(
        &self,
        group: GroupId,
    ) -> Result<Box<dyn LogReader>, Arc<StoreError>> {
        self.request(group, Request::Reader).await
    }

    pub(crate) async fn mark_fixed(
        &self,
        group: GroupId,
    ) -> Result<Option<BrokenMark>, Arc<StoreError>> {
        self.request(group, Request::MarkFixed).await
    }

    pub(crate) async fn destroy(&self, group: GroupId) -> Result<(), Arc<StoreError>> {
        self.request(group, Request::Destroy).await
    }

    pub(crate) fn progress(&self) -> LogProgress {
        *lock(&self.progress)
    }

    /// The writer ends after what is queued.
    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.filled.notify_one();
    }

    /// Queues a request at once.
    pub(super) fn request<T, F: FnOnce(Reply<T>) -> Request>(
        &self,
        group: GroupId,
        request: F,
    ) -> impl Future<Output = Result<T, Arc<StoreError>>> + use<T, F> {
        let (reply, outcome) = oneshot::channel();
        self.push([(group, request(reply))]);
        let failure = self.failure.subscribe();
        async move {
            let closed = || Arc::new(StoreError::Poisoned("the host has shut down".to_owned()));
            outcome.await.unwrap_or_else(|_| Err(failure.borrow().clone().unwrap_or_else(closed)))
        }
    }

    /// Takes the changes of a pass.
    pub(crate) fn submit(&self, tasks: &mut Vec<(GroupId, LogTask)>) {
        self.push(tasks.drain(..).map(|(group, task)| (group, Request::Task(task))));
    }

    /// After [`close`](Self::close) they are dropped.
    pub(super) fn push(&self, requests: impl IntoIterator<Item = (GroupId, Request)>) {
        let mut state = lock(&self.state);
        if state.is_closed {
            return;
        }
        let was_empty = state.requests.is_empty();
        for (group, request) in requests {
            self.space.queued_bytes.fetch_add(request.entry_bytes(), Ordering::Relaxed);
            state.requests.push((group, request));
        }
        drop(state);
        if was_empty {
            self.filled.notify_one();
        }
    }

    /// Exchanges the requests for the empty `batch`, and waits for one if `waits`. False once the queue is closed and empty.
    pub(super) async fn take(&self, batch: &mut Vec<(GroupId, Request)>, waits: bool) -> bool {
        loop {
            {
                let mut state = lock(&self.state);
                mem::swap(&mut state.requests, batch);
                let waits = waits && !self.is_sample_due.load(Ordering::Relaxed);
                if !batch.is_empty() || state.is_closed || !waits {
                    return !batch.is_empty() || !state.is_closed;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Accepts nothing more, and drops what is queued.
    pub(super) fn abandon(&self) {
        self.close();
        let requests = mem::take(&mut lock(&self.state).requests);
        drop(requests);
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut LogProgress)) {
        change(&mut lock(&self.progress));
    }
}

impl LogProgress {
    /// How long the write in progress has taken.
    pub(crate) fn writing_for(&self) -> Option<Duration> {
        self.writing_since.map(|since| since.elapsed())
    }
}
