//! Bounds the captures and the receptions of all groups of a host.
//!
//! Hosts cannot wait for each other here. A capture holds its permit only until its snapshot is in the local store,
//! and a reception without a permit is refused at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::promises::Promises;
use crate::mailbox::Mailbox;

/// The permits of one host.
#[derive(Debug)]
pub struct SnapshotPermits {
    captures_max: usize,
    captures: Mutex<Captures>,
    receptions: Arc<Semaphore>,
    pub(super) promises: Promises,
}

/// Tickets are numbered in the order of their requests.
#[derive(Debug)]
struct Captures {
    running: BTreeSet<u64>,
    waiting: BTreeMap<u64, Arc<Mailbox>>,
    next_number: u64,
    last_begun: Instant,
}

/// A place in the queue of captures, and later the permit. Dropping it frees either.
#[derive(Debug)]
pub(crate) struct CaptureTicket {
    permits: Arc<SnapshotPermits>,
    number: u64,
}

impl SnapshotPermits {
    /// Permits so many captures and receptions at a time.
    #[must_use]
    pub fn new(captures_max: usize, receptions_max: usize) -> Self {
        let (running, waiting) = Default::default();
        let captures = Captures { running, waiting, next_number: 0, last_begun: Instant::now() };
        Self {
            captures_max,
            captures: Mutex::new(captures),
            receptions: Arc::new(Semaphore::new(receptions_max.min(Semaphore::MAX_PERMITS))),
            promises: Promises::default(),
        }
    }

    /// Stops counting the oldest capture if others wait and none has begun for this time. Otherwise a few state
    /// machines that hang would keep all groups from compacting their logs.
    pub fn pass_stalled_capture(&self, time: Duration) {
        let mut captures = self.captures();
        if !captures.waiting.is_empty() && captures.last_begun.elapsed() >= time {
            captures.running.pop_first();
            self.begin_next(captures);
        }
    }

    pub(super) fn try_receive(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.receptions).try_acquire_owned().ok()
    }

    /// The driver of this mailbox runs a cycle when the ticket is granted.
    pub(crate) fn request_capture(self: &Arc<Self>, mailbox: &Arc<Mailbox>) -> CaptureTicket {
        let mut captures = self.captures();
        let number = captures.next_number;
        captures.next_number += 1;
        captures.waiting.insert(number, Arc::clone(mailbox));
        self.begin_next(captures);
        CaptureTicket { permits: Arc::clone(self), number }
    }

    fn begin_next(&self, mut captures: MutexGuard<'_, Captures>) {
        if captures.running.len() < self.captures_max
            && let Some((number, mailbox)) = captures.waiting.pop_first()
        {
            captures.running.insert(number);
            captures.last_begun = Instant::now();
            drop(captures);
            mailbox.post(|_| {});
        }
    }

    /// Nothing under the lock panics.
    fn captures(&self) -> MutexGuard<'_, Captures> {
        self.captures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CaptureTicket {
    pub(crate) fn is_granted(&self) -> bool {
        !self.permits.captures().waiting.contains_key(&self.number)
    }
}

impl Drop for CaptureTicket {
    fn drop(&mut self) {
        let mut captures = self.permits.captures();
        captures.running.remove(&self.number);
        let _mailbox = captures.waiting.remove(&self.number);
        self.permits.begin_next(captures);
    }
}
