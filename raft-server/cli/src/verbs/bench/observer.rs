//! The state of the cluster before and during a load.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_server_client::Client;
use raft_server_program::verbs::VerbError;
use raft_server_program::verbs::admin::Admin;
use raft_server_program::verbs::each_node::Responses;
use raft_server_program::verbs::statuses::Statuses;
use raft_server_protocol::space::SpaceReport;
use raft_server_protocol::wire::StatusReport;
use tokio::time::{Instant, sleep};

use super::error::BenchError;

/// The time between two requests for the status of a node.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long an election that is in progress at the start may take.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(2);
/// A version is in the log and in the store.
const COPIES_ON_DISK: u64 = 2;

/// Follows the status of all members.
#[derive(Debug)]
pub(super) struct Observer {
    statuses: Statuses,
    observed: Observed,
}

/// What the members have reported.
#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    /// The terms that had a leader.
    terms: BTreeSet<Term>,
    /// The free bytes above its reserve that each node has reported first.
    room_bytes: BTreeMap<NodeId, u64>,
    /// The first problem of each address.
    pub(super) problems: BTreeMap<String, String>,
}

impl Observer {
    /// Waits for a node that knows a leader: briefly if there is none, and for `timeout` if no node responds.
    pub(super) async fn of_led_cluster(
        client: &Client,
        endpoints: Vec<String>,
        timeout: Duration,
    ) -> Result<Self, BenchError> {
        let mut statuses = Statuses::new(Admin::of_members(client.clone(), endpoints));
        let start = Instant::now();
        loop {
            let reports = statuses.refresh(timeout).await;
            let responses = || reports.iter().filter_map(|(_, report)| report.as_ref().ok());
            if responses().any(|report| report.leader.is_some()) {
                let mut observed = Observed::default();
                observed.record(&reports)?;
                return Ok(Self { statuses, observed });
            }
            if responses().next().is_some() {
                if start.elapsed() >= ELECTION_TIME_MAX.min(timeout) {
                    return Err(VerbError::NoLeader.into());
                }
            } else if client.cannot_connect() || start.elapsed() >= timeout {
                let reasons = reports.iter().filter_map(|(address, report)| {
                    Some(format!("{address}: {}", report.as_ref().err()?))
                });
                return Err(BenchError::NoResponse(reasons.collect::<Vec<_>>().join("; ")));
            }
            sleep(INTERVAL).await;
        }
    }

    /// Follows the members until the load must stop. The leader refuses writes only for its own disk, and a
    /// follower exits when its disk is full.
    pub(super) async fn danger(&mut self) -> BenchError {
        loop {
            sleep(INTERVAL).await;
            let reports = self.statuses.refresh(INTERVAL).await;
            if let Err(error) = self.observed.record(&reports) {
                return error;
            }
        }
    }

    pub(super) const fn observed(&self) -> &Observed {
        &self.observed
    }
}

impl Observed {
    /// How often a leader was elected. Of several elections between two reports one counts.
    pub(super) fn elections(&self) -> usize {
        self.terms.len().saturating_sub(1)
    }

    /// Fails unless versions of so many bytes take less than half of the room of every node.
    pub(super) fn check_room(&self, version_bytes: u64) -> Result<(), BenchError> {
        let bytes = version_bytes.saturating_mul(COPIES_ON_DISK);
        match self.room_bytes.iter().min_by_key(|(_, room_bytes)| **room_bytes) {
            Some((&node, &room_bytes)) if bytes >= room_bytes / 2 => {
                Err(BenchError::TooLittleSpace { node, bytes, room_bytes })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn record(&mut self, reports: &Responses<StatusReport>) -> Result<(), BenchError> {
        for (address, report) in reports {
            let problem = report.as_ref().map_or_else(Some, |report| report.problem.as_ref());
            if let Some(problem) = problem {
                self.problems.entry(address.clone()).or_insert_with(|| problem.clone());
            }
            let Ok(report) = report else { continue };
            // A node that lags may report the leader of a term before the load.
            if report.leader.is_some() && self.terms.last().is_none_or(|last| report.term > *last) {
                self.terms.insert(report.term);
            }
            if let Some(space) = report.space {
                self.record_space(report.node, space)?;
            }
        }
        Ok(())
    }

    fn record_space(&mut self, node: NodeId, space: SpaceReport) -> Result<(), BenchError> {
        let left_bytes = space.free_bytes.saturating_sub(space.reserve_bytes);
        let room_bytes = *self.room_bytes.entry(node).or_insert(left_bytes);
        if left_bytes < room_bytes / 2 {
            return Err(BenchError::SpaceUsed { node, room_bytes });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::space::SpaceLevel;

    use super::*;

    /// A follower with a smaller disk would exit before the leader refuses anything.
    #[test]
    fn load_gets_half_of_the_room_of_each_node() {
        let space = |free_bytes| SpaceReport {
            free_bytes,
            reserve_bytes: 1000,
            level: SpaceLevel::Ample,
            refused: 0,
        };
        let mut observed = Observed::default();
        observed.record_space(NodeId(1), space(90_000)).unwrap();
        observed.record_space(NodeId(2), space(1400)).unwrap();
        observed.check_room(99).unwrap();
        assert!(observed.check_room(100).unwrap_err().to_string().contains("node 2"));
        observed.record_space(NodeId(2), space(1200)).unwrap();
        assert!(observed.record_space(NodeId(2), space(1199)).is_err());
    }
}
