//! The worker that owns the driver of a group, as the mailbox sees it.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};

use super::arrivals::Arrivals;
use crate::prefetch::prefetch;

/// A worker keeps so many empty [`Arrivals`], each with room for at most so many items.
const SPARES_MAX: usize = 512;
const SPARE_ITEMS_MAX: usize = 32;

/// Lists the groups of a worker that have work.
pub trait WorkerInbox: Debug + Send + Sync {
    /// The driver with this key needs a cycle. Never blocks.
    fn wake(&self, key: usize);
}

/// What the mailboxes of a worker's groups share.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(super) inbox: Arc<dyn WorkerInbox>,
    /// The last one is the most likely to be in the cache.
    #[allow(clippy::vec_box, reason = "the allocations are what is reused")]
    spares: Mutex<Vec<Box<Arrivals>>>,
}

impl Owner {
    pub(crate) fn new(inbox: Arc<dyn WorkerInbox>) -> Self {
        Self { inbox, spares: Mutex::default() }
    }

    pub(crate) fn take_spare(&self) -> Box<Arrivals> {
        let mut spares = self.spares.lock().unwrap_or_else(PoisonError::into_inner);
        let spare = spares.pop();
        spares.last().into_iter().for_each(|next| prefetch(&**next));
        drop(spares);
        spare.unwrap_or_default()
    }

    /// Keeps what a cycle has emptied for another group.
    pub(crate) fn keep_spare(&self, spare: Box<Arrivals>) {
        let Arrivals { messages, proposals, reads, applier_reports: reports, .. } = &*spare;
        let room =
            messages.capacity() + proposals.capacity() + reads.capacity() + reports.capacity();
        let left = messages.len() + proposals.len() + reads.len() + reports.len();
        let mut spares = self.spares.lock().unwrap_or_else(PoisonError::into_inner);
        if left == 0 && room <= SPARE_ITEMS_MAX && spares.len() < SPARES_MAX {
            spares.push(spare);
        }
    }
}
