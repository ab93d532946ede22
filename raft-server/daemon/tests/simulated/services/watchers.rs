//! Clients with several watches on one stream. They are slow at times, and continue at another node every few seconds.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use raft_server_protocol::commands::KeyRange;
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::watch_create_request::FilterType;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{
    Empty, Event, KeyValue, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::time::timeout;

use super::Run;
use super::history::{Claim, Filter, kv};
use crate::simulated::virtual_time::pass;

/// The watches of each client.
const FILTERS: [Filter; 4] = [
    Filter { prefix: "", has_puts: true },
    Filter { prefix: "key/3", has_puts: true },
    Filter { prefix: "key/", has_puts: false },
    Filter { prefix: "lease/", has_puts: true },
];
const FIRST_REVISION: i64 = 2;
/// The id in a response for all watches of a stream.
const ALL_WATCHES: i64 = -1;

/// What a client knows of one watch.
struct Watch {
    id: i64,
    filter: Filter,
    /// `None` if it begins with the next change.
    next: Option<i64>,
    /// On the present stream.
    is_created: bool,
    /// The last event of each key, if it has seen all since then. Only a watch of all keys requests previous versions.
    versions: BTreeMap<Bytes, KeyValue>,
}

impl Run {
    pub(super) async fn watch_all(self: Arc<Self>) {
        let watch = |(id, filter)| {
            let next = Some(FIRST_REVISION);
            Watch { id, filter, next, is_created: false, versions: BTreeMap::new() }
        };
        let mut watches: Vec<Watch> = (1..).zip(FILTERS).map(watch).collect();
        while !self.has_caught_up(&watches) {
            for watch in &mut watches {
                watch.is_created = false;
                if !watch.filter.selects_all() && self.shared.one_in(8) {
                    watch.next = None;
                }
            }
            // A node that is cut off sends nothing.
            let time_max = self.shared.millis(500..6_000);
            let node = self.any_node();
            let started_at = self.nodes.revision_at_start(node).unwrap_or_default().field();
            let watch = async |services| {
                timeout(time_max, self.watch(&services, &mut watches, started_at)).await
            };
            self.nodes.call(node, watch).await;
            pass(self.shared.millis(1..300)).await;
        }
    }

    /// A watch is current at a follower that is cut off, and then catches up with a snapshot.
    pub(super) async fn watch_across_snapshot(&self) {
        let Some((_, leader)) = self.nodes.leader() else { return };
        let follower = self.any_node();
        if follower == leader {
            return;
        }
        let fall_behind = async {
            pass(Duration::from_millis(100)).await;
            let write = async |services: Services| {
                for _ in 0..40 {
                    self.write_at(&services).await;
                }
            };
            let advance = async {
                // The connection ends first. Otherwise it would deliver the entries later.
                pass(Duration::from_secs(7)).await;
                self.nodes.call(leader, write).await;
                self.nodes.compact(leader).await;
            };
            self.cut_off(follower, advance).await;
            let before = self.shared.statistics().snapshots;
            self.nodes.agree().await;
            self.nodes.call(leader, async |services| self.write_at(&services).await).await;
            pass(Duration::from_secs(2)).await;
            if self.shared.statistics().snapshots > before {
                self.count("watch across a snapshot");
            }
        };
        let (filter, versions) = (FILTERS[0], BTreeMap::new());
        let mut watches = [Watch { id: 1, filter, next: None, is_created: false, versions }];
        let watch = async |services| self.watch(&services, &mut watches, 0).await;
        let watch = self.nodes.call(follower, watch).then(|_| pending::<()>());
        tokio::select! {
            biased;
            () = fall_behind => {}
            () = watch => {}
        }
    }

    fn has_caught_up(&self, watches: &[Watch]) -> bool {
        let last = self.history().last_revision;
        last.is_some() && watches.iter().all(|watch| watch.next > last)
    }

    async fn watch(&self, services: &Services, watches: &mut [Watch], started_at: i64) {
        let creations: Vec<_> = watches.iter().map(Watch::request).collect();
        let progress = stream::repeat(())
            .then(|()| pass(self.shared.millis(1..800)))
            .map(|()| Request::ProgressRequest(Empty {}));
        // The first request for progress arrives while watches are behind.
        let requests =
            stream::iter(creations).chain(stream::iter([Request::ProgressRequest(Empty {})]));
        let requests = requests.chain(progress).map(|it| Ok(WatchRequest { request: Some(it) }));
        let mut responses = pin!(services.watch(self.caller.clone(), requests));
        while !self.has_caught_up(watches) {
            // Revisions are written while the stream is in the middle of a step, such as a read of the history.
            let ready = self.shared.one_in(8).then(|| responses.next().now_or_never());
            let response = match ready {
                Some(Some(response)) => response,
                Some(None) => {
                    pass(self.shared.millis(1..100)).await;
                    continue;
                }
                None => responses.next().await,
            };
            let Some(Ok(response)) = response else { return };
            let is_for = |watch: &&mut Watch| {
                watch.id == response.watch_id
                    || response.watch_id == ALL_WATCHES && watch.is_created
            };
            for watch in watches.iter_mut().filter(is_for) {
                let is_late =
                    watch.next.is_some() || response.header.unwrap().revision >= started_at;
                self.require(
                    is_late,
                    "a watch from now has no event from before the start",
                    &response,
                );
                self.on_response(watch, &response);
            }
            if response.canceled {
                return;
            }
            if self.shared.one_in(60) {
                pass(self.shared.millis(1..1_000)).await;
            }
        }
    }

    fn on_response(&self, watch: &mut Watch, response: &WatchResponse) {
        let require = |holds: bool, rule: &str| self.require(holds, rule, response);
        let revision = response.header.unwrap().revision;
        require(watch.is_created != response.created, "a watch is created first, and once");
        if response.canceled {
            self.count("compacted watch");
            let compacted = response.compact_revision;
            let is_compacted = self.has_compaction(&self.history(), compacted);
            require(
                is_compacted && Some(compacted) > watch.next,
                "only a compaction cancels a watch",
            );
            watch.next = Some(compacted);
            watch.versions.clear();
        } else if response.created {
            watch.is_created = true;
            if watch.next.is_none() {
                self.count("watch from the next change");
                watch.next = Some(revision + 1);
            }
        } else if response.events.is_empty() {
            self.count("progress");
            let next = watch.next.replace(revision + 1).unwrap_or_default();
            require(revision >= next - 1, "progress never falls");
            if revision >= next {
                require(!watch.filter.selects_all(), "progress skips no event");
                let claim =
                    Claim { filter: watch.filter, revisions: next..=revision, events: Vec::new() };
                self.history().claims.push(claim);
            }
        }
        for events in response.events.chunk_by(|a, b| kv(a).mod_revision == kv(b).mod_revision) {
            self.count("event");
            self.on_revision(watch, events, response);
        }
    }

    fn on_revision(&self, watch: &mut Watch, events: &[Event], response: &WatchResponse) {
        let require = |holds: bool, rule: &str| self.require(holds, rule, response);
        let revision = kv(&events[0]).mod_revision;
        let next = watch.next.replace(revision + 1).unwrap_or_default();
        require(revision >= next, "no event is repeated or out of order");
        let (mut history, mut events) = (self.history(), events.to_vec());
        if watch.filter.selects_all() {
            require(revision == next, "no event is lost");
            for event in &mut events {
                let (sent, now) = (event.prev_kv.take(), kv(event));
                let before = watch.versions.insert(now.key.clone(), now.clone());
                let fits = match (sent, before) {
                    (None, _) => now.version == 1 || self.has_compaction(&history, revision),
                    (Some(sent), Some(before)) => sent == before,
                    (Some(_), None) => now.version != 1,
                };
                require(fits, "events have the version before");
            }
            history.events.entry(revision).or_insert_with(|| events.clone());
        }
        if revision >= next {
            history.claims.push(Claim { filter: watch.filter, revisions: next..=revision, events });
        }
    }

    fn require(&self, holds: bool, rule: &str, response: &WatchResponse) {
        if !holds {
            self.shared.violate(rule, &format!("{response:?}"));
        }
    }
}

impl Watch {
    fn request(&self) -> Request {
        let key = Bytes::from(self.filter.prefix);
        Request::CreateRequest(WatchCreateRequest {
            watch_id: self.id,
            range_end: KeyRange::Prefix(key.clone()).end().unwrap_or_else(|| "\0".into()),
            key,
            start_revision: self.next.unwrap_or(0),
            filters: (!self.filter.has_puts)
                .then_some(FilterType::Noput.into())
                .into_iter()
                .collect(),
            prev_kv: self.filter.selects_all(),
            progress_notify: true,
            ..Default::default()
        })
    }
}
