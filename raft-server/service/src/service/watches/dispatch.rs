//! Reads each new revision once, and passes its events to the current watches.
//!
//! All work that grows with the number of watches or changes runs on a thread of its own, and holds no lock.

use std::sync::Arc;
use std::time::Duration;

use raft_server_port::budgets::ByIdentity;
use raft_server_protocol::commands::Revision;
use raft_server_store::{HeldStore, KvReader};
use tokio::time::sleep;

use super::hub::Hub;
use super::index::Index;
use super::queue::Queue;
use super::revision_events::RevisionEvents;
use crate::service::read_threads::ReadKind;
use crate::service::replica::Replica;

/// The changes that one round reads, unless a single revision has more.
const CHANGES_MAX: usize = 1024;
/// The memory with which watches catch up is freed when none has used it for so long.
const HISTORY_IDLE_TIME: Duration = Duration::from_secs(10);

/// Large revisions that are being sent to the watches of one identity. Each is in memory as a whole.
const LARGE_REVISIONS_MAX: usize = 3;

/// What all streams of a node share: the hub, and the budgets of each identity.
pub(crate) struct Dispatcher {
    replica: Arc<Replica>,
    pub(super) hub: Hub,
    pub(super) watches: ByIdentity,
    pub(super) event_bytes: ByIdentity,
    pub(super) large_revisions: ByIdentity,
}

impl Dispatcher {
    pub(crate) fn new(replica: &Arc<Replica>) -> Self {
        let limits = &replica.options().limits;
        Self {
            replica: Arc::clone(replica),
            hub: Hub::default(),
            watches: ByIdentity::new(limits.watches_max),
            event_bytes: ByIdentity::new(limits.event_bytes_max),
            large_revisions: ByIdentity::new(LARGE_REVISIONS_MAX),
        }
    }

    pub(crate) fn current_watches(&self) -> usize {
        self.hub.current_watches()
    }

    /// Runs the dispatcher. It holds the revision that it has reached, so a compaction cancels no current watch and
    /// takes no previous version from it.
    pub(crate) async fn dispatch_events(self: Arc<Self>) -> Option<()> {
        self.replica.until(KvReader::is_upgraded).await;
        let (hub, reader) = (&self.hub, &self.replica.reader);
        let (mut flushes, mut before) = (reader.subscribe(), None::<Arc<HeldStore>>);
        let (mut index, mut reached) = (Index::default(), Revision::ZERO);
        loop {
            flushes.mark_unchanged();
            let newest = reader.revision();
            let is_idle = index.is_empty() && hub.claim_if_unchanged(newest);
            // A restored store may lack the revisions since the last round.
            let continued = before.take().filter(|_| !is_idle).and_then(|_it| reader.hold(reached));
            if continued.is_none() {
                if !is_idle {
                    let (all, last) = (std::mem::take(&mut index), reached);
                    self.on_thread(move |hub| put_behind(hub, all, (last, newest))).await?;
                }
                reached = newest;
            }
            let Some(held) = continued.or_else(|| reader.hold(newest)).map(Arc::new) else {
                continue;
            };
            before = Some(Arc::clone(&held));
            if held.revision() > reached {
                let (store, after) = (Arc::clone(&held), reached);
                let round = move |hub: &Hub| (dispatch(hub, &mut index, &store, after), index);
                let last;
                (last, index) = self.on_thread(round).await?;
                reached = last.unwrap_or(reached);
                before = last.and_then(|last| reader.hold(last).map(Arc::new).or(before));
            }
            hub.set_delivered(reached);
            let is_current = held.revision() <= reached;
            drop(held);
            if !is_current {
                continue;
            }
            // Most nodes have no watch, and their writes need not wake this task.
            if let Some(first_stream) = index.is_empty().then(|| hub.rest()).flatten() {
                drop(before.take());
                let (claimed, held) = first_stream.await;
                (reached, before) = (claimed, held.map(Arc::new));
            } else {
                flushes.changed().await.ok()?;
            }
        }
    }

    pub(crate) async fn drop_unused_history(self: Arc<Self>) {
        self.replica.until(KvReader::is_upgraded).await;
        loop {
            sleep(HISTORY_IDLE_TIME).await;
            self.replica
                .threads
                .run(ReadKind::History, |reader, _| reader.drop_unused_history())
                .await;
        }
    }

    /// `None` if the runtime shuts down.
    async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Hub) -> T + Send + 'static,
    ) -> Option<T> {
        let dispatcher = Arc::clone(self);
        self.replica.threads.run(ReadKind::Events, move |_, _| work(&dispatcher.hub)).await
    }
}

/// Has all watches read the history after the first revision. The dispatcher continues after the second.
fn put_behind(hub: &Hub, mut index: Index, (reached, newest): (Revision, Revision)) {
    index.update(hub.claim(newest));
    for watcher in index.into_watchers() {
        hub.leave(&watcher);
        watcher.queue.push_behind(watcher.serial, reached.next());
        watcher.queue.wake();
    }
}

/// Delivers the next revisions, and returns the last one. `None` if they cannot be read, or a recovery has skipped
/// some: the watches find that in the history.
fn dispatch(hub: &Hub, index: &mut Index, store: &HeldStore, after: Revision) -> Option<Revision> {
    let (changes, last) = store.changes(after, store.revision(), CHANGES_MAX).ok()?;
    if store.skipped_to() > after {
        return None;
    }
    index.update(hub.claim(last));
    let mut to_wake = Vec::new();
    for changes in changes.chunk_by(|a, b| a.0 == b.0) {
        deliver(hub, index, (changes[0].0, RevisionEvents::new(store, changes)), &mut to_wake);
    }
    to_wake.iter().for_each(|queue| queue.wake());
    Some(last)
}

fn deliver(
    hub: &Hub,
    index: &Index,
    (at, mut events): (Revision, RevisionEvents<'_>),
    to_wake: &mut Vec<Arc<Queue>>,
) {
    for group in index.groups_of(events.keys()) {
        let Some(selection) = events.select(group.filter()) else { continue };
        for watcher in group.watchers().filter(|it| it.from <= at && !it.has_left()) {
            let queue = &watcher.queue;
            let list = queue.has_room().then(|| events.list(selection)).flatten();
            if !list.is_some_and(|list| queue.push(watcher.serial, at, list)) {
                hub.leave(watcher);
                queue.push_behind(watcher.serial, at);
            }
            queue.list_in(to_wake);
        }
    }
}
