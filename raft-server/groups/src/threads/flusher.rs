//! Calls the embedder's flush once for the state machines that wait for it.

use std::mem;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use futures_util::FutureExt;
use raft_core::ports::StorageFailure;
use raft_server_node::NodeTask;
use raft_server_node::hosted::{Flushing, SharedFlush, panic_message};
use tokio::sync::oneshot;

use super::system::{Mutex, lock};

type Outcome = Result<(), StorageFailure>;
pub(crate) type Flush = Box<dyn FnMut() -> Outcome + Send>;

pub(crate) struct Flusher {
    /// A failure is final: the write may have lost the changes of a group that has not joined yet.
    flush: Mutex<Result<Flush, StorageFailure>>,
    /// `None` while no job is queued or runs.
    waiting: Mutex<Option<Vec<oneshot::Sender<Outcome>>>>,
    /// Queues a job behind those of the state machines.
    spawn: Box<dyn Fn(NodeTask) + Send + Sync>,
}

impl Flusher {
    pub(crate) fn new(flush: Flush, spawn: impl Fn(NodeTask) + Send + Sync + 'static) -> Arc<Self> {
        let (flush, waiting) = (Mutex::new(Ok(flush)), Mutex::new(None));
        Arc::new(Self { flush, waiting, spawn: Box::new(spawn) })
    }

    /// Every flush fails.
    pub(crate) fn stopped() -> Arc<Self> {
        Self::new(Box::new(|| Err(failed("the host has stopped"))), |job| _ = job.now_or_never())
    }

    fn queue_job(self: &Arc<Self>) {
        let flusher = Arc::clone(self);
        (self.spawn)(Box::pin(async move { flusher.run_job() }));
    }

    /// A group that joins during the write needs the next one.
    fn run_job(self: &Arc<Self>) {
        let joined = lock(&self.waiting).as_mut().map(mem::take).unwrap_or_default();
        let outcome = self.run();
        joined.into_iter().for_each(|group| drop(group.send(outcome.clone())));
        let is_done = lock(&self.waiting).take_if(|next| next.is_empty()).is_some();
        if !is_done {
            self.queue_job();
        }
    }
}

impl SharedFlush for Flusher {
    fn join(self: Arc<Self>) -> Flushing {
        let ((sender, outcome), mut waiting) = (oneshot::channel(), lock(&self.waiting));
        let has_job = waiting.is_some();
        waiting.get_or_insert_default().push(sender);
        drop(waiting);
        if !has_job {
            self.queue_job();
        }
        Box::pin(async { outcome.await.unwrap_or_else(|_| Err(failed("the host has stopped"))) })
    }

    fn run(&self) -> Outcome {
        let mut flush = lock(&self.flush);
        let call = AssertUnwindSafe(flush.as_mut().map_err(|failure| failure.clone())?);
        let outcome = panic::catch_unwind(call);
        let outcome = outcome.unwrap_or_else(|panic| Err(failed(&panic_message(panic.as_ref()))));
        outcome.inspect_err(|failure| *flush = Err(failure.clone()))
    }
}

fn failed(reason: &str) -> StorageFailure {
    StorageFailure { reason: format!("the shared flush has failed: {reason}") }
}
