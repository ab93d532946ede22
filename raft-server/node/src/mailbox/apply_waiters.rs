//! Callers that wait for what the state machine applies, without a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Mailbox;
use crate::prefetch::prefetch;

/// Counts the [`PromptApply`] values of a node.
#[derive(Debug, Default)]
pub(crate) struct ApplyWaiters(Arc<AtomicUsize>);

/// While this exists, its node applies each entry as soon as it can. See
/// [`NodeHandle::apply_promptly`](crate::NodeHandle::apply_promptly).
#[derive(Debug)]
#[must_use = "it has an effect only until it is dropped"]
pub struct PromptApply(Arc<AtomicUsize>);

impl ApplyWaiters {
    /// The first waiter wakes the driver, which may have entries that wait.
    pub(crate) fn add(&self, mailbox: &Mailbox) -> PromptApply {
        let is_first = self.0.fetch_add(1, Ordering::SeqCst) == 0;
        if is_first {
            mailbox.hurry_applying();
        }
        PromptApply(Arc::clone(&self.0))
    }

    pub(crate) fn prefetch(&self) {
        prefetch(&*self.0);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.load(Ordering::SeqCst) == 0
    }
}

impl Drop for PromptApply {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
