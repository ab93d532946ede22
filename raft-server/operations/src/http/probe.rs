//! Liveness and readiness of a node, with the reason where one is missing.

use raft_server_node::hosted::Vitals;
use raft_server_node::{NodeHandle, Problem, ProblemKind};
use raft_server_port::probes::Check;

use super::started::STARTING;
use super::watched::Watched;

/// Runs one check. A node that recovers its data is live. Only a strict probe waits for the leader.
pub(crate) async fn check(
    watched: Option<&Watched>,
    check: Check,
    is_strict: bool,
) -> Result<(), String> {
    let Some(watched) = watched else {
        return if check == Check::Live { Ok(()) } else { Err(STARTING.to_owned()) };
    };
    let node = &watched.node;
    match check {
        Check::Live => return live(node).await,
        Check::SerializableRead | Check::Health { .. } => live(node).await?,
        Check::DataCorruption => {
            without(node.problems_with(&Vitals::default()), ProblemKind::forbids_reads)?;
        }
        Check::LinearizableRead => {
            without(node.own_problems().await, ProblemKind::fails_readiness)?;
            if !is_strict {
                return Ok(());
            }
        }
        Check::NonLearner => {}
    }
    watched.services.check(check).await
}

/// A node is live until it stops. A stopped node must be restarted. No code of the program runs for this.
async fn live(node: &NodeHandle) -> Result<(), String> {
    let stopped = node.status().await.stopped;
    stopped.map_or(Ok(()), |reason| Err(format!("the node has stopped: {reason}")))
}

/// Fails with the most urgent problem that counts.
fn without(problems: Vec<Problem>, counts: fn(ProblemKind) -> bool) -> Result<(), String> {
    problems.into_iter().find(|it| counts(it.kind)).map_or(Ok(()), |it| Err(it.text))
}
