//! The nodes of a run: their machines, what is on their disks, and the processes that run.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft_core::ports::BootstrapFingerprint;
use raft_core::{
    ClusterId, Config, GroupId, Identity, Incarnation, MemberInfo, Membership, NodeId, RoleKind,
};
use raft_server_node::{
    Leadership, Node, NodeBuilder, NodeHandle, RecordingOptions, SnapshotOptions, StopReason,
};
use raft_storage::{MemLogStore, MemSnapshotStore};
use tokio::sync::watch;

use super::embedder::Embedder;
use super::machines::Machines;
use super::members::Members;
use super::observed::ObservedNode;
use super::observer::Observer;
use super::observers::Observers;
use super::plan::NodePlan;
use super::replayed;
use super::settings::{has_history, queue_limits, random_settings};
use super::shared::Shared;
use super::workload::Workload;
use crate::simulation::{Machine, Port, Snapshots, is_simulated};

/// The incarnation of the nodes that begin a run.
const FIRST_INCARNATION: Incarnation = Incarnation(1);

/// The nodes of a run.
pub(super) struct Nodes {
    shared: Arc<Shared>,
    pub(super) machines: Machines,
    observer: Arc<Observer>,
    pub(super) workload: Arc<dyn Workload>,
    log_faults: bool,
    command_faults: bool,
    recording: RecordingOptions,
    places: BTreeMap<NodeId, Place>,
}

/// The place of a node, which outlives its processes.
struct Place {
    /// Held while a process starts: there is one at a time.
    disks: tokio::sync::Mutex<Disks>,
    process: Mutex<Process>,
}

/// What a node has stored.
struct Disks {
    /// That of the node that uses them: a node with empty disks is another one.
    incarnation: Incarnation,
    log: MemLogStore,
    snapshots: MemSnapshotStore,
}

impl Disks {
    fn empty(incarnation: Incarnation) -> Self {
        Self { incarnation, log: MemLogStore::new(), snapshots: MemSnapshotStore::new() }
    }
}

#[derive(Default)]
struct Process {
    /// How often the node was started.
    starts: u64,
    /// The process that runs, if one does.
    running: Option<NodeHandle>,
    /// Those of the process that was started last.
    snapshots: Weak<Snapshots>,
}

impl Nodes {
    pub(super) fn new(
        shared: &Arc<Shared>,
        observer: &Arc<Observer>,
        plan: &NodePlan,
        workload: Arc<dyn Workload>,
    ) -> Self {
        let place = |id| {
            let place = Place {
                disks: tokio::sync::Mutex::new(Disks::empty(FIRST_INCARNATION)),
                process: Mutex::default(),
            };
            (NodeId(id), place)
        };
        let places = (1..=plan.nodes).map(place).collect();
        let observers = Observers::One(Arc::clone(observer));
        Self {
            shared: Arc::clone(shared),
            machines: Machines::new(shared, plan.nodes, observers, plan.conditions)
                .with_history(has_history(plan.seed)),
            observer: Arc::clone(observer),
            workload,
            log_faults: plan.log_faults,
            command_faults: plan.command_faults,
            recording: RecordingOptions::in_memory()
                .memory_bytes_max(replayed::ring_bytes(plan.seed)),
            places,
        }
    }

    /// One of the nodes.
    pub(super) fn any(&self) -> NodeId {
        NodeId(1 + self.shared.below(self.places.len() as u64))
    }

    /// The incarnation of the node that uses the disks of this place.
    pub(super) async fn incarnation(&self, node: NodeId) -> Incarnation {
        self.places[&node].disks.lock().await.incarnation
    }

    /// The snapshots of the latest process of a node, for as long as a part of that process has its store.
    pub(super) fn snapshots(&self, node: NodeId) -> Weak<Snapshots> {
        Weak::clone(&self.process(node).snapshots)
    }

    /// Starts the process of every node that does not run.
    pub(super) async fn start_all(self: &Arc<Self>) {
        for node in self.ids() {
            self.start(node).await;
        }
    }

