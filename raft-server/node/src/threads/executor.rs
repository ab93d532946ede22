//! What executes the work of a thread.

use std::any::Any;

use crate::error::StopReason;

/// Executes the work in the queue of a thread.
pub(crate) trait Executor<T>: Send {
    /// Executes a batch and leaves it empty. After an error nothing more is executed, and the node
    /// stops.
    fn execute(&mut self, batch: &mut Vec<T>) -> Result<(), StopReason>;
}

/// The message of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&'static str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "no message".to_owned()
    }
}
