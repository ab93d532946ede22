//! A worker that most groups of a host never need.

use std::fmt;

use super::worker::Worker;

/// Starts its worker with the first work.
pub(crate) struct OnDemand<T> {
    /// `None` once it has started, or is closed.
    start: Option<Box<dyn FnOnce() -> Worker<T> + Send>>,
    worker: Option<Box<Worker<T>>>,
}

impl<T> OnDemand<T> {
    pub(crate) fn new(start: impl FnOnce() -> Worker<T> + Send + 'static) -> Self {
        Self { start: Some(Box::new(start)), worker: None }
    }

    pub(crate) fn started(worker: Worker<T>) -> Self {
        Self { start: None, worker: Some(Box::new(worker)) }
    }

    pub(super) fn push_all(&mut self, items: &mut Vec<T>) {
        if items.is_empty() {
            return;
        }
        if let Some(start) = self.start.take() {
            self.worker = Some(Box::new(start()));
        }
        match &self.worker {
            Some(worker) => _ = worker.push_all(items),
            None => items.clear(),
        }
    }

    pub(super) fn close(&mut self) {
        self.start = None;
        self.worker.iter().for_each(|worker| worker.close());
    }

    /// See [`Worker::finish`].
    pub(super) async fn finish(&mut self) -> bool {
        self.close();
        match &mut self.worker {
            Some(worker) => worker.finish().await,
            None => true,
        }
    }
}

impl<T> fmt::Debug for OnDemand<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnDemand")
            .field("has_started", &self.worker.is_some())
            .finish_non_exhaustive()
    }
}
