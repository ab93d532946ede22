//! Reads each new revision once, and passes its events to the current watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use super::super::read_threads::ReadKind;
use super::super::state::Services;
use super::hub::{Hub, Watcher};
use crate::kv::data::Revision;
use crate::kv::messages::etcd::Event;
use crate::kv::messages::store::Change;
use crate::kv::state_machine::{HeldStore, KvReader, ReadError};

/// The changes that one round reads, unless a single revision has more.
const CHANGES_MAX: usize = 1024;
/// The watches of a revision with more bytes of events read them from the history, one after the other.
const REVISION_BYTES_MAX: usize = 16 << 20;

/// The watchers of one revision by their numbers, each with the places of its changes.
type Matches = BTreeMap<u64, (Arc<Watcher>, Vec<usize>)>;

impl Services {
    /// Runs the dispatcher. It holds the revision that it has reached, so a compaction cancels no current watch and
    /// takes no previous version from it.
    pub(in super::super) async fn dispatch_events(self) {
        self.until(KvReader::is_upgraded).await;
        let (hub, reader) = (&self.0.hub, &self.0.reader);
        let (mut flushes, mut before) = (reader.subscribe(), None::<Arc<HeldStore>>);
        loop {
            flushes.mark_unchanged();
            let (held, after) = {
                let (mut index, newest) = (hub.index(), reader.revision());
                // A restored store may lack the revisions since the last round.
                let continued = before.take().filter(|_| !index.is_empty());
                let held = continued.and_then(|_before| reader.hold(index.matched));
                if held.is_none() {
                    index.skip_to(newest);
                }
                (held.or_else(|| reader.hold(newest)).map(Arc::new), index.matched)
            };
            before.clone_from(&held);
            let Some(held) = held else { continue };
            let mut reached = after;
            if held.revision() > after {
                let (services, store) = (self.clone(), Arc::clone(&held));
                let round = move |_: &_, _: &_| dispatch(&services.0.hub, &store, after);
                match self.0.threads.run(ReadKind::Events, round).await {
                    Some(Ok(last)) => reached = last,
                    // The watches meet the failure themselves.
                    Some(Err(_)) => before = None,
                    None => return,
                }
                before =
                    before.and_then(|before| reader.hold(reached).map(Arc::new).or(Some(before)));
            }
            hub.set_delivered(reached);
            let is_current = held.revision() <= reached;
            drop(held);
            if is_current && flushes.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Delivers the next revisions. Returns the last one.
fn dispatch(hub: &Hub, store: &HeldStore, after: Revision) -> Result<Revision, ReadError> {
    let (changes, last) = store.changes(after, store.revision(), CHANGES_MAX, |_| true)?;
    let mut queues = BTreeMap::new();
    for changes in changes.chunk_by(|a, b| a.0 == b.0) {
        let at = changes[0].0;
        let matches = match_revision(hub, changes);
        // After a failure the watches read the history, and meet it themselves.
        let events = read_events(store, changes, &matches).unwrap_or_default();
        for (watcher, places) in matches.into_values().filter(|(it, _)| !it.has_left()) {
            let events = events
                .as_ref()
                .and_then(|events| places.iter().map(|place| events.get(place).cloned()).collect());
            if !events.is_some_and(|events| watcher.queue.push(watcher.serial, at, events)) {
                hub.leave(&watcher);
                watcher.queue.push_behind(watcher.serial, at);
            }
            queues.entry(Arc::as_ptr(&watcher.queue).addr()).or_insert((watcher.number, watcher));
        }
    }
    hub.index().matched = last;
    let woken: BTreeMap<_, _> = queues.into_values().collect();
    woken.values().for_each(|watcher| watcher.queue.wake());
    Ok(last)
}

fn match_revision(hub: &Hub, changes: &[(Revision, Change)]) -> Matches {
    let (mut index, mut matches) = (hub.index(), Matches::new());
    for (place, (at, change)) in changes.iter().enumerate() {
        for watcher in index.watchers_of(*at, change) {
            let new = || (Arc::clone(watcher), Vec::new());
            matches.entry(watcher.number).or_insert_with(new).1.push(place);
        }
        index.matched = *at;
    }
    matches
}

/// The events that any watcher needs, by the places of their changes. `None` if they are too large.
fn read_events(
    store: &HeldStore,
    changes: &[(Revision, Change)],
    matches: &Matches,
) -> Result<Option<BTreeMap<usize, Arc<Event>>>, ReadError> {
    let mut has_previous = BTreeMap::<usize, bool>::new();
    for (watcher, places) in matches.values() {
        for place in places {
            *has_previous.entry(*place).or_default() |= watcher.filter.has_previous;
        }
    }
    let (mut events, mut bytes) = (BTreeMap::new(), 0);
    for (place, has_previous) in has_previous {
        let (at, change) = &changes[place];
        let event = store.event(*at, change, has_previous)?;
        bytes += size_of::<Event>() + event.encoded_len();
        if bytes > REVISION_BYTES_MAX {
            return Ok(None);
        }
        events.insert(place, Arc::new(event));
    }
    Ok(Some(events))
}
