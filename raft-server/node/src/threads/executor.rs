//! What executes the work of a thread.

use std::any::Any;

use crate::node::error::StopReason;

/// Executes the work in the queue of a thread.
pub(in crate::node) trait Executor<T>: Send {
    /// Executes a batch and leaves it empty. After an error nothing more is executed, and the node
    /// stops.
    fn execute(&mut self, batch: &mut Vec<T>) -> Result<(), StopReason>;
}

/// The message of a panic.
pub(in crate::node) fn panic_message(panic: &(dyn Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&'static str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "no message".to_owned()
    }
}
