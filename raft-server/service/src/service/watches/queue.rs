//! What the dispatcher passes to one stream.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use raft_server_port::budgets::{Budget, Share};
use raft_server_protocol::commands::Revision;

use super::response::SharedEvents;

/// Bytes of events that may wait for one stream.
const STREAM_BYTES_MAX: usize = 16 << 20;
/// The room for items that an empty queue keeps.
const KEPT_ITEMS_MAX: usize = 4;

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
    waiting: Mutex<Waiting>,
    /// Whether the dispatcher is about to wake the stream.
    is_listed: AtomicBool,
    of_stream: Arc<Budget>,
    pub(crate) of_identity: Arc<Budget>,
}

#[derive(Default, Debug)]
struct Waiting {
    items: VecDeque<Item>,
    stream: Option<Waker>,
}

impl Queue {
    pub(crate) fn new(of_identity: Arc<Budget>) -> Self {
        let of_stream = Budget::new(STREAM_BYTES_MAX);
        let (waiting, is_listed) = Default::default();
        Self { waiting, is_listed, of_stream, of_identity }
    }

    pub(crate) fn has_room(&self) -> bool {
        !self.of_stream.is_used_up() && !self.of_identity.is_used_up()
    }

    /// Returns false if there is no room.
    pub(crate) fn push(&self, watch: Serial, at: Revision, events: Arc<SharedEvents>) -> bool {
        let items = &mut self.waiting().items;
        let last = items.back().and_then(|item| item.events.as_ref());
        // Many watches of one stream may have the same events, which are in memory once.
        let is_shared = last.is_some_and(|last| Arc::ptr_eq(last, &events));
        let bytes = size_of::<Item>() + if is_shared { 0 } else { events.memory };
        let Some(shares) = self.of_stream.take(bytes).zip(self.of_identity.take(bytes)) else {
            return false;
        };
        items.push_back(Item { watch, at, events: Some(events), shares: Some(shares.into()) });
        true
    }

    pub(crate) fn push_behind(&self, watch: Serial, from: Revision) {
        self.waiting().items.push_back(Item { watch, at: from, events: None, shares: None });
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
        let stream = self.waiting().stream.take();
        stream.into_iter().for_each(Waker::wake);
    }

    /// Moves the items to an empty list, whose memory takes the next ones.
    pub(crate) fn take(&self, empty: &mut VecDeque<Item>) {
        empty.shrink_to(KEPT_ITEMS_MAX);
        std::mem::swap(&mut self.waiting().items, empty);
    }

    /// Ready if there are items.
    pub(crate) fn poll_items(&self, cx: &Context<'_>) -> Poll<()> {
        let mut waiting = self.waiting();
        if !waiting.items.is_empty() {
            return Poll::Ready(());
        }
        waiting.stream = Some(cx.waker().clone());
        Poll::Pending
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
