//! Reads each new revision once, and passes its events to the current watches.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use prost::Message;
use raft_server_protocol::commands::Revision;
use raft_server_store::etcd_types::etcd::Event;
use raft_server_store::etcd_types::store::Change;
use raft_server_store::{HeldStore, KvReader, ReadError};

use crate::service::read_threads::ReadKind;
use crate::service::state::Services;
use crate::service::watchers::hub::{Hub, Watcher};
use crate::service::watchers::response::SharedEvents;

/// The changes that one round reads, unless a single revision has more.
const CHANGES_MAX: usize = 1024;
/// The watches of a revision with more bytes of events read them from the history, one after the other.
const REVISION_BYTES_MAX: usize = 16 << 20;

/// A watcher with the places of its changes among those of one revision.
struct Match {
    watcher: Arc<Watcher>,
    first: usize,
    further: Vec<usize>,
}

/// The events of a revision by the places of their changes: without the previous version, and with it if any watcher
/// needs that.
type Events = BTreeMap<usize, [Arc<Event>; 2]>;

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
    let mut to_wake = Vec::new();
    for changes in changes.chunk_by(|a, b| a.0 == b.0) {
        let at = changes[0].0;
        let matches = match_revision(hub, changes);
        // After a failure the watches read the history, and meet it themselves.
        let events = read_events(store, changes, &matches).unwrap_or_default();
        let mut last_lists = [None, None];
        for matched in matches.iter().filter(|it| !it.watcher.has_left()) {
            let watcher = &matched.watcher;
            let events = events.as_ref().map(|events| matched.events(events, &mut last_lists));
            if !events.is_some_and(|events| watcher.queue.push(watcher.serial, at, events)) {
                hub.leave(watcher);
                watcher.queue.push_behind(watcher.serial, at);
            }
            watcher.queue.list_in(&mut to_wake);
        }
    }
    hub.index().matched = last;
    to_wake.iter().for_each(|queue| queue.wake());
    Ok(last)
}

fn match_revision(hub: &Hub, changes: &[(Revision, Change)]) -> Vec<Match> {
    let (mut index, mut matches, mut by_number) = (hub.index(), Vec::new(), HashMap::new());
    for (place, (at, change)) in changes.iter().enumerate() {
        for watcher in index.watchers_of(*at, change) {
            // Most revisions have one change, which has each watcher once.
            let new = matches.len();
            let known = if changes.len() == 1 {
                new
            } else {
                *by_number.entry(watcher.number).or_insert(new)
            };
            match matches.get_mut(known) {
                Some(Match { further, .. }) => further.push(place),
                None => {
                    matches.push(Match {
                        watcher: Arc::clone(watcher),
                        first: place,
                        further: Vec::new(),
                    });
                }
            }
        }
        index.matched = *at;
    }
    matches
}

/// The events that any watcher needs. `None` if they are too large.
fn read_events(
    store: &HeldStore,
    changes: &[(Revision, Change)],
    matches: &[Match],
) -> Result<Option<Events>, ReadError> {
    let mut has_previous = BTreeMap::<usize, bool>::new();
    for matched in matches {
        for place in matched.places() {
            *has_previous.entry(place).or_default() |= matched.watcher.filter.has_previous;
        }
    }
    let (mut events, mut bytes) = (BTreeMap::new(), 0);
    for (place, has_previous) in has_previous {
        let (at, change) = &changes[place];
        let whole = Arc::new(store.event(*at, change, has_previous)?);
        bytes += size_of::<Event>() + whole.encoded_len();
        if bytes > REVISION_BYTES_MAX {
            return Ok(None);
        }
        let short = match whole.prev_kv {
            Some(_) => {
                Arc::new(Event { r#type: whole.r#type, kv: whole.kv.clone(), prev_kv: None })
            }
            None => Arc::clone(&whole),
        };
        events.insert(place, [short, whole]);
    }
    Ok(Some(events))
}

impl Match {
    fn places(&self) -> impl Iterator<Item = usize> {
        std::iter::once(self.first).chain(self.further.iter().copied())
    }

    /// Its events. It shares them with the last match that has the same form of events, if their places are equal.
    fn events<'a>(
        &'a self,
        events: &Events,
        last_lists: &mut [Option<(&'a Self, Arc<SharedEvents>)>; 2],
    ) -> Arc<SharedEvents> {
        let form = usize::from(self.watcher.filter.has_previous);
        last_lists[form].take_if(|(last, _)| !last.places().eq(self.places()));
        let list = || self.places().map(|place| Arc::clone(&events[&place][form])).collect();
        Arc::clone(&last_lists[form].get_or_insert_with(|| (self, SharedEvents::new(list()))).1)
    }
}
