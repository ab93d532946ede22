//! What a node waits for, without what a healthy node under load always waits for.

use std::time::Duration;

use raft_core::{Finding, FollowerFinding, Status};
use raft_server_node::{HostFinding, NodeExplanation, NodeHandle, NodeStatus};

/// A wait that is over after this time is of no interest.
const USUAL_WAIT_MAX: Duration = Duration::from_millis(100);

/// The status, and the findings about entries that are still on their way a moment later.
pub(super) async fn lasting_findings(node: &NodeHandle) -> (NodeStatus, NodeExplanation) {
    let (earlier, mut explanation) = tokio::join!(node.status(), node.explain());
    if explanation.lines().next().is_none() {
        return (earlier, explanation);
    }
    tokio::time::sleep(USUAL_WAIT_MAX).await;
    let later = node.status().await;
    let has_written = has_written(&earlier.raft, &later.raft);
    explanation.raft.findings.retain(|finding| !is_over(finding, &earlier.raft, &later.raft));
    explanation.host.retain(|it| !(has_written && matches!(it, HostFinding::LogWrite { .. })));
    (later, explanation)
}

fn has_written(earlier: &Status, later: &Status) -> bool {
    later.persisted_index > earlier.persisted_index
        && later.persisted_index >= earlier.last_log.index
}

fn is_over(finding: &Finding, earlier: &Status, later: &Status) -> bool {
    let last = earlier.last_log.index;
    if let Finding::Followers(FollowerFinding::Behind { node, last_index, .. }) = finding {
        later.progress.get(node).is_some_and(|progress| progress.match_index >= *last_index)
    } else if let Finding::Disk(_) = finding {
        has_written(earlier, later)
    } else {
        matches!(finding, Finding::Commit(_) | Finding::Apply(_))
            && later.applied_index > earlier.applied_index
            && later.applied_index >= last
    }
}
