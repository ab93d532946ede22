//! The same random operations through the native protocol and through the methods of etcd's API.
//!
//! Two clusters get the steps of a seed. Each step goes through one port of the first cluster, and through the other
//! port of the second. So results and events must be equal, with all their revisions. Between steps leaders hand over
//! and nodes restart. etcd's port needs TCP, so the steps call the [`Services`] behind it.
//!
//! [`Services`]: raft_server_service::service::Services

mod etcd_port;
mod native_port;
mod steps;

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{NodeId, Prng};
use raft_server_client::{Client, Watch};
use raft_server_protocol::commands::{KeyRange, Revision, TxnOpResult};
use raft_server_protocol::wire::{Event, LeaseId, WatchRequest};
use tokio::time::timeout;

use self::etcd_port::EtcdWatch;
use self::steps::{Outcome, Refusal, Step};
use super::cluster::{Cluster, with_cluster};
use super::nodes::NODES;
use super::situations::{Situations, run_seeds};
use super::virtual_time::pass;

const SEEDS_DEFAULT: u64 = 2;
const STEPS: usize = 200;
/// No lease expires during a run.
const TTL: Duration = Duration::from_secs(3_600);
/// A watch that is silent for so long has sent all its events.
const SILENCE: Duration = Duration::from_millis(500);
/// An event arrives in this time, also after a restart.
const EVENT_TIME_MAX: Duration = Duration::from_secs(10);
const SITUATIONS: [&str; 18] = [
    "put",
    "deleted keys",
    "range",
    "range with more keys",
    "range of the past",
    "several operations",
    "failed comparison",
    "compaction",
    "put with a lease",
    "revoked keys",
    "events of the past",
    "compacted watch",
    "Compacted",
    "FutureRevision",
    "NoSuchLease",
    "several events",
    "transfer",
    "restart",
];

/// A step, its outcome, and the events of the revision that it has created.
type Record = (Step, Outcome, Vec<Event>);

/// The steps at one cluster.
struct Run<'a> {
    cluster: &'a Cluster,
    client: Client,
    revision: Revision,
    lease: LeaseId,
    /// Of all keys. The native one continues by itself when its node fails.
    native_watch: Watch,
    etcd_watch: Option<EtcdWatch>,
}

#[test]
fn both_ports_give_the_same_results_revisions_and_events() {
    run_seeds(SEEDS_DEFAULT, &SITUATIONS, |seed, situations| {
        let [first, second] = [false, true].map(|is_second| records(seed, is_second, situations));
        for (number, (first, second)) in first.iter().zip(&second).enumerate() {
            assert_eq!(first, second, "seed {seed}, step {number}");
            situations_of(first).into_iter().for_each(|it| situations.count(it));
        }
    });
}

fn records(seed: u64, is_second: bool, situations: &Situations) -> Vec<Record> {
    let mut records = Vec::new();
    with_cluster(seed, async |cluster, client| {
        let (mut run, prng) = (Run::new(cluster, client).await, &mut Prng::new(seed));
        let mut compactions = BTreeSet::new();
        for _ in 0..STEPS {
            if prng.one_in(40) {
                run.disturb(prng.one_in(2), situations).await;
            }
            let step = Step::random(prng, run.revision);
            // The native protocol accepts the last compaction again. etcd refuses it.
            if let Step::Compact(at) = step
                && !compactions.insert(at)
            {
                continue;
            }
            records.push(run.take(step, prng.one_in(2) == is_second).await);
        }
    });
    records
}

impl<'a> Run<'a> {
    async fn new(cluster: &'a Cluster, client: Client) -> Self {
        let lease = client.grant(TTL).await.unwrap().id;
        let revision = client.get("a".into()).await.unwrap().revision;
        let native_watch = client.watch(all_after(revision)).await.unwrap();
        Self { cluster, client, revision, lease, native_watch, etcd_watch: None }
    }

