//! The watches of one stream, and the responses that are ready for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use prost::Message;
use raft_server_port::budgets::{Budget, Share};
use raft_server_protocol::commands::Revision;
use raft_server_store::EventFilter;
use raft_server_store::etcd_types::etcd::{Event, WatchResponse};

use super::Watches;
use super::hub::Watcher;
use super::queue::{Queue, Serial};
use super::response::{SharedEvents, SharedResponse};
use crate::service::auth::caller::{Authorized, Caller};

/// The id in a response that concerns no watch.
pub(super) const NO_WATCH: i64 = -1;
/// The length of a fragment, unless it has a single event.
const FRAGMENT_BYTES_MAX: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Watch {
    pub(super) id: i64,
    pub(super) filter: EventFilter,
    pub(super) has_fragments: bool,
    pub(super) has_progress: bool,
    /// Whether it had no event since the last notification of progress was due.
    pub(super) is_quiet: bool,
    /// The first revision whose events are not among the responses yet. It may lag while the watch is current.
    pub(super) next: Revision,
    /// `None` while it is behind.
    pub(super) watcher: Option<Arc<Watcher>>,
    pub(super) _share: Share,
    pub(super) _counted: Share,
    pub(super) _prompt: raft_server_node::PromptApply,
}

pub(super) struct WatchSet {
    pub(super) service: Arc<Watches>,
    pub(super) caller: Caller,
    pub(super) authorized: Authorized,
    /// The revision of the users at which the rights of all watches were checked, and whether authentication was
    /// enabled: enabling it may keep the revision.
    pub(super) auth_revision: Option<(u64, bool)>,
    /// Budgets of its identity.
    pub(super) budget: Arc<Budget>,
    pub(super) large_revisions: Arc<Budget>,
    pub(super) queue: Arc<Queue>,
    pub(super) by_serial: BTreeMap<Serial, Watch>,
    pub(super) serials: BTreeMap<i64, Serial>,
    pub(super) last_serial: Serial,
    pub(super) next_id: i64,
    /// The watches that are behind, in the order of their turns.
    pub(super) behind: VecDeque<Serial>,
    /// The same for those whose next revision needs a place, with whether it does so even if the identity has room.
    pub(super) awaiting_place: VecDeque<(Serial, bool)>,
    /// The watches that have joined the hub at a later revision than their next one. No item of the queue is
    /// taken until they have read the revisions between.
    pub(super) joining: BTreeSet<Serial>,
    pub(super) responses: VecDeque<SharedResponse>,
}

impl WatchSet {
    /// Has a watch join the hub.
    pub(super) fn join(&mut self, serial: Serial) {
        let Some(watch) = self.by_serial.get_mut(&serial) else { return };
        let watcher =
            self.service.dispatcher.hub.join((&self.queue, serial), &watch.filter, watch.next);
        if watcher.from > watch.next {
            self.joining.insert(serial);
        }
        watch.watcher = Some(watcher);
    }

    /// Ends a watch, and responds with `last`.
    pub(super) fn cancel(&mut self, serial: Serial, last: WatchResponse) {
        let Some(watch) = self.by_serial.remove(&serial) else { return };
        self.serials.remove(&watch.id);
        self.joining.remove(&serial);
        if let Some(watcher) = &watch.watcher {
            self.service.dispatcher.hub.leave(watcher);
        }
        self.responses
            .push_back(WatchResponse { watch_id: watch.id, canceled: true, ..last }.into());
    }

    /// Responds with the events that a watch has at a revision.
    pub(super) fn send_shared(&mut self, serial: Serial, at: Revision, events: Arc<SharedEvents>) {
        let Some(watch) = self.by_serial.get_mut(&serial) else { return };
        if watch.has_fragments && events.bytes > FRAGMENT_BYTES_MAX {
            return self.send(serial, at, events.list.iter().map(|event| Event::clone(event)));
        }
        (watch.next, watch.is_quiet) = (at.next(), false);
        let header = self.service.replica.header_at(at.field());
        let own = WatchResponse { header, watch_id: watch.id, ..WatchResponse::default() };
        self.responses.push_back(SharedResponse::new(own, events));
    }

    /// Keeps shares until the responses so far are sent.
    pub(super) fn keep_until_sent(&mut self, shares: impl IntoIterator<Item = Share>) {
        if let Some(last) = self.responses.back_mut() {
            last.shares.extend(shares);
        }
    }

    /// Responds with the events of a watch, which are all up to a revision.
    pub(super) fn send(
        &mut self,
        serial: Serial,
        up_to: Revision,
        events: impl Iterator<Item = Event>,
    ) {
        let Some(watch) = self.by_serial.get_mut(&serial) else { return };
        watch.next = up_to.next();
        let header = self.service.replica.header_at(up_to.field());
        let empty = || WatchResponse { header, watch_id: watch.id, ..WatchResponse::default() };
        let (mut response, mut bytes) = (empty(), 0);
        for event in events {
            let length = if watch.has_fragments { event.encoded_len() } else { 0 };
            if bytes > 0 && bytes + length > FRAGMENT_BYTES_MAX {
                let full = std::mem::replace(&mut response, empty());
                self.responses.push_back(WatchResponse { fragment: true, ..full }.into());
                bytes = 0;
            }
            bytes += length;
            response.events.push(event);
        }
        if !response.events.is_empty() {
            watch.is_quiet = false;
            self.responses.push_back(response.into());
        }
    }
}

impl Drop for WatchSet {
    fn drop(&mut self) {
        for watcher in self.by_serial.values().filter_map(|watch| watch.watcher.as_ref()) {
            self.service.dispatcher.hub.leave(watcher);
        }
    }
}
