//! Where watches become current and cease to be. The dispatcher takes these changes to its own
//! [`Index`](super::index::Index), so no lock is held while it matches.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_server_protocol::commands::Revision;
use raft_server_store::EventFilter;
use tokio::sync::watch;

use super::queue::{Queue, Serial};

/// A watch while it is current.
#[derive(Debug)]
pub(crate) struct Watcher {
    /// Unique in the hub.
    pub(crate) number: u64,
    pub(crate) serial: Serial,
    pub(crate) filter: EventFilter,
    /// The first revision that the dispatcher delivers to it.
    pub(crate) from: Revision,
    pub(crate) queue: Arc<Queue>,
    has_left: AtomicBool,
}

impl Watcher {
    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Relaxed)
    }
}

/// How far the dispatcher is, and what it has not seen yet.
#[derive(Debug)]
pub(crate) struct Hub {
    arrivals: Mutex<Arrivals>,
    current: AtomicUsize,
    /// Every current watch has all its events up to this revision in its queue, or before.
    delivered: watch::Sender<Revision>,
}

#[derive(Default, Debug)]
struct Arrivals {
    /// The dispatcher has chosen the watchers of the changes up to here.
    claimed: Revision,
    last_number: u64,
    moves: Moves,
}

/// The changes of the watchers since the dispatcher has last taken them.
#[derive(Default, Debug)]
pub(crate) struct Moves {
    pub(crate) joined: BTreeMap<u64, Arc<Watcher>>,
    /// Those that were taken earlier.
    pub(crate) left: Vec<Arc<Watcher>>,
}

impl Default for Hub {
    fn default() -> Self {
        let (arrivals, current) = Default::default();
        Self { arrivals, current, delivered: watch::Sender::new(Revision::ZERO) }
    }
}

impl Hub {
    /// Makes a watch current from the revision `next` on, or from a later one if the dispatcher is beyond it.
    pub(crate) fn join(
        &self,
        (queue, serial): (&Arc<Queue>, Serial),
        filter: &EventFilter,
        next: Revision,
    ) -> Arc<Watcher> {
        self.current.fetch_add(1, Ordering::Relaxed);
        let mut arrivals = self.arrivals();
        arrivals.last_number += 1;
        let watcher = Arc::new(Watcher {
            number: arrivals.last_number,
            serial,
            filter: filter.clone(),
            from: next.max(arrivals.claimed.next()),
            queue: Arc::clone(queue),
            has_left: AtomicBool::new(false),
        });
        arrivals.moves.joined.insert(watcher.number, Arc::clone(&watcher));
        watcher
    }

    pub(crate) fn leave(&self, watcher: &Arc<Watcher>) {
        if watcher.has_left.swap(true, Ordering::Relaxed) {
            return;
        }
        self.current.fetch_sub(1, Ordering::Relaxed);
        let moves = &mut self.arrivals().moves;
        if moves.joined.remove(&watcher.number).is_none() {
            moves.left.push(Arc::clone(watcher));
        }
    }

    /// Watches that join from now on begin after a revision. Returns what has changed before.
    pub(crate) fn claim(&self, revision: Revision) -> Moves {
        let mut arrivals = self.arrivals();
        arrivals.claimed = revision;
        std::mem::take(&mut arrivals.moves)
    }

    /// The same if nothing has changed. Returns whether that is so.
    pub(crate) fn claim_if_unchanged(&self, revision: Revision) -> bool {
        let mut arrivals = self.arrivals();
        let is_unchanged = arrivals.moves.joined.is_empty() && arrivals.moves.left.is_empty();
        if is_unchanged {
            arrivals.claimed = revision;
        }
        is_unchanged
    }

    pub(crate) fn current_watches(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    pub(crate) fn delivered(&self) -> watch::Receiver<Revision> {
        self.delivered.subscribe()
    }

    pub(crate) fn set_delivered(&self, revision: Revision) {
        self.delivered.send_replace(revision);
    }

    fn arrivals(&self) -> MutexGuard<'_, Arrivals> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
