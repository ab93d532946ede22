//! What a service adds to the probes, the metrics and the dashboard of its node.

use std::fmt;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use raft_core::{Participation, ReadConsistency};
use raft_server_node::NodeHandle;
use raft_server_port::probes::Check;

use super::metrics::{self, Scrape};
use crate::overview::{MachineFigures, Observed, WriteMetrics};

pub(super) struct ObservedService {
    pub(super) node: NodeHandle,
    /// How long a probe waits for a quorum.
    pub(super) quorum_time_max: Duration,
    pub(super) metrics: Vec<Scrape>,
}

impl Observed for ObservedService {
    fn check(&self, check: Check) -> BoxFuture<'_, Result<(), String>> {
        let is_learner = self.node.membership().borrow().participation == Participation::Learner;
        Box::pin(async move {
            if let Check::LinearizableRead | Check::Health { is_serializable: false, .. } = check {
                let read = self.node.read_barrier(ReadConsistency::Linearizable);
                tokio::time::timeout(self.quorum_time_max, read)
                    .await
                    .map_err(|_| "no quorum confirms a read")?
                    .map_err(|it| it.to_string())?;
            }
            if check == Check::NonLearner && is_learner {
                Err("this member is a learner".into())
            } else {
                Ok(())
            }
        })
    }

    fn metrics(&self) -> WriteMetrics {
        let differs = !self.node.divergences().borrow().is_empty();
        let (version, latest) = self.node.machine_versions().unwrap_or_default();
        Box::new(move |page| {
            page.gauge("raft_state_differs", "1 if a peer has another state", differs.into())?;
            page.gauge(
                "raft_machine_version",
                "Version of the state machine that runs",
                version.into(),
            )?;
            page.gauge("raft_machine_version_max", "Latest version in this program", latest.into())
        })
    }

    fn program_metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async { metrics::joined(join_all(self.metrics.iter().map(|it| it())).await) })
    }

    fn figures(&self) -> MachineFigures {
        MachineFigures { reads: self.node.queries_answered(), ..MachineFigures::default() }
    }
}

impl fmt::Debug for ObservedService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ObservedService").field(&self.node).finish()
    }
}
