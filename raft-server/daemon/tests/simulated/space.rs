//! The space of the stores: automatic compaction, the quota, and work that leaves much to free.
//!
//! - After a quiet period each store is within twice its live data and retained history, plus 16 MiB.
//! - Data that fits into the quota raises no alarm.
//!
//! Sweeps run in real time. So they decide when a write passes the quota, and these parts of two runs may differ.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_server_fixtures::background::wait_until;
use raft_server_fixtures::etcd_requests::put;
use raft_server_protocol::commands::{KeyRange, QueryResultBody, RangeRequest, Revision};
use raft_server_protocol::settings::Retention;
use raft_server_service::service::{Caller, ServiceOptions, Services};
use raft_server_store::etcd_types::etcd::{AlarmType, LeaseGrantRequest, LeaseRequest, PutRequest};
use raft_server_store::etcd_types::{Error, Interval};
use raft_server_store::{EventFilter, HeldStore, History, HistoryBytes, KvReader, Waiting};
use raft_testkit::node_swarm::Shared;

use super::nodes::{NODES, Nodes};
use super::virtual_time::pass;

const MIB: usize = 1 << 20;
const SLACK_BYTES: u64 = 16 << 20;
/// More than the leases hold together, and less than is overwritten.
const QUOTA_BYTES: u64 = 26 << 20;
const LEASES: i64 = 19;
const OVERWRITTEN_BYTES: usize = 28 * MIB;
const PERIOD: Duration = Duration::from_secs(1);
/// The pause after about a MiB, and between the small writes of the quiet period.
const PAUSE: Duration = Duration::from_millis(400);
/// The real time that the sweeps get.
const SWEEP_TIME_MAX: Duration = Duration::from_secs(30);
/// The same between two writes. A sweep may wait for a reader that ends only later.
const STEP_TIME_MAX: Duration = Duration::from_secs(2);

/// All runs have the quota, and every other one automatic compaction.
pub(super) fn configure(services: &mut ServiceOptions, seed: u64) {
    services.quota_bytes = Some(QUOTA_BYTES);
    if seed % 2 == 1 {
        services.retention = Retention::Period(PERIOD);
    }
}

/// Checks the rules. Nobody writes any more.
pub(super) fn require_freed(shared: &Shared, nodes: &Nodes) {
    let began = Instant::now();
    for node in nodes.ids() {
        let Some(reader) = nodes.reader(node) else { continue };
        if reader.tables(|tables| tables.has_alarm(AlarmType::Nospace)) {
            return shared.violate("data within the quota raises no alarm", "NOSPACE is raised");
        }
        let is_within = || {
            let size = reader.size_bytes();
            size <= SLACK_BYTES || size <= 2 * needed_bytes(&reader) + SLACK_BYTES
        };
        let mut is_freed = false;
        wait_until(|| {
            is_freed = is_within();
            is_freed || began.elapsed() > SWEEP_TIME_MAX
        });
        if !is_freed {
            let observed = format!("node {node} has {:?}", reader.figures());
            return shared.violate("space is freed in the end", &observed);
        }
    }
}

/// Clients that write much, beside readers that overlap at each node.
pub(super) struct Churn<'a> {
    shared: &'a Shared,
    nodes: &'a Nodes,
    caller: &'a Caller,
    /// The oldest is first.
    readers: BTreeMap<NodeId, VecDeque<(Revision, HeldStore)>>,
}

impl<'a> Churn<'a> {
    pub(super) const fn new(shared: &'a Shared, nodes: &'a Nodes, caller: &'a Caller) -> Self {
        Self { shared, nodes, caller, readers: BTreeMap::new() }
    }

