//! What the dispatcher passes to one stream.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message;
use tokio::sync::Notify;

use super::super::budgets::{Budget, Share};
use crate::kv::data::Revision;
use crate::kv::messages::etcd::Event;

/// Bytes of events that may wait for one stream.
const STREAM_BYTES_MAX: usize = 16 << 20;

/// Names a watch within its stream. Unlike its id, it is never used again.
pub(super) type Serial = u64;

/// What has happened to a watch at a revision.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) watch: Serial,
    pub(super) at: Revision,
    /// All its events of that revision. `None`: it is behind from that revision on.
    pub(super) events: Option<Vec<Arc<Event>>>,
    _shares: Option<[Share; 2]>,
}

/// Items in the order of their revisions.
#[derive(Debug)]
pub(super) struct Queue {
    items: Mutex<Vec<Item>>,
    pushed: Notify,
    of_stream: Arc<Budget>,
    pub(super) of_identity: Arc<Budget>,
}

impl Queue {
    pub(super) fn new(of_identity: Arc<Budget>) -> Self {
        let of_stream = Budget::new(STREAM_BYTES_MAX);
        Self { items: Mutex::default(), pushed: Notify::new(), of_stream, of_identity }
    }

    /// Returns false if there is no room.
    pub(super) fn push(&self, watch: Serial, at: Revision, events: Vec<Arc<Event>>) -> bool {
        let mut items = self.items();
        // Many watches of one stream may have the same events, which are in memory once.
        let last = items.last().and_then(|item| item.events.as_deref()).unwrap_or_default();
        let is_shared =
            |place: usize| last.get(place).is_some_and(|it| Arc::ptr_eq(it, &events[place]));
        let own = (0..events.len()).filter(|place| !is_shared(*place));
        let own: usize = own.map(|place| size_of::<Event>() + events[place].encoded_len()).sum();
        let bytes = size_of::<Item>() + size_of_val(&events[..]) + own;
        let Some(shares) = self.of_stream.take(bytes).zip(self.of_identity.take(bytes)) else {
            return false;
        };
        items.push(Item { watch, at, events: Some(events), _shares: Some(shares.into()) });
        true
    }

    pub(super) fn push_behind(&self, watch: Serial, from: Revision) {
        self.items().push(Item { watch, at: from, events: None, _shares: None });
    }

    /// Wakes the stream. The dispatcher does that once for all its items.
    pub(super) fn wake(&self) {
        self.pushed.notify_one();
    }

    pub(super) fn take(&self) -> Vec<Item> {
        std::mem::take(&mut *self.items())
    }

    /// Waits until there may be items.
    pub(super) async fn woken(&self) {
        self.pushed.notified().await;
    }

    fn items(&self) -> MutexGuard<'_, Vec<Item>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
