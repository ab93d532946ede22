//! The events of one revision. Each is read once, and watches that select the same ones share their list.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;
use raft_server_store::etcd_types::etcd::Event;
use raft_server_store::etcd_types::store::Change;
use raft_server_store::etcd_types::store::change::Kind;
use raft_server_store::{EventFilter, HeldStore};

use super::response::{SharedEvents, memory_of};

/// Beyond so many bytes of events and lists, the watches of a revision read it from the history.
const REVISION_BYTES_MAX: usize = 16 << 20;

pub(crate) struct RevisionEvents<'a> {
    store: &'a HeldStore,
    changes: &'a [(Revision, Change)],
    /// The places of the changes, in the order of their keys.
    by_key: Vec<usize>,
    /// How many of the first so many in that order are deletions.
    deletions: Vec<usize>,
    /// By the places of their changes: without the previous version, and with it.
    events: Vec<[Option<Arc<Event>>; 2]>,
    lists: BTreeMap<Selection, Arc<SharedEvents>>,
    bytes: usize,
}

/// The events of a revision that a filter selects. There is at least one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Selection {
    /// In the order of the keys.
    start: usize,
    end: usize,
    has_puts: bool,
    has_deletions: bool,
    has_previous: bool,
}

impl<'a> RevisionEvents<'a> {
    pub(crate) fn new(store: &'a HeldStore, changes: &'a [(Revision, Change)]) -> Self {
        let mut by_key: Vec<_> = (0..changes.len()).collect();
        by_key.sort_unstable_by_key(|place| &changes[*place].1.key);
        let mut deletions = vec![0];
        for (before, place) in by_key.iter().enumerate() {
            deletions
                .push(deletions[before] + usize::from(changes[*place].1.kind() == Kind::Deleted));
        }
        let events = vec![[None, None]; changes.len()];
        Self { store, changes, by_key, deletions, events, lists: BTreeMap::new(), bytes: 0 }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.changes.iter().map(|(_, change)| &change.key)
    }

    /// `None` if the filter selects no event. It takes two searches, however many it selects.
    pub(crate) fn select(&self, filter: &EventFilter) -> Option<Selection> {
        let keys = filter.keys.within(&self.by_key, |place| &self.changes[*place].1.key);
        let deletions = self.deletions[keys.end] - self.deletions[keys.start];
        let has_puts = filter.has_puts && deletions < keys.len();
        let (has_deletions, has_previous) =
            (filter.has_deletions && deletions > 0, filter.has_previous);
        let selection =
            Selection { start: keys.start, end: keys.end, has_puts, has_deletions, has_previous };
        (has_puts || has_deletions).then_some(selection)
    }

    /// `None` if the events are too large or cannot be read. The watches read the history then, and meet a failure
    /// themselves.
    pub(crate) fn list(&mut self, selection: Selection) -> Option<Arc<SharedEvents>> {
        if let Some(list) = self.lists.get(&selection) {
            return Some(Arc::clone(list));
        }
        if self.bytes > REVISION_BYTES_MAX {
            return None;
        }
        let Selection { start, end, has_puts, has_deletions, has_previous } = selection;
        let mut places = self.by_key[start..end].to_vec();
        places.retain(|place| match self.changes[*place].1.kind() {
            Kind::Deleted => has_deletions,
            Kind::Created | Kind::Updated => has_puts,
        });
        places.sort_unstable();
        self.bytes += size_of_val(&places[..]);
        let events = places.into_iter().map(|place| self.event(place, has_previous));
        let list = SharedEvents::new(events.collect::<Option<_>>()?);
        Some(Arc::clone(self.lists.entry(selection).or_insert(list)))
    }

    fn event(&mut self, place: usize, has_previous: bool) -> Option<Arc<Event>> {
        let kept = &mut self.events[place][usize::from(has_previous)];
        if kept.is_none() && self.bytes <= REVISION_BYTES_MAX {
            let (at, change) = &self.changes[place];
            let event = self.store.event(*at, change, has_previous).ok()?;
            self.bytes += memory_of(&event);
            *kept = Some(Arc::new(event));
        }
        kept.clone()
    }
}
