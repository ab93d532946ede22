//! The nodes of a run: their machines, what is on their disks, and the processes that run.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft_core::ports::{BootstrapFingerprint, Transport};
use raft_core::{
    ClusterId, Config, GroupId, Identity, Incarnation, MemberInfo, Membership, NodeId, RoleKind,
};
use raft_server_node::{
    Leadership, Node, NodeBuilder, NodeHandle, RecordingOptions, SnapshotOptions, StopReason,
};
use raft_storage::{MemLogStore, MemSnapshotStore};
use tokio::sync::watch;

use super::disk::FaultyLogStore;
use super::embedder::Embedder;
use super::machine::Machine;
use super::members::Members;
use super::network::Network;
use super::observed::ObservedMachine;
use super::observer::Observer;
use super::observers::Observers;
use super::plan::NodePlan;
use super::replayed;
use super::settings::{has_ample_space, queue_limits, random_settings};
use super::shared::{SIMULATED_FAULT, Shared};
use super::snapshot_store::{FaultySnapshotStore, OpenSnapshots};
use super::workload::Workload;
use crate::trace::record::{Liveness, RecordKind};

/// The incarnation of the nodes that begin a run.
const FIRST_INCARNATION: Incarnation = Incarnation(1);

/// The nodes of a run.
pub(super) struct Nodes {
    shared: Arc<Shared>,
    network: Arc<Network>,
    observer: Arc<Observer>,
    pub(super) workload: Arc<dyn Workload>,
    log_faults: bool,
    command_faults: bool,
    recording: RecordingOptions,
    places: BTreeMap<NodeId, Place>,
}

/// The place of a node, which outlives its processes.
struct Place {
    machine: Arc<Machine>,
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

    /// The snapshots, for a process that starts and for the faults.
    fn open_snapshots(&self, node: NodeId) -> (SnapshotOptions, Weak<OpenSnapshots>) {
        let open = Arc::new(OpenSnapshots::new(self.snapshots.restarted()));
        let snapshots = Arc::downgrade(&open);
        let options = SnapshotOptions::new(FaultySnapshotStore(open));
        let options = if has_ample_space(node) { options.disk(0, || Ok(1 << 40)) } else { options };
        (options, snapshots)
    }
}

#[derive(Default)]
struct Process {
    /// How often the node was started.
    starts: u64,
    /// The process that runs, if one does.
    running: Option<NodeHandle>,
    /// Those of the process that was started last.
    snapshots: Weak<OpenSnapshots>,
}

impl Nodes {
    pub(super) fn new(
        shared: &Arc<Shared>,
        network: &Arc<Network>,
        observer: &Arc<Observer>,
        plan: &NodePlan,
        workload: Arc<dyn Workload>,
    ) -> Self {
        let place = |id| {
            let place = Place {
                machine: Arc::new(Machine::new(Arc::clone(shared))),
                disks: tokio::sync::Mutex::new(Disks::empty(FIRST_INCARNATION)),
                process: Mutex::default(),
            };
            (NodeId(id), place)
        };
        let places = (1..=plan.nodes).map(place).collect();
        Self {
            shared: Arc::clone(shared),
            network: Arc::clone(network),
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
    pub(super) fn snapshots(&self, node: NodeId) -> Weak<OpenSnapshots> {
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
        let place = &self.places[&node];
        let disks = place.disks.lock().await;
        if self.process(node).running.is_some() {
            return;
        }
        place.machine.start().await;
        let store = FaultyLogStore {
            node,
            observers: Observers::One(Arc::clone(&self.observer)),
            fails: self.log_faults,
            store: disks.log.restarted(),
            machine: Arc::clone(&place.machine),
            shared: Arc::clone(&self.shared),
        };
        let (network, machine) = (Arc::clone(&self.network), Arc::clone(&place.machine));
        let identity = (node, disks.incarnation);
        let config = self.config(node, disks.incarnation);
        let opened = match self.workload.open(config.identity()) {
            Ok(opened) => opened,
            Err(error) => return self.shared.violate("state machines open", &error.to_string()),
        };
        let (shared, records) = (Arc::clone(&self.shared), Arc::clone(&self.shared));
        let (snapshot_options, snapshots) = disks.open_snapshots(node);
        let started = self
            .builder(disks.incarnation)
            .simulated(place.machine.observed_host(&self.observer))
            // A clock may run at half the rate, and clients wait for 5 seconds.
            .response_time_max(Duration::from_secs(2))
            .shutdown_time_max(Duration::from_secs(1))
            .queues(queue_limits(config.election_timeout_min))
            .config(config)
            .store(store)
            .snapshots(snapshot_options)
            .state_machine(ObservedMachine {
                node,
                shared,
                observer: Arc::clone(&self.observer),
                machine: opened,
                fails: self.command_faults,
                stored: Arc::default(),
            })
            .transport(move |inbox| {
                check_fingerprint(&records, identity, inbox.bootstrap_fingerprint());
                Ok(Arc::new(network.join(identity, machine, inbox)) as Arc<dyn Transport>)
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

    fn on_started(
        self: &Arc<Self>,
        node: NodeId,
        handle: NodeHandle,
        snapshots: Weak<OpenSnapshots>,
    ) {
        self.shared.log(format_args!("node {node} starts"));
        let start = {
            let mut process = self.process(node);
            process.starts += 1;
            process.running = Some(handle.clone());
            process.snapshots = snapshots;
            process.starts
        };
        let embedder = Embedder { shared: Arc::clone(&self.shared), node, handle: handle.clone() };
        self.places[&node].machine.spawn(Box::pin(embedder.run()));
        tokio::spawn(watch_leadership(Arc::clone(&self.shared), node, handle.subscribe()));
        tokio::spawn(Arc::clone(self).watch(node, start, handle));
    }

    /// Kills the process of a node.
    pub(super) fn crash(&self, node: NodeId) {
        self.shared.log(format_args!("node {node} crashes"));
        self.machine(node).crash();
        self.observer.on_crashed(node);
        self.network.leave(node);
        drop(self.process(node).running.take());
    }

    /// The process of a node gets no processor time until [`Nodes::resume`].
    pub(super) fn pause(&self, node: NodeId) {
        self.machine(node).pause();
        self.observer.on_liveness(node, Liveness::Blocked, RecordKind::Blocked);
    }

    pub(super) fn resume(&self, node: NodeId) {
        self.machine(node).resume();
        self.observer.on_liveness(node, Liveness::Up, RecordKind::Unblocked);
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
            // The text of the cause is part of the reason.
            if !format!("{reason:?}").contains(SIMULATED_FAULT) {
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
        self.places.keys().copied().collect()
    }

    fn handle(&self, node: NodeId) -> Option<NodeHandle> {
        self.process(node).running.clone()
    }

    fn machine(&self, node: NodeId) -> &Machine {
        &self.places[&node].machine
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
