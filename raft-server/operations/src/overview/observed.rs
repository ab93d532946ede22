//! What a state machine adds to the pages of its node.

use std::fmt;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raft_core::NodeId;
use raft_server_node::metrics::Page;
use raft_server_port::probes::Check;
use raft_server_protocol::settings::ReplicatedSetting;

use super::node::{Services, Store};

/// Writes metrics whose values were read before.
pub type WriteMetrics = Box<dyn Fn(&mut Page<'_, '_>) -> fmt::Result + Send + Sync>;

/// A running state machine, as probes, metrics and the dashboard see it.
pub trait Observed: fmt::Debug + Send + Sync {
    /// Makes a check that the node itself has passed.
    fn check(&self, check: Check) -> BoxFuture<'_, Result<(), String>>;

    /// Its metrics.
    fn metrics(&self) -> WriteMetrics;

    /// The lines of the metrics that the program adds.
    fn program_metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async { String::new() })
    }

    /// Its figures.
    fn figures(&self) -> MachineFigures;

    /// Why its state must not be read.
    fn wrong_state(&self) -> Option<String> {
        None
    }

    /// The overview of a member that has no client port, in JSON.
    fn overview_of(&self, _member: NodeId) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async { Err("a member has no client address".to_owned()) })
    }

    /// Waits until the other members can tell clients where this one is.
    fn until_published(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// What a state machine reports, as far as it has it.
#[derive(Debug, Default)]
pub struct MachineFigures {
    /// What an operator has to attend to, although the node is ready.
    pub problem: Option<String>,
    /// The reads so far.
    pub reads: Option<u64>,
    /// Its keys and revisions.
    pub store: Option<Store>,
    /// Its leases and watches.
    pub services: Option<Services>,
    /// The settings in its state.
    pub settings: Vec<ReplicatedSetting>,
}

/// A page of metrics without its last line, which ends it.
pub(crate) fn without_end(page: &str) -> &str {
    page.strip_suffix("# EOF\n").unwrap_or(page)
}