    /// Starts the process of a node, unless one runs.
    pub(super) async fn start(self: &Arc<Self>, node: NodeId) {
        let disks = self.places[&node].disks.lock().await;
        if self.process(node).running.is_some() {
            return;
        }
        let (network, machine) =
            (Arc::clone(&self.machines.network), Arc::clone(self.machines.get(node)));
        machine.start().await;
        let identity = (node, disks.incarnation);
        let config = self.config(node, disks.incarnation);
        let opened = match self.workload.open(config.identity()) {
            Ok(opened) => opened,
            Err(error) => return self.shared.violate("state machines open", &error.to_string()),
        };
        let shared = Arc::clone(&self.shared);
        let host = machine.with(ObservedNode {
            node,
            machine: Arc::clone(&machine),
            shared: Arc::clone(&shared),
            observer: Arc::clone(&self.observer),
            fails: self.command_faults,
            stored: Arc::default(),
        });
        // This process finds no damage: it may need a snapshot to start.
        let store = Snapshots::new(&machine, Arc::new(disks.snapshots.restarted()));
        let snapshots = Arc::downgrade(&store);
        let started = self
            .builder(disks.incarnation)
            // A clock may run at half the rate, and clients wait for 5 seconds.
            .response_time_max(Duration::from_secs(2))
            .shutdown_time_max(Duration::from_secs(1))
            .queues(queue_limits(config.election_timeout_min))
            .config(config)
            .store(self.machines.open_log(node, &disks.log, self.log_faults))
            .snapshots(self.machines.measuring(node)(SnapshotOptions::shared(store)))
            .state_machine(Port::new(&host, Some(opened)))
            .simulated(host)
            .connect(move |inbox| {
                check_fingerprint(&shared, identity, inbox.bootstrap_fingerprint());
                Ok(network.join(identity, machine, inbox))
            })
            .start()
            .await;
        match started {
            Ok(handle) => self.on_started(node, handle, snapshots),
            Err(_) if !self.shared.faults_ended() => {
                self.shared.log(format_args!("node {node} fails at its start"));
            }
            Err(error) => {
                self.shared.violate("nodes start again", &format!("node {node} does not: {error}"));
            }
        }
    }

    fn builder(&self, incarnation: Incarnation) -> NodeBuilder {
        let (has_first_state, differing) =
            self.shared.records(|all| (all.has_first_state, all.differing));
        // With a digest of every entry, all nodes have one to compare at the end.
        let interval = NonZeroU64::MIN.saturating_add(if differing.is_some() { 0 } else { 15 });
        let builder = Node::builder().digest_interval(interval).recording(self.recording.clone());
        let membership = bootstrap_membership(self.places.len() as u64);
        match self.workload.first_state().filter(|_| has_first_state) {
            Some(state) => builder.bootstrap_from(membership, |_| Ok(Box::new(state))),
            None if incarnation == FIRST_INCARNATION => builder.bootstrap(membership),
            None => builder,
        }
    }

    fn on_started(self: &Arc<Self>, node: NodeId, handle: NodeHandle, snapshots: Weak<Snapshots>) {
        self.shared.log(format_args!("node {node} starts"));
        let start = {
            let mut process = self.process(node);
            process.starts += 1;
            process.running = Some(handle.clone());
            process.snapshots = snapshots;
            process.starts
        };
        let embedder = Embedder { shared: Arc::clone(&self.shared), node, handle: handle.clone() };
        self.machines.get(node).spawn(Box::pin(embedder.run()));
        tokio::spawn(watch_leadership(Arc::clone(&self.shared), node, handle.subscribe()));
        tokio::spawn(Arc::clone(self).watch(node, start, handle));
    }

    /// Kills the process of a node.
    pub(super) fn crash(&self, node: NodeId) {
        self.shared.log(format_args!("node {node} crashes"));
        self.machines.crash(node);
        drop(self.process(node).running.take());
    }

