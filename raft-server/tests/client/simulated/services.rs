//! Watches and leases under the faults of a run. Each call goes to a random node.
//!
//! - Every revision has events, so a watch of all keys must see consecutive revisions, whichever node it continues
//!   at. All watches see the same events, which fit the version before and the writes that were acknowledged.
//! - Progress is the revision of the last event.
//! - No key is deleted before the time of its lease has passed since its last renewal was sent. Without renewals it
//!   is deleted.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use raft_core::{NodeId, Prng};
use raft_server::kv::access::Access;
use raft_server::kv::messages::etcd::watch_request::Request;
use raft_server::kv::messages::etcd::{
    CompactionRequest, DeleteRangeRequest, Empty, Event, KeyValue, LeaseGrantRequest, LeaseRequest,
    PutRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_server::kv::services::{Caller, Services};
use raft_server::kv::state_machine::{KeyRange, QueryResultBody, RangeRequest};
use raft_testkit::node_swarm::{Conditions, LossyUdp, Shared};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::faults::{Fault, Faults, join};
use super::nodes::{Certificates, NODES, Nodes, client_ip};
use super::virtual_time::pass;

/// What the runs must reach together.
pub(super) const SITUATIONS: [&str; 6] =
    ["event", "progress", "compacted watch", "renewal", "late renewal", "expiry"];
const TTL: Duration = Duration::from_secs(2);
/// After the faults, all is done in this time.
const END_MAX: Duration = Duration::from_secs(20);

struct Run {
    shared: Arc<Shared>,
    nodes: Arc<Nodes>,
    caller: Caller,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// The versions that each revision has written, without their previous ones.
    events: BTreeMap<i64, Vec<Event>>,
    acknowledged: BTreeMap<i64, Bytes>,
    /// Set once nobody writes any more.
    last_revision: Option<i64>,
    situations: BTreeMap<String, u64>,
}

pub(super) async fn run_in(
    shared: &Arc<Shared>,
    prng: &mut Prng,
    plan: Vec<Fault>,
    stores: &TempDir,
) -> BTreeMap<String, u64> {
    let network = LossyUdp::new(Arc::clone(shared), Conditions::random(prng));
    let mut nodes = Nodes::new(shared, &network, &Certificates::new(), stores, !prng.one_in(4));
    if prng.one_in(4) {
        nodes.keep_small_logs();
    }
    nodes.services.progress_interval = Duration::from_millis(300);
    if prng.one_in(2) {
        nodes.services.limits.event_bytes_max = 600;
    }
    let nodes = Arc::new(nodes);
    for node in nodes.ids() {
        nodes.start(node).await;
    }
    let caller = Caller::new(Access::default().grants_without_certificate(), client_ip(1), true);
    let run = Arc::new(Run {
        shared: Arc::clone(shared),
        nodes: Arc::clone(&nodes),
        caller,
        seen: Mutex::default(),
    });
    // The store is upgraded while all members run.
    for _ in 0..20 {
        run.write().await;
    }
    let (mut writers, mut watchers) = (JoinSet::new(), JoinSet::new());
    for _ in 0..3 {
        writers.spawn(Arc::clone(&run).write_all());
        writers.spawn(Arc::clone(&run).hold_leases());
        watchers.spawn(Arc::clone(&run).watch_all());
    }
    Faults::new(Arc::clone(shared), network.clone(), Arc::clone(&nodes)).cause(plan).await;
    shared.end_faults();
    network.set_conditions(Conditions::GOOD);
    let end = async {
        join(shared, &mut writers).await;
        nodes.agree().await;
        let last = nodes.reader(NodeId(1)).unwrap().revision().get();
        run.seen.lock().unwrap().last_revision = Some(last.try_into().unwrap());
        join(shared, &mut watchers).await;
    };
    if timeout(END_MAX, end).await.is_err() {
        shared.violate("leases expire and watches catch up after the faults", &nodes.revisions());
    }
    let seen = std::mem::take(&mut *run.seen.lock().unwrap());
    for (revision, value) in &seen.acknowledged {
        let event = seen.events.get(revision).map(|events| &events[0].kv.as_ref().unwrap().value);
        if event.is_some_and(|event| event != value) {
            shared.violate("events are the acknowledged writes", &format!("not at {revision}"));
        }
    }
    seen.situations
}

impl Run {
    /// `None` if the node is down, or crashes meanwhile.
    async fn at_any_node<T>(&self, call: impl AsyncFnOnce(Services) -> T) -> Option<T> {
        self.nodes.call(NodeId(1 + self.shared.below(NODES)), call).await
    }

    fn count(&self, situation: &str) {
        *self.seen.lock().unwrap().situations.entry(situation.to_owned()).or_default() += 1;
    }

    async fn write_all(self: Arc<Self>) {
        while !self.shared.faults_ended() {
            self.write().await;
            pass(self.shared.millis(1..60)).await;
        }
    }

    async fn write(&self) {
        let key = Bytes::from(format!("key/{}", self.shared.below(8)));
        let value = Bytes::from(self.shared.below(u64::MAX).to_string());
        self.at_any_node(async |services| {
            if self.shared.one_in(10) {
                let delete = DeleteRangeRequest { key, range_end: "key0".into(), prev_kv: false };
                return drop(services.delete_range(&self.caller, delete).await);
            }
            let put = PutRequest { key, value: value.clone(), ..Default::default() };
            let Ok(response) = services.put(&self.caller, put).await else { return };
            let revision = response.header.unwrap().revision;
            self.seen.lock().unwrap().acknowledged.insert(revision, value);
            if self.shared.one_in(100) {
                let _ = services
                    .compact(&self.caller, CompactionRequest { revision, physical: false })
                    .await;
            }
        })
        .await;
    }

    async fn hold_leases(self: Arc<Self>) {
        while !self.shared.faults_ended() {
            let sent = self.shared.elapsed();
            let granted = self.at_any_node(async |services| {
                let id = services
                    .lease_grant(&self.caller, LeaseGrantRequest { ttl: 2, id: 0 })
                    .await
                    .ok()?
                    .id;
                let put = PutRequest {
                    key: format!("lease/{id}").into(),
                    lease: id,
                    ..Default::default()
                };
                let revision = services.put(&self.caller, put.clone()).await.ok()?.header?.revision;
                Some((put, revision.unsigned_abs()))
            });
            if let Some((put, revision)) = granted.await.flatten() {
                let (renewed, deleted) =
                    tokio::join!(self.renew(put.lease, sent), self.deletion(put.key, revision));
                if deleted < renewed + TTL {
                    self.shared.violate(
                        "no lease expires early",
                        &format!("renewed at {renewed:?}, ended at {deleted:?}"),
                    );
                }
                self.count("expiry");
            }
            pass(self.shared.millis(10..100)).await;
        }
    }

    /// Returns when the last renewal that succeeded was sent.
    async fn renew(&self, id: i64, mut renewed: Duration) -> Duration {
        while !self.shared.faults_ended() && !self.shared.one_in(12) {
            pass(self.shared.millis(if self.shared.one_in(4) { 1_900..2_100 } else { 0..700 }))
                .await;
            let sent = self.shared.elapsed();
            let renewal =
                self.at_any_node(async |services| {
                    pin!(services.lease_keep_alive(
                        self.caller.clone(),
                        stream::iter([Ok(LeaseRequest { id })])
                    ))
                    .next()
                    .await
                });
            match renewal.await.flatten() {
                Some(Ok(response)) if response.ttl > 0 => {
                    renewed = sent;
                    self.count("renewal");
                }
                Some(Ok(_)) => {
                    self.count("late renewal");
                    break;
                }
                Some(Err(_)) | None => {}
            }
        }
        renewed
    }

    /// Returns when a node first shows that a key is gone, which was put at a revision.
    async fn deletion(&self, key: Bytes, revision: u64) -> Duration {
        let request = RangeRequest::new(KeyRange::Key(key));
        let is_gone = |node| {
            let result = self.nodes.reader(node)?.range(&request).unwrap();
            let QueryResultBody::Range(range) = result.body else { panic!("{result:?}") };
            Some(result.revision.get() >= revision && range.kvs.is_empty())
        };
        while !self.nodes.ids().into_iter().any(|node| is_gone(node) == Some(true)) {
            pass(Duration::from_millis(20)).await;
        }
        self.shared.elapsed()
    }

    async fn watch_all(self: Arc<Self>) {
        let mut watch = Watch { next: 2, keys: Some(BTreeMap::new()) };
        while self.seen.lock().unwrap().last_revision.is_none_or(|last| watch.next <= last) {
            // A node that is cut off sends nothing.
            let time_max = self.shared.millis(500..4_000);
            self.at_any_node(async |services| {
                timeout(time_max, self.watch(&services, &mut watch)).await
            })
            .await;
            pass(self.shared.millis(1..300)).await;
        }
    }

    async fn watch(&self, services: &Services, watch: &mut Watch) {
        let create = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: watch.next,
            prev_kv: true,
            progress_notify: true,
            ..Default::default()
        };
        let progress = stream::repeat(())
            .then(|()| pass(self.shared.millis(1..400)))
            .map(|()| Request::ProgressRequest(Empty {}));
        let requests = stream::iter([Request::CreateRequest(create)]).chain(progress);
        let requests = requests.map(|request| Ok(WatchRequest { request: Some(request) }));
        let mut responses = pin!(services.watch(self.caller.clone(), requests));
        while let Some(Ok(response)) = responses.next().await {
            if response.canceled {
                self.count("compacted watch");
                self.require(
                    response.compact_revision > watch.next,
                    "only a compaction cancels a watch",
                    &response,
                );
                *watch = Watch { next: response.compact_revision, keys: None };
                return;
            }
            if !response.created {
                self.check(watch, &response);
            }
            if self.shared.one_in(20) {
                pass(self.shared.millis(1..1_000)).await;
            }
        }
    }

    fn check(&self, watch: &mut Watch, response: &WatchResponse) {
        if response.events.is_empty() {
            self.count("progress");
            let is_last = response.header.unwrap().revision == watch.next - 1;
            return self.require(is_last, "progress is the revision of the last event", response);
        }
        let revision = |event: &Event| event.kv.as_ref().unwrap().mod_revision;
        for events in response.events.chunk_by(|a, b| revision(a) == revision(b)) {
            self.count("event");
            self.require(
                revision(&events[0]) == watch.next,
                "no event is lost or repeated",
                response,
            );
            let written: Vec<_> =
                events.iter().map(|event| Event { prev_kv: None, ..event.clone() }).collect();
            let is_same = *self
                .seen
                .lock()
                .unwrap()
                .events
                .entry(watch.next)
                .or_insert_with(|| written.clone())
                == written;
            self.require(is_same, "all watches see the same events", response);
            for event in events {
                let Some(keys) = &mut watch.keys else { break };
                let kv = event.kv.clone().unwrap();
                let before = if kv.version == 0 {
                    keys.remove(&kv.key)
                } else {
                    keys.insert(kv.key.clone(), kv)
                };
                // At the compact revision there is none.
                let fits = event.prev_kv == before || event.prev_kv.is_none();
                self.require(fits, "events have the version before", response);
            }
            watch.next += 1;
        }
    }

    fn require(&self, holds: bool, rule: &str, response: &WatchResponse) {
        if !holds {
            self.shared.violate(rule, &format!("{response:?}"));
        }
    }
}

/// What one client knows.
struct Watch {
    next: i64,
    /// `None` once it has missed compacted events.
    keys: Option<BTreeMap<Bytes, KeyValue>>,
}
