//! What the dispatcher passes to one stream.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_server_protocol::commands::Revision;
use tokio::sync::Notify;

use super::response::SharedEvents;
use crate::service::budgets::{Budget, Share};

/// Bytes of events that may wait for one stream.
const STREAM_BYTES_MAX: usize = 16 << 20;

/// Names a watch within its stream. Unlike its id, it is never used again.
pub(crate) type Serial = u64;

/// What has happened to a watch at a revision.
#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) watch: Serial,
    pub(crate) at: Revision,
    /// All its events of that revision. `None`: it is behind from that revision on.
    pub(crate) events: Option<Arc<SharedEvents>>,
    pub(crate) shares: Option<[Share; 2]>,
}

/// Items in the order of their revisions.
#[derive(Debug)]
pub(crate) struct Queue {
    items: Mutex<Vec<Item>>,
    pushed: Notify,
    /// Whether the dispatcher is about to wake the stream.
    is_listed: AtomicBool,
    of_stream: Arc<Budget>,
    pub(crate) of_identity: Arc<Budget>,
}

impl Queue {
    pub(crate) fn new(of_identity: Arc<Budget>) -> Self {
        let of_stream = Budget::new(STREAM_BYTES_MAX);
        let (items, pushed, is_listed) = Default::default();
        Self { items, pushed, is_listed, of_stream, of_identity }
    }

    pub(crate) fn has_room(&self) -> bool {
        !self.of_stream.is_used_up() && !self.of_identity.is_used_up()
    }

    /// Returns false if there is no room.
    pub(crate) fn push(&self, watch: Serial, at: Revision, events: Arc<SharedEvents>) -> bool {
        let mut items = self.items();
        let last = items.last().and_then(|item| item.events.as_ref());
        // Many watches of one stream may have the same events, which are in memory once.
        let is_shared = last.is_some_and(|last| Arc::ptr_eq(last, &events));
        let bytes = size_of::<Item>() + if is_shared { 0 } else { events.memory };
        let Some(shares) = self.of_stream.take(bytes).zip(self.of_identity.take(bytes)) else {
            return false;
        };
        items.push(Item { watch, at, events: Some(events), shares: Some(shares.into()) });
        true
    }

    pub(crate) fn push_behind(&self, watch: Serial, from: Revision) {
        self.items().push(Item { watch, at: from, events: None, shares: None });
    }

    /// Adds this to the queues that the dispatcher wakes after all its items, unless it is among them.
    pub(crate) fn list_in(self: &Arc<Self>, to_wake: &mut Vec<Arc<Self>>) {
        if !self.is_listed.load(Ordering::Relaxed) {
            self.is_listed.store(true, Ordering::Relaxed);
            to_wake.push(Arc::clone(self));
        }
    }

    /// Wakes the stream.
    pub(crate) fn wake(&self) {
        self.is_listed.store(false, Ordering::Relaxed);
        self.pushed.notify_one();
    }

    pub(crate) fn take(&self) -> Vec<Item> {
        std::mem::take(&mut *self.items())
    }

    /// Waits until there may be items.
    pub(crate) async fn woken(&self) {
        self.pushed.notified().await;
    }

    fn items(&self) -> MutexGuard<'_, Vec<Item>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
