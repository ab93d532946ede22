//! Where watches become current and cease to be. The dispatcher takes these changes to its own
//! [`Index`](super::index::Index), so no lock is held while it matches.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_server_protocol::commands::Revision;
use raft_server_store::{EventFilter, HeldStore};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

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
    /// Every current watch has all its events up to this revision in its queue, or before. Each stream has a
    /// receiver.
    delivered: watch::Sender<Revision>,
    first_stream: Notify,
    created: Instant,
}

#[derive(Default, Debug)]
struct Arrivals {
    /// The dispatcher has chosen the watchers of the changes up to here.
    claimed: Revision,
    /// Whether it waits for a stream, and not for the store.
    is_resting: bool,
    /// Keeps the revision at which the first stream has ended that wait, until the dispatcher holds it.
    held: Option<HeldStore>,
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
        let (arrivals, current, first_stream) = Default::default();
        let (delivered, created) = (watch::Sender::new(Revision::ZERO), Instant::now());
        Self { arrivals, current, delivered, first_stream, created }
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

    /// Counts a stream while it has the receiver of the delivered revision. `newest` returns that of the store, and
    /// holds it.
    pub(crate) fn open_stream(
        &self,
        newest: impl FnOnce() -> (Revision, Option<HeldStore>),
    ) -> watch::Receiver<Revision> {
        let mut arrivals = self.arrivals();
        if std::mem::take(&mut arrivals.is_resting) {
            (arrivals.claimed, arrivals.held) = newest();
            self.set_delivered(arrivals.claimed);
            self.first_stream.notify_one();
        }
        self.delivered.subscribe()
    }

    /// Has the dispatcher rest if there is no stream. The future returns the revision after which it continues.
    pub(crate) fn rest(&self) -> Option<impl Future<Output = (Revision, Option<HeldStore>)>> {
        let mut arrivals = self.arrivals();
        arrivals.is_resting = self.delivered.receiver_count() == 0;
        arrivals.is_resting.then_some(async {
            self.first_stream.notified().await;
            let mut arrivals = self.arrivals();
            (arrivals.claimed, arrivals.held.take())
        })
    }

    /// The next of the instants, an interval apart, at which idle streams wake together.
    pub(crate) fn next_beat(&self, now: Instant, interval: Duration) -> Instant {
        let beats = now.saturating_duration_since(self.created).as_nanos() / interval.as_nanos();
        u32::try_from(beats + 1).map_or(now + interval, |beats| self.created + interval * beats)
    }

    pub(crate) fn set_delivered(&self, revision: Revision) {
        self.delivered.send_replace(revision);
    }

    fn arrivals(&self) -> MutexGuard<'_, Arrivals> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn dispatcher_rests_only_without_streams_and_continues_where_the_first_one_opens() {
        let hub = Hub::default();
        let mut resting = pin!(hub.rest().unwrap());
        assert!(resting.as_mut().now_or_never().is_none());
        let streams = [7, 9].map(|newest| hub.open_stream(|| (Revision(newest), None)));
        assert_eq!(*streams[1].borrow(), Revision(7));
        assert_eq!(resting.now_or_never().map(|(claimed, _)| claimed), Some(Revision(7)));
        assert!(hub.rest().is_none());
        drop(streams);
        assert!(hub.rest().is_some());
    }
}
