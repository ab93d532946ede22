//! What the processes of a run have around their nodes.

use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::StorageFailure;
use raft_core::{Config, Identity};
use raft_server_node::{Node, NodeBuilder, NodeHandle, RecordingOptions};

use super::embedder::Embedder;
use super::observed::ObservedNode;
use super::observer::Observer;
use super::plan::NodePlan;
use super::replayed;
use super::settings::{queue_limits, random_settings};
use super::shared::Shared;
use super::workload::Workload;
use crate::simulation::{Machine, Port};

/// The program that each machine of a run starts.
pub(super) trait Program: Send + Sync {
    /// A node with its settings, its state machine and its host. The run adds the disks and the network.
    fn builder(
        &self,
        identity: Identity,
        machine: &Arc<Machine>,
    ) -> Result<NodeBuilder, StorageFailure>;

    /// Starts the work beside the node.
    fn on_started(&self, machine: &Arc<Machine>, handle: &NodeHandle);

    fn observer(&self) -> &Observer;

    /// The state with which the cluster begins.
    fn first_state(&self) -> Option<Bytes> {
        None
    }

    fn workload(&self) -> Option<&dyn Workload> {
        None
    }
}

/// Runs a [`Workload`] with random settings, and checks every step of the core.
pub(super) struct WorkloadProgram {
    shared: Arc<Shared>,
    observer: Arc<Observer>,
    workload: Arc<dyn Workload>,
    command_faults: bool,
    recording: RecordingOptions,
}

impl WorkloadProgram {
    pub(super) fn new(
        shared: &Arc<Shared>,
        observer: &Arc<Observer>,
        plan: &NodePlan,
        workload: Arc<dyn Workload>,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            observer: Arc::clone(observer),
            workload,
            command_faults: plan.command_faults,
            recording: RecordingOptions::in_memory()
                .memory_bytes_max(replayed::ring_bytes(plan.seed)),
        }
    }
}

impl Program for WorkloadProgram {
    fn builder(
        &self,
        identity: Identity,
        machine: &Arc<Machine>,
    ) -> Result<NodeBuilder, StorageFailure> {
        let config =
            Config::new(identity, self.shared.below(u64::MAX), random_settings(&self.shared))
                .expect("the settings of the runs are valid");
        let opened = self.workload.open(identity)?;
        let host = machine.with(ObservedNode {
            node: identity.node,
            machine: Arc::clone(machine),
            shared: Arc::clone(&self.shared),
            observer: Arc::clone(&self.observer),
            fails: self.command_faults,
            stored: Arc::default(),
        });
        // With a digest of every entry, all nodes have one to compare at the end.
        let differs = self.shared.records(|all| all.differing.is_some());
        Ok(Node::builder()
            .digest_interval(NonZeroU64::MIN.saturating_add(if differs { 0 } else { 15 }))
            .recording(self.recording.clone())
            .queues(queue_limits(config.election_timeout_min))
            .config(config)
            .state_machine(Port::new(&host, Some(opened)))
            .simulated(host))
    }

    fn on_started(&self, machine: &Arc<Machine>, handle: &NodeHandle) {
        let (shared, node) = (Arc::clone(&self.shared), handle.identity().node);
        machine.spawn(Box::pin(Embedder { shared, node, handle: handle.clone() }.run()));
    }

    fn observer(&self) -> &Observer {
        &self.observer
    }

    fn first_state(&self) -> Option<Bytes> {
        self.workload.first_state().filter(|_| self.shared.records(|all| all.has_first_state))
    }

    fn workload(&self) -> Option<&dyn Workload> {
        Some(&*self.workload)
    }
}
