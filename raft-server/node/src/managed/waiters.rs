//! The callers that wait for a change of the state, by their topics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};

use super::context::Topic;
use crate::error::ReadError;

/// How many woken waiters query the state machine at a time. Commands and other queries take turns with them.
const QUERIES_MAX: usize = 16;

/// What the entries of one batch may have changed.
#[derive(Debug, Default)]
pub(crate) enum Affected {
    #[default]
    Nothing,
    /// The queries of these topics, and all that have no topic.
    Topics(Vec<Topic>),
    Everything,
}

/// The waiters of one node.
#[derive(Debug)]
pub(crate) struct Waiters {
    state: Mutex<State>,
    pub(crate) turns: Arc<Semaphore>,
    pub(crate) dismissed: Notify,
}

/// Wakes the waiters of one topic.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    pub(crate) count: AtomicU64,
    pub(crate) raised: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Each with the number of its waiters.
    signals: BTreeMap<Option<Topic>, (Arc<Signal>, usize)>,
    /// How often the waiters were sent away, and why the last time.
    dismissals: (u64, Option<ReadError>),
    /// Whether a task checks that this node is up to date.
    is_watched: bool,
}

impl Affected {
    pub(crate) fn add(&mut self, topics: &[Topic]) {
        match self {
            Self::Nothing => *self = Self::Topics(topics.to_vec()),
            Self::Topics(known) => known.extend(topics),
            Self::Everything => {}
        }
    }
}

impl Waiters {
    pub(crate) fn join(&self, topic: Option<Topic>) -> Arc<Signal> {
        let mut state = self.state();
        let (signal, waiters) = state.signals.entry(topic).or_default();
        *waiters += 1;
        Arc::clone(signal)
    }

    pub(crate) fn leave(&self, topic: Option<Topic>) {
        let signals = &mut self.state().signals;
        match signals.get_mut(&topic) {
            Some((_, waiters @ 2..)) => *waiters -= 1,
            Some(_) | None => drop(signals.remove(&topic)),
        }
    }

    pub(crate) fn wake(&self, affected: &Affected) {
        let signals = &self.state().signals;
        let raise = |(signal, _): &(Arc<Signal>, usize)| {
            signal.count.fetch_add(1, Ordering::AcqRel);
            signal.raised.notify_waiters();
        };
        match affected {
            Affected::Nothing => {}
            Affected::Topics(topics) => {
                let topics = topics.iter().copied().map(Some).chain([None]);
                topics.filter_map(|topic| signals.get(&topic)).for_each(raise);
            }
            Affected::Everything => signals.values().for_each(raise),
        }
    }

    /// Ends every wait with this error.
    pub(crate) fn dismiss(&self, reason: ReadError) {
        let mut state = self.state();
        state.dismissals = (state.dismissals.0 + 1, Some(reason));
        drop(state);
        self.dismissed.notify_waiters();
    }

    pub(crate) fn dismissals(&self) -> (u64, Option<ReadError>) {
        self.state().dismissals.clone()
    }

    /// Returns whether the caller has to start the task that watches the node.
    pub(crate) fn begin_watch(&self) -> bool {
        !std::mem::replace(&mut self.state().is_watched, true)
    }

    pub(crate) fn end_watch(&self) {
        self.state().is_watched = false;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state().signals.is_empty()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Waiters {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            dismissed: Notify::new(),
            turns: Arc::new(Semaphore::new(QUERIES_MAX)),
        }
    }
}
