//! Everything that a test was given, as functions of bytes.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_server_node::BoxError;

use super::endpoints::{Endpoint, Rotation};
use super::finding::Finding;
use super::followers::Follow;
use super::generator::Generator;
use super::ledger::Ledger;
use super::release::Release;
use super::standalone::{Specification, Standalone};
use super::types::Types;
use crate::node_swarm::world::AddedFaults;

type Work<T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;
pub(super) type Client = Arc<dyn Fn(Rotation, &[u8]) -> Work<Bytes> + Send + Sync>;
type Answer = Arc<dyn Fn(&Path, &[u8]) -> Result<Bytes, BoxError> + Send + Sync>;
type Invariant = Arc<dyn Fn(&Ledger) -> Result<(), Finding> + Send + Sync>;
type OfNode = Arc<dyn Fn(NodeId) -> Arc<dyn Release> + Send + Sync>;
type MakeModel = Arc<dyn Fn() -> Box<dyn Specification> + Send + Sync>;

#[derive(Clone)]
pub(super) struct Subject {
    pub(super) types: Types,
    pub(super) new: Arc<dyn Release>,
    /// What the nodes begin with, if they are upgraded.
    pub(super) old: Option<Arc<dyn Release>>,
    /// The new program with the settings of one node.
    pub(super) of_node: Option<OfNode>,
    /// `None` unless the new program has a context. Other plans have no followers and no wrong dates.
    pub(super) follow: Option<Follow>,
    pub(super) migration_keeps_answers: bool,
    pub(super) generator: Arc<dyn Generator>,
    /// In each run.
    pub(super) requests: usize,
    pub(super) added: AddedFaults,
    pub(super) setup: Vec<Bytes>,
    pub(super) model: Option<MakeModel>,
    pub(super) invariants: Vec<Invariant>,
    pub(super) propose: Option<Client>,
    pub(super) read: Option<Client>,
    pub(super) beside: Option<Answer>,
    pub(super) tasks: Vec<Task>,
    pub(super) search_steps_max: u64,
    pub(super) run_time_max: Duration,
}

#[derive(Clone)]
pub(super) struct Task {
    pub(super) start: Arc<dyn Fn(Endpoint) -> Work<()> + Send + Sync>,
    pub(super) is_for_leader: bool,
    /// Whether it must not return.
    pub(super) is_essential: bool,
}

impl Task {
    /// The rule that the end of this task breaks while its node runs, and how.
    pub(super) fn judge(
        &self,
        node: NodeId,
        ended: Result<(), BoxError>,
    ) -> Result<(), (&'static str, String)> {
        match ended {
            Err(error) => Err((
                "tasks do not fail while their node runs",
                format!("a task of node {node} has ended: {error}"),
            )),
            Ok(()) if self.is_essential => Err((
                "essential tasks run as long as their node",
                format!("a task of node {node} has returned"),
            )),
            Ok(()) => Ok(()),
        }
    }
}

impl Subject {
    pub(super) fn new(types: Types, new: Arc<dyn Release>, generator: Arc<dyn Generator>) -> Self {
        let (old, setup, model, invariants, propose, read, beside, tasks) = Default::default();
        let search_steps_max = if new.is_on_disk() { 1_000 } else { 20_000 };
        Self {
            types,
            new,
            old,
            of_node: None,
            follow: None,
            generator,
            requests: 60,
            added: AddedFaults::None,
            migration_keeps_answers: true,
            run_time_max: Duration::from_secs(120),
            setup,
            model,
            invariants,
            propose,
            read,
            beside,
            tasks,
            search_steps_max,
        }
    }

    /// In its initial state.
    pub(super) fn specification(&self) -> Result<Box<dyn Specification>, String> {
        match &self.model {
            Some(model) => Ok(model()),
            None => Ok(Box::new(Standalone::open(&*self.new)?)),
        }
    }
}
