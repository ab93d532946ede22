//! The single nodes of a run, which start when the run says so.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::ports::{BootstrapFingerprint, StorageFailure};
use raft_core::{GroupId, Identity, Incarnation, NodeId, RoleKind};
use raft_server_node::{BoxError, Leadership, NodeBuilder, NodeHandle, StopReason};
use tokio::sync::watch;

use super::disk::FIRST_INCARNATION;
use super::machines::Machines;
use super::members::Members;
use super::observer::Observer;
use super::process::Process;
use super::program::Program;
use super::shared::Shared;
use super::workload::Workload;
use crate::cluster::bootstrap_membership;
use crate::simulation::{Machine, is_simulated};

/// The nodes of a run.
pub(super) struct Nodes {
    shared: Arc<Shared>,
    pub(super) machines: Machines,
    program: Arc<dyn Program>,
    log_faults: bool,
    /// How many processes each machine has had.
    starts: BTreeMap<NodeId, AtomicU64>,
}

impl Nodes {
    /// With `log_faults` some writes to the logs fail.
    pub(super) fn new(machines: Machines, program: Arc<dyn Program>, log_faults: bool) -> Self {
        let starts = machines.ids().into_iter().map(|id| (id, AtomicU64::new(0))).collect();
        Self { shared: Arc::clone(&machines.shared), machines, program, log_faults, starts }
    }

    /// One of the nodes.
    pub(super) fn any(&self) -> NodeId {
        NodeId(1 + self.shared.below(self.starts.len() as u64))
    }

    /// The incarnation of the node that uses the disk of this machine.
    pub(super) async fn incarnation(&self, node: NodeId) -> Incarnation {
        let _turn = self.machines.turn(node).await;
        self.machines.disk(node).incarnation
    }

    /// Starts the process of every node that does not run.
    pub(super) async fn start_all(self: &Arc<Self>) {
        for node in self.ids() {
            self.start(node).await;
        }
    }

    /// Starts the process of a node, unless one runs.
    pub(super) async fn start(self: &Arc<Self>, node: NodeId) {
        self.machines.start(node, self.launch(node)).await;
    }

    async fn launch(self: &Arc<Self>, node: NodeId) {
        let builder = match self.builder(self.machines.identity(node)) {
            Ok(builder) => builder,
            Err(error) => return self.shared.violate("state machines open", &error.to_string()),
        };
        match builder.start().await {
            Ok(handle) => self.on_started(node, handle),
            Err(_) if !self.shared.faults_ended() => {
                self.shared.log(format_args!("node {node} fails at its start"));
            }
            Err(error) => {
                self.shared.violate("nodes start again", &format!("node {node} does not: {error}"));
            }
        }
    }

    fn builder(&self, identity: Identity) -> Result<NodeBuilder, BoxError> {
        let (node, shared) = (identity.node, Arc::clone(&self.shared));
        let builder = self
            .program
            .builder(identity, self.machines.get(node))?
            // A clock may run at half the rate, and clients wait for 5 seconds.
            .response_time_max(Duration::from_secs(2))
            .shutdown_time_max(Duration::from_secs(1));
        let membership = bootstrap_membership(self.starts.len() as u64);
        let builder = match self.program.first_state() {
            Some(state) => builder.bootstrap_from(membership, |_| Ok(Box::new(state))),
            None if identity.incarnation == FIRST_INCARNATION => builder.bootstrap(membership),
            None => builder,
        };
        let ports = self.machines.ports(node, self.log_faults)?;
        Ok(ports.of_node(builder, self.machines.measuring(node), move |inbox| {
            check_fingerprint(&shared, identity, inbox.bootstrap_fingerprint());
        })?)
    }

    fn on_started(self: &Arc<Self>, node: NodeId, handle: NodeHandle) {
        self.shared.log(format_args!("node {node} starts"));
        let start = self.starts[&node].fetch_add(1, Ordering::Relaxed) + 1;
        self.machines.place(node).process = Some(Process::Node(handle.clone()));
        self.program.on_started(self.machines.get(node), &handle);
        tokio::spawn(watch_leadership(Arc::clone(&self.shared), node, handle.subscribe()));
        tokio::spawn(Arc::clone(self).watch(node, start, handle));
    }

    /// Kills the process of a node.
    pub(super) fn crash(&self, node: NodeId) {
        self.shared.log(format_args!("node {node} crashes"));
        self.machines.crash(node);
    }

    /// Kills the process of a node, which loses all that it has stored. Returns the incarnation of the node
    /// that starts in its place.
    pub(super) async fn wipe(&self, node: NodeId) -> Incarnation {
        let _turn = self.machines.turn(node).await;
        self.shared.log(format_args!("node {node} crashes"));
        self.machines.wipe(node, 1);
        let incarnation = self.machines.disk(node).incarnation;
        self.shared.records(|all| {
            all.latecomers.insert(node);
            all.durable.remove(&node);
        });
        self.observer().on_wiped(node, incarnation);
        incarnation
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
        if self.starts[&node].load(Ordering::Relaxed) == start {
            self.machines.place(node).process = None;
        }
    }
}

impl Members for Nodes {
    fn ids(&self) -> Vec<NodeId> {
        self.machines.ids()
    }

    fn handle(&self, node: NodeId) -> Option<NodeHandle> {
        self.machines.member(node, GroupId(0))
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
    Identity { node, incarnation, .. }: Identity,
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