    /// Fills the stores and checks the rules, for three seeds in twenty. Returns the kind of work.
    pub(super) async fn run(mut self, seed: u64) -> Option<&'static str> {
        let kind = match seed % 20 {
            1 => self.end_leases().await,
            3 => self.overwrite().await,
            7 => self.catch_up().await,
            _ => return None,
        };
        self.put("quiet", 1, 0).await;
        let last = self.nodes.ids().into_iter().filter_map(|it| self.nodes.reader(it));
        let last = last.map(|reader| reader.revision()).max();
        // It lasts until the oldest readers began after the work.
        while self.readers.values().any(|readers| Some(readers[0].0) < last) {
            self.put("quiet", 1, 0).await;
            self.pause().await;
        }
        require_freed(self.shared, self.nodes);
        Some(kind)
    }

    /// In each lease a short key sorts first.
    async fn end_leases(&mut self) -> &'static str {
        for id in 1..=LEASES {
            let request = LeaseGrantRequest { ttl: 600, id };
            self.at_leader(async |it| it.lease_grant(self.caller, request).await).await;
            for (key, bytes) in [1, MIB / 8, MIB / 8, MIB / 4, MIB / 2].into_iter().enumerate() {
                self.put(&format!("job/{id}/{key}"), bytes, id).await;
            }
            self.pause().await;
        }
        self.restart().await;
        for id in 1..=LEASES {
            self.at_leader(async |it| it.lease_revoke(self.caller, LeaseRequest { id }).await)
                .await;
        }
        "space of ended leases"
    }

    async fn overwrite(&mut self) -> &'static str {
        for number in 0..OVERWRITTEN_BYTES / MIB {
            for bytes in [MIB / 2, 1 << self.shared.below(16), MIB / 2] {
                self.put(&format!("hot/{}", self.shared.below(2)), bytes, 0).await;
            }
            if number == 2 {
                self.restart().await;
            }
            self.pause().await;
        }
        "space of overwritten values"
    }

    /// A member is away while twice the quota is overwritten, and a reader keeps it from freeing that as it catches up.
    async fn catch_up(&mut self) -> &'static str {
        let leader = self.leader().await;
        let node = self.nodes.ids().into_iter().find(|it| *it != leader).unwrap();
        self.nodes.crash(node);
        for _ in 0..2 * QUOTA_BYTES / (2 * MIB as u64) {
            self.put("hot", MIB, 0).await;
            self.put("hot", MIB, 0).await;
            self.pause().await;
            self.await_sweeps();
        }
        self.nodes.start(node).await;
        let reader = self.nodes.reader(node).unwrap();
        let held = reader.hold(reader.revision());
        self.nodes.agree().await;
        pass(3 * PERIOD).await;
        drop(held);
        self.await_sweeps();
        self.pause().await;
        "space of a member that catches up"
    }

    async fn put(&self, key: &str, bytes: usize, lease: i64) {
        let put = PutRequest { lease, ..put(key, vec![1_u8; bytes]) };
        self.at_leader(async |it| it.put(self.caller, put).await).await;
    }

    async fn at_leader<T>(&self, call: impl AsyncFnOnce(Services) -> Result<T, Error>) {
        let leader = self.leader().await;
        if let Err(error) = self.nodes.call(leader, call).await.expect("the leader runs") {
            self.shared.violate("writes within the quota succeed", &error.to_string());
        }
    }

    async fn leader(&self) -> NodeId {
        loop {
            match self.nodes.leader() {
                Some((_, leader)) => return leader,
                None => pass(PAUSE).await,
            }
        }
    }

    /// A reader begins at each node, and the oldest one ends once the next one holds a compacted revision.
    async fn pause(&mut self) {
        pass(PAUSE).await;
        for node in self.nodes.ids() {
            let Some(reader) = self.nodes.reader(node) else { continue };
            let (readers, revision) = (self.readers.entry(node).or_default(), reader.revision());
            readers.push_back((revision, reader.hold(revision).unwrap()));
            while readers.get(1).is_some_and(|(next, _)| *next < reader.compact_revision()) {
                readers.pop_front();
            }
        }
    }

    /// Virtual time must not outrun the sweeps, as it would on a busy machine. Only a store at its quota is waited for.
    fn await_sweeps(&self) {
        let began = Instant::now();
        for reader in self.nodes.ids().into_iter().filter_map(|it| self.nodes.reader(it)) {
            wait_until(|| reader.size_bytes() < QUOTA_BYTES || began.elapsed() > STEP_TIME_MAX);
        }
    }

    async fn restart(&mut self) {
        let node = NodeId(1 + self.shared.below(NODES));
        self.readers.remove(&node);
        self.nodes.crash(node);
        pass(PAUSE).await;
        self.nodes.start(node).await;
        self.nodes.agree().await;
        self.pause().await;
    }
}

/// The keys and values of the newest state, and of the versions that were superseded since the compact revision.
fn needed_bytes(reader: &KvReader) -> u64 {
    let (mut bytes, mut range) = (0, Some(KeyRange::all()));
    while let Some(rest) = range {
        let result = reader.range(&RangeRequest::new(rest)).unwrap();
        let QueryResultBody::Range(page) = result.body else { panic!("{result:?}") };
        bytes += page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        let last = page.kvs.last().filter(|_| page.more);
        range = last.map(|kv| KeyRange::From([&kv.key[..], &[0]].concat().into()));
    }
    let keys = Interval::of(&KeyRange::all());
    let filter = EventFilter { keys, has_puts: true, has_deletions: true, has_previous: true };
    let limit = HistoryBytes { part: MIB, revision_max: usize::MAX };
    let (mut from, newest) = (reader.compact_revision().next(), reader.revision());
    while from <= newest {
        let history = reader.history(&filter, (from, newest), limit, &Waiting::default());
        let History::Events { events, up_to } = history.unwrap() else { panic!("{from} is kept") };
        let superseded = events.into_iter().filter_map(|event| event.prev_kv);
        bytes += superseded.map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        from = up_to.next();
    }
    bytes as u64
}
