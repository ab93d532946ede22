//! Clients that watch a prefix. They are slow at times, and continue at another member every few seconds.

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::NodeId;
use raft_server::kv::messages::etcd::event::EventType;
use raft_server::kv::messages::etcd::watch_request::Request;
use raft_server::kv::messages::etcd::{
    Empty, Event, WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_server::kv::state_machine::KeyRange;
use raft_server_etcd_client::methods::WATCH;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::port::Port;
use crate::record::CallNumber;

/// How long a watch stays at a member, in milliseconds. Some outlast a fault, and the snapshot after it.
const STAY_MILLIS: std::ops::Range<u64> = 200..8_000;
/// The longest pause between two watches, and between two responses, in milliseconds.
const PAUSE_MILLIS_MAX: u64 = 500;

/// What one watcher has received.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    pub(super) prefix: &'static str,
    /// The watches that it has created.
    pub(super) watches: usize,
    /// In the order of arrival, with the member that sent it.
    pub(super) received: Vec<(NodeId, Received)>,
}

/// A response, or a part of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Received {
    /// The events of a revision.
    Revision(i64, Vec<Change>),
    /// All events up to this revision were sent.
    Progress(i64),
    /// The member has ended the watch with this response.
    Canceled(String),
}

/// An event without its revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Change {
    pub(super) key: Bytes,
    pub(super) kind: EventType,
    pub(super) writer: Option<CallNumber>,
    /// The revision of the version before; zero if there is none.
    pub(super) before: i64,
}

/// Watches from the first revision until it has passed the last one.
pub(super) async fn watch(
    port: Port,
    prefix: &'static str,
    first: i64,
    last: watch::Receiver<Option<i64>>,
    rng: Rng,
) -> Watched {
    let watched = Watched { prefix, watches: 0, received: Vec::new() };
    let mut watcher = Watcher { watched, next: first, last, rng };
    while !watcher.has_ended() {
        let stay = Duration::from_millis(watcher.rng.u64(STAY_MILLIS));
        let _ = timeout(stay, watcher.watch_at_a_member(&port)).await;
        watcher.pause().await;
    }
    watcher.watched
}

struct Watcher {
    watched: Watched,
    /// Where the next watch begins: after the last event or progress, as with clients of etcd.
    next: i64,
    last: watch::Receiver<Option<i64>>,
    rng: Rng,
}

impl Watcher {
    fn has_ended(&self) -> bool {
        self.last.borrow().is_some_and(|last| self.next > last)
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(..PAUSE_MILLIS_MAX))).await;
    }

    async fn watch_at_a_member(&mut self, port: &Port) -> Option<()> {
        let key = Bytes::from_static(self.watched.prefix.as_bytes());
        let create = WatchCreateRequest {
            range_end: KeyRange::Prefix(key.clone()).end().unwrap_or_else(|| "\0".into()),
            key,
            start_revision: self.next,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        // The request for progress arrives while the watch is still behind.
        let requests = [Request::CreateRequest(create), Request::ProgressRequest(Empty {})];
        let requests = requests.map(|request| WatchRequest { request: Some(request) });
        let (node, connection) = port.connect().await?;
        let mut responses = connection.stream(WATCH, &requests).await.ok()?;
        while !self.has_ended() {
            let response = responses.expect().await.ok()?;
            self.record(node, &response);
            if self.rng.u32(..1_000) == 0 {
                self.pause().await;
            }
        }
        Some(())
    }

    fn record(&mut self, node: NodeId, response: &WatchResponse) {
        let received = &mut self.watched.received;
        if response.canceled {
            received.push((node, Received::Canceled(format!("{response:?}"))));
        } else if response.created {
            self.watched.watches += 1;
        } else if response.events.is_empty() {
            let revision = response.header.unwrap_or_default().revision;
            received.push((node, Received::Progress(revision)));
            self.next = revision + 1;
        }
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        for events in response.events.chunk_by(|a, b| revision(a) == revision(b)) {
            let at = revision(&events[0]);
            received.push((node, Received::Revision(at, events.iter().map(change_of).collect())));
            self.next = at + 1;
        }
    }
}

fn change_of(event: &Event) -> Change {
    let kv = event.kv.clone().unwrap_or_default();
    Change {
        kind: event.r#type(),
        writer: CallNumber::of_value(&kv.value),
        before: event.prev_kv.as_ref().map_or(0, |before| before.mod_revision),
        key: kv.key,
    }
}