    /// Kills the process of a node, which loses all that it has stored. Returns the incarnation of the node
    /// that starts in its place.
    pub(super) async fn wipe(&self, node: NodeId) -> Incarnation {
        let mut disks = self.places[&node].disks.lock().await;
        self.crash(node);
        *disks = Disks::empty(Incarnation(disks.incarnation.0 + 1));
        self.shared.records(|all| {
            all.latecomers.insert(node);
            all.durable.remove(&node);
        });
        self.observer.on_wiped(node, disks.incarnation);
        disks.incarnation
    }

    /// Waits until a process ends, and removes it. Only a disk that fails may end one.
    async fn watch(self: Arc<Self>, node: NodeId, start: u64, handle: NodeHandle) {
        let reason = handle.stopped().await;
        if matches!(reason, StopReason::ShutdownTimedOut { .. }) {
            // The process ends, and with it the call that hangs.
            self.shared.log(format_args!("node {node} is left: {reason}"));
            return self.crash(node);
        }
        if !matches!(reason, StopReason::RuntimeEnded | StopReason::Shutdown) {
            self.shared.log(format_args!("node {node} stops: {reason}"));
            if !is_simulated(&reason) {
                self.shared.violate("only faults stop nodes", &format!("node {node}: {reason:?}"));
            }
        }
        let mut process = self.process(node);
        if process.starts == start {
            process.running = None;
        }
    }

    fn config(&self, node: NodeId, incarnation: Incarnation) -> Config {
        let (cluster, group) = (ClusterId(1), GroupId(0));
        let identity = Identity { cluster, group, node, incarnation };
        Config::new(identity, self.shared.below(u64::MAX), random_settings(&self.shared))
            .expect("the settings of the runs are valid")
    }

    fn process(&self, node: NodeId) -> MutexGuard<'_, Process> {
        self.places[&node].process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Members for Nodes {
    fn ids(&self) -> Vec<NodeId> {
        self.machines.ids()
    }

    fn handle(&self, node: NodeId) -> Option<NodeHandle> {
        self.process(node).running.clone()
    }

    fn machine(&self, node: NodeId) -> &Machine {
        self.machines.get(node)
    }

    fn observer(&self) -> &Observer {
        &self.observer
    }

    fn workload(&self) -> &dyn Workload {
        &*self.workload
    }
}

/// The first founder that connects has no entries, and so has a fingerprint. A transport would refuse a later
/// process that states another one.
fn check_fingerprint(
    shared: &Shared,
    (node, incarnation): (NodeId, Incarnation),
    stated: Option<BootstrapFingerprint>,
) {
    let first = shared.records(|all| {
        all.fingerprint = all.fingerprint.or(stated);
        all.fingerprint
    });
    let is_missing = first.is_none() && incarnation == FIRST_INCARNATION;
    if is_missing || (stated.is_some() && stated != first) {
        let observed = format!("node {node} states {stated:?}, the first founder {first:?}");
        shared.violate("a cluster has one bootstrap fingerprint", &observed);
    }
}

/// The configuration that the nodes of a run begin with.
pub(super) fn bootstrap_membership(size: u64) -> Membership {
    let nodes = || (1..=size).map(NodeId);
    let mut membership = Membership::of_voters(nodes());
    let info = MemberInfo { incarnation: Some(FIRST_INCARNATION), ..MemberInfo::default() };
    membership.nodes = nodes().map(|node| (node, info.clone())).collect();
    membership
}

/// Counts how often a process becomes leader.
async fn watch_leadership(
    shared: Arc<Shared>,
    node: NodeId,
    mut leadership: watch::Receiver<Leadership>,
) {
    while leadership.changed().await.is_ok() {
        let Leadership { role, term, .. } = *leadership.borrow_and_update();
        if role == RoleKind::Leader {
            shared.log(format_args!("node {node} leads in term {term}"));
            shared.count(|count| count.leaders += 1);
        }
    }
}
