//! What executes the work of a thread.

use crate::error::StopReason;

/// Executes the work in the queue of a thread.
pub(crate) trait Executor<T>: Send {
    /// Executes a batch and leaves it empty. After an error nothing more is executed, and the node
    /// stops.
    fn execute(&mut self, batch: &mut Vec<T>) -> Result<(), StopReason>;
}
