//! One write for what the state machines of many groups have flushed.

use std::pin::Pin;
use std::sync::Arc;

use raft_core::ports::StorageFailure;

/// Completes the flushes that have returned before the call.
pub trait SharedFlush: Send + Sync {
    /// Writes together with the groups whose work is queued. The caller's thread is free meanwhile.
    fn join(self: Arc<Self>) -> Flushing;

    /// Writes on the caller's thread.
    ///
    /// # Errors
    /// When this write or an earlier one has failed.
    fn run(&self) -> Result<(), StorageFailure>;
}

/// The outcome of [`SharedFlush::join`].
pub type Flushing = Pin<Box<dyn Future<Output = Result<(), StorageFailure>> + Send>>;
