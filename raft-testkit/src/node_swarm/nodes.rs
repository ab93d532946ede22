//! The nodes of a run: their machines, what is on their disks, and the processes that run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft_core::ports::{BootstrapFingerprint, StorageFailure};
use raft_core::{
    ClusterId, GroupId, Identity, Incarnation, MemberInfo, Membership, NodeId, RoleKind,
};
use raft_server_node::{Leadership, NodeBuilder, NodeHandle, SnapshotOptions, StopReason};
use raft_storage::{MemLogStore, MemSnapshotStore};
use tokio::sync::watch;

use super::machines::Machines;
use super::members::Members;
use super::observer::Observer;
use super::program::Program;
use super::shared::Shared;
use super::workload::Workload;
use crate::simulation::{Machine, Snapshots, is_simulated};

/// The incarnation of the nodes that begin a run.
const FIRST_INCARNATION: Incarnation = Incarnation(1);

/// The nodes of a run.
pub(super) struct Nodes {
    shared: Arc<Shared>,
    pub(super) machines: Machines,
    program: Arc<dyn Program>,
    log_faults: bool,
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
    /// With `log_faults` some writes to the logs fail.
    pub(super) fn new(machines: Machines, program: Arc<dyn Program>, log_faults: bool) -> Self {
        let place = |id| {
            let place = Place {
                disks: tokio::sync::Mutex::new(Disks::empty(FIRST_INCARNATION)),
                process: Mutex::default(),
            };
            (id, place)
        };
        let places = machines.ids().into_iter().map(place).collect();
        Self { shared: Arc::clone(&machines.shared), machines, program, log_faults, places }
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
        let (cluster, group, incarnation) = (ClusterId(1), GroupId(0), disks.incarnation);
        let builder = match self
            .program
            .builder(Identity { cluster, group, node, incarnation }, &machine)
        {
            Ok(builder) => self.with_beginning(builder, incarnation),
            Err(error) => return self.shared.violate("state machines open", &error.to_string()),
        };
        let shared = Arc::clone(&self.shared);
        // This process finds no damage: it may need a snapshot to start.
        let store = Snapshots::new(&machine, Arc::new(disks.snapshots.restarted()));
        let snapshots = Arc::downgrade(&store);
        let started = builder
            // A clock may run at half the rate, and clients wait for 5 seconds.
            .response_time_max(Duration::from_secs(2))
            .shutdown_time_max(Duration::from_secs(1))
            .store(self.machines.open_log(node, &disks.log, self.log_faults))
            .snapshots(self.machines.measuring(node)(SnapshotOptions::shared(store)))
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

    fn with_beginning(&self, builder: NodeBuilder, incarnation: Incarnation) -> NodeBuilder {
        let membership = bootstrap_membership(self.places.len() as u64);
        match self.program.first_state() {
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
        self.program.on_started(self.machines.get(node), &handle);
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
        self.observer().on_wiped(node, disks.incarnation);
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
                let observed = format!("node {node}: {}", StorageFailure::of(reason).reason);
                self.shared.violate("only faults stop nodes", &observed);
            }
        }
        let mut process = self.process(node);
        if process.starts == start {
            process.running = None;
        }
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
        self.program.observer()
    }

    fn workload(&self) -> &dyn Workload {
        self.program.workload().expect("clients that count writes run only with a workload")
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
