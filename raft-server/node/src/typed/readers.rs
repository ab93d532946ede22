//! Queries that run beside the state machine.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::QueryError;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use crate::consistency::Consistency;
use crate::error::ReadError;
use crate::handle::NodeHandle;

type Answer = dyn Fn(&[u8]) -> Result<Bytes, QueryError> + Send + Sync;

/// A function that answers queries, and the threads that it may take.
#[derive(Clone)]
pub(super) struct Readers {
    /// Its panics end with its thread, and do not reach the holder of a handle.
    answer: Arc<AssertUnwindSafe<Box<Answer>>>,
    threads: Arc<Semaphore>,
}

impl Readers {
    pub(super) fn new(
        threads_max: u16,
        answer: impl Fn(&[u8]) -> Result<Bytes, QueryError> + Send + Sync + 'static,
    ) -> Self {
        assert!(threads_max > 0, "queries need at least one thread");
        let threads = Arc::new(Semaphore::new(threads_max.into()));
        Self { answer: Arc::new(AssertUnwindSafe(Box::new(answer))), threads }
    }

    pub(super) async fn read(
        &self,
        node: &NodeHandle,
        query: Bytes,
        consistency: Consistency,
        time_max: Duration,
    ) -> Result<Bytes, ReadError> {
        let began = Instant::now();
        node.wait_until_fresh(consistency, time_max).await?;
        if node.is_simulated() {
            return Ok((self.answer.0)(&query)?);
        }
        let left = time_max.saturating_sub(began.elapsed());
        Ok(timeout(left, self.run(query)).await.map_err(|_| ReadError::TimedOut)??)
    }

    async fn run(&self, query: Bytes) -> Result<Bytes, QueryError> {
        let thread = Arc::clone(&self.threads).acquire_owned().await.expect("it is never closed");
        let answer = Arc::clone(&self.answer);
        let answered = spawn_blocking(move || {
            // The caller may give up earlier.
            let _thread = thread;
            (answer.0)(&query)
        });
        answered.await.map_err(|error| QueryError { reason: error.to_string() })?
    }
}
