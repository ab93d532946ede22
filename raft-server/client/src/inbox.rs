//! The events of a watch that its task has received and its program has not taken.

use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_server_protocol::commands::{KeyValue, Revision};
use raft_server_protocol::wire::Event;
use tokio::sync::Notify;

use crate::error::Error;

/// The events that wait for the program. Beyond this the watch leaves its node, and continues when they are taken.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// What the task of a watch passes to the program.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    state: Mutex<State>,
    filled: Notify,
    emptied: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Whole revisions.
    events: Vec<Event>,
    bytes: usize,
    /// The first revision after those that were received.
    next: Revision,
    /// It follows the events.
    error: Option<Error>,
}

impl Inbox {
    /// Adds all events before a revision. Returns whether there is room for more.
    pub(crate) fn push(&self, mut events: Vec<Event>, next: Revision) -> bool {
        let size = |kv: &KeyValue| kv.key.len() + kv.value.len();
        let bytes =
            |it: &Event| size_of::<Event>() + size(&it.kv) + it.prev_kv.as_ref().map_or(0, size);
        let mut state = self.state();
        state.bytes += events.iter().map(bytes).sum::<usize>();
        state.events.append(&mut events);
        (state.next, state.error) = (next, None);
        if !state.events.is_empty() {
            self.filled.notify_one();
        }
        state.bytes < WAITING_BYTES_MAX
    }

    pub(crate) fn fail(&self, error: Error) {
        self.state().error = Some(error);
        self.filled.notify_one();
    }

    /// Waits until the program has taken everything.
    pub(crate) async fn taken(&self) {
        let is_empty =
            |state: MutexGuard<'_, State>| state.events.is_empty() && state.error.is_none();
        while !is_empty(self.state()) {
            self.emptied.notified().await;
        }
    }

    /// Waits for events or an error. Loses nothing if it is dropped.
    pub(crate) async fn next(&self) -> Result<Vec<Event>, Error> {
        loop {
            if let Some(taken) = self.take() {
                self.emptied.notify_one();
                return taken;
            }
            self.filled.notified().await;
        }
    }

    /// The first revision whose events were not taken.
    pub(crate) fn next_revision(&self) -> Revision {
        let state = self.state();
        state.events.first().map_or(state.next, |event| event.kv.mod_revision)
    }

    fn take(&self) -> Option<Result<Vec<Event>, Error>> {
        let mut state = self.state();
        if state.events.is_empty() {
            return state.error.take().map(Err);
        }
        state.bytes = 0;
        Some(Ok(std::mem::take(&mut state.events)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
