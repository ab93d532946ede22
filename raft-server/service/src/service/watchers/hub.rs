//! The current watches of a node, by their keys.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_server_protocol::commands::Revision;
use raft_server_store::EventFilter;
use raft_server_store::etcd_types::Interval;
use raft_server_store::etcd_types::store::Change;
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

/// The current watches, and how far the dispatcher is.
#[derive(Debug)]
pub(crate) struct Hub {
    index: Mutex<Index>,
    /// Every current watch has all its events up to this revision in its queue, or before.
    delivered: watch::Sender<Revision>,
}

/// Watchers by the longest prefix that all their keys have. A key is looked up once for each length of a prefix.
#[derive(Default, Debug)]
pub(crate) struct Index {
    /// The dispatcher has chosen the watchers of the changes up to here.
    pub(crate) matched: Revision,
    by_prefix: HashMap<Bytes, BTreeMap<u64, Arc<Watcher>>>,
    /// The number of prefixes with each length.
    lengths: BTreeMap<usize, usize>,
    joined: u64,
    /// The number of watchers in `by_prefix`.
    current: usize,
}

impl Default for Hub {
    fn default() -> Self {
        Self { index: Mutex::default(), delivered: watch::Sender::new(Revision::ZERO) }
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
        let mut index = self.index();
        index.joined += 1;
        index.current += 1;
        let watcher = Arc::new(Watcher {
            number: index.joined,
            serial,
            filter: filter.clone(),
            from: next.max(index.matched.next()),
            queue: Arc::clone(queue),
            has_left: AtomicBool::new(false),
        });
        let prefix = common_prefix(&filter.keys);
        if !index.by_prefix.contains_key(&prefix) {
            *index.lengths.entry(prefix.len()).or_default() += 1;
        }
        index.by_prefix.entry(prefix).or_default().insert(watcher.number, Arc::clone(&watcher));
        watcher
    }

    pub(crate) fn leave(&self, watcher: &Watcher) {
        watcher.has_left.store(true, Ordering::Relaxed);
        let (mut index, prefix) = (self.index(), common_prefix(&watcher.filter.keys));
        let Some(watchers) = index.by_prefix.get_mut(&prefix) else { return };
        let (was_current, is_last) =
            (watchers.remove(&watcher.number).is_some(), watchers.is_empty());
        index.current -= usize::from(was_current);
        if is_last {
            index.by_prefix.remove(&prefix);
            match index.lengths.get_mut(&prefix.len()) {
                Some(prefixes @ 2..) => *prefixes -= 1,
                Some(_) | None => drop(index.lengths.remove(&prefix.len())),
            }
        }
    }

    pub(crate) fn current_watches(&self) -> usize {
        self.index().current
    }

    pub(crate) fn delivered(&self) -> watch::Receiver<Revision> {
        self.delivered.subscribe()
    }

    pub(crate) fn set_delivered(&self, revision: Revision) {
        self.delivered.send_replace(revision);
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    pub(crate) fn watchers_of<'a>(
        &'a self,
        at: Revision,
        change: &'a Change,
    ) -> impl Iterator<Item = &'a Arc<Watcher>> {
        let lengths = self.lengths.range(..=change.key.len());
        let groups = lengths.filter_map(|(length, _)| self.by_prefix.get(&change.key[..*length]));
        let watchers = groups.flat_map(BTreeMap::values);
        watchers.filter(move |watcher| watcher.from <= at && watcher.filter.selects(change))
    }

    /// Puts all watches behind, and continues after a revision.
    pub(crate) fn skip_to(&mut self, revision: Revision) {
        let watchers: BTreeMap<_, _> =
            std::mem::take(&mut self.by_prefix).into_values().flatten().collect();
        for watcher in watchers.values() {
            watcher.queue.push_behind(watcher.serial, self.matched.next());
            watcher.queue.wake();
        }
        self.lengths.clear();
        self.current = 0;
        self.matched = revision;
    }
}

/// What all keys of an interval begin with.
fn common_prefix(Interval { start, end }: &Interval) -> Bytes {
    let Some(end) = end else { return Bytes::new() };
    let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
    // The end of a prefix differs from it by one in its last byte.
    let is_prefix = end.len() == common + 1
        && start.get(common).is_some_and(|byte| byte.checked_add(1) == Some(end[common]));
    start.slice(..common + usize::from(is_prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A watch would miss the events of a key that lacks its prefix.
    #[test]
    fn every_key_of_an_interval_has_its_prefix() {
        let mut keys = vec![Bytes::new()];
        for length in 0..3 {
            let shorter: Vec<_> = keys.iter().filter(|key| key.len() == length).cloned().collect();
            let longer =
                |key: Bytes| [0, 1, 2, 255].map(|byte| Bytes::from([&key[..], &[byte]].concat()));
            keys.extend(shorter.into_iter().flat_map(longer));
        }
        for (start, end) in keys.iter().flat_map(|start| keys.iter().map(move |end| (start, end))) {
            let interval = Interval { start: start.clone(), end: Some(end.clone()) };
            let prefix = common_prefix(&interval);
            let lacks = keys.iter().find(|key| interval.contains(key) && !key.starts_with(&prefix));
            assert_eq!(lacks, None, "{interval:?}");
        }
        assert_eq!(common_prefix(&Interval { start: "a/".into(), end: Some("a0".into()) }), "a/");
    }
}