    async fn take(&mut self, step: Step, is_native: bool) -> Record {
        let (nodes, before) = (&self.cluster.nodes, self.revision);
        if self.etcd_watch.is_none() {
            let watch = async |it| EtcdWatch::new(&it, &all_after(before));
            self.etcd_watch = nodes.call(self.any_node(), watch).await;
        }
        let outcome = if is_native {
            native_port::take(&self.client, &step, &mut self.lease).await
        } else {
            let node = self.any_node();
            let take = async |it| etcd_port::take(&it, &step, &mut self.lease).await;
            nodes.call(node, take).await.unwrap()
        };
        if let Outcome::Done { revision, .. } = outcome {
            self.revision = revision;
        }
        let events = if self.revision > before { self.next_events().await } else { Vec::new() };
        assert!(
            events.iter().all(|it| it.kv.mod_revision == self.revision),
            "{step:?}: {events:?}"
        );
        (step, outcome, events)
    }

    async fn next_events(&mut self) -> Vec<Event> {
        let etcd_watch = self.etcd_watch.as_mut().unwrap();
        let both = async { tokio::join!(self.native_watch.next(), etcd_watch.next()) };
        let (native, etcd) = timeout(EVENT_TIME_MAX, both).await.expect("each revision has events");
        let native = native.unwrap();
        assert_eq!(etcd.as_ref(), Ok(&native));
        native
    }

    /// Returns once the cluster is calm again: etcd's API does not repeat a write whose outcome is unknown.
    async fn disturb(&mut self, is_transfer: bool, situations: &Situations) {
        let Cluster { nodes, shared, .. } = self.cluster;
        let leader = nodes.leader().unwrap().1;
        if is_transfer {
            if nodes.transfer(leader).await {
                situations.count("transfer");
            }
        } else {
            // It would keep the store of its node open.
            self.etcd_watch = None;
            let node = if shared.one_in(2) { leader } else { self.any_node() };
            nodes.crash(node);
            pass(shared.millis(100..1_500)).await;
            nodes.start(node).await;
            situations.count("restart");
        }
        pass(Duration::from_secs(3)).await;
    }

    fn any_node(&self) -> NodeId {
        NodeId(1 + self.cluster.shared.below(NODES))
    }
}

fn all_after(revision: Revision) -> WatchRequest {
    WatchRequest { range: KeyRange::all(), from: Some(revision.next()), prev_kv: true }
}

fn situations_of((step, outcome, events): &Record) -> Vec<String> {
    let (revision, succeeded, results) = match outcome {
        Outcome::Done { revision, succeeded, results } => (*revision, *succeeded, &results[..]),
        Outcome::Events(events) if events.is_empty() => return Vec::new(),
        Outcome::Events(_) => return vec!["events of the past".to_owned()],
        Outcome::Refused(Refusal::WatchCompacted(_)) => return vec!["compacted watch".to_owned()],
        Outcome::Refused(refusal) => return vec![format!("{refusal:?}")],
    };
    let range = if let [TxnOpResult::Range(range)] = results { Some(range) } else { None };
    let has_keys = range.is_some_and(|range| !range.kvs.is_empty());
    let of_step = match step {
        Step::Put(_) => ("put", true),
        Step::Delete(_) => ("deleted keys", !events.is_empty()),
        Step::Range(request) if request.revision.is_some_and(|at| at < revision) => {
            ("range of the past", has_keys)
        }
        Step::Range(_) => ("range", has_keys),
        Step::Txn(_) => ("several operations", results.len() > 1),
        Step::Compact(_) => ("compaction", true),
        Step::PutWithLease(_) | Step::PutWithUnknownLease(_) => ("put with a lease", true),
        Step::ReplaceLease => ("revoked keys", !events.is_empty()),
        Step::Watch(_) => unreachable!("a watch has events"),
    };
    let all = [
        of_step,
        ("range with more keys", range.is_some_and(|range| range.more)),
        ("failed comparison", !succeeded),
        ("several events", events.len() > 1),
    ];
    all.into_iter().filter(|(_, is_reached)| *is_reached).map(|(it, _)| it.to_owned()).collect()
}
