//! A voter is removed, and another change follows at once.

use std::time::Duration;

use raft_core::{
    LogIndex, MembershipChange, NodeId, Participation, ProgressKind, RoleKind, Status,
};
use raft_server_node::NodeHandle;
use tokio::time::{sleep, timeout};

use super::members::Members;
use super::operator::Operator;

/// A removed voter knows of its removal within this time after the next change.
const NOTICE_TIME_MAX: Duration = Duration::from_secs(5);

impl Operator {
    /// Removes a voter for good, makes another change, and verifies that the voter learns of its removal. The
    /// faults have ended: a node that misses its leader's messages for some time may never learn of it.
    pub(super) async fn remove_before_change(&self) {
        let Some(leader) = self.nodes.leader_handle() else { return };
        let before = leader.status().await.raft;
        let Some(node) = voter_with_all_entries(&before) else { return };
        let Some(removed) = self.nodes.handle(node) else { return };
        let removal = leader.change_membership(MembershipChange::Remove { node }, None);
        let Ok(Ok(version)) = timeout(Self::RESPONSE_TIME_MAX, removal).await else { return };
        self.shared.log(format_args!("node {node} is removed by version {version}"));
        self.count_inputs(|inputs| inputs.removed_before_change += 1);
        let next = leader.change_membership(self.other_address(before.node), None);
        // The rule holds whatever the outcome is.
        let _ = timeout(Self::RESPONSE_TIME_MAX, next).await;
        if timeout(NOTICE_TIME_MAX, await_removal(&removed, version)).await.is_ok() {
            return;
        }
        let (after, removed) = (leader.status().await.raft, removed.status().await.raft);
        // A later leader sends only to the members of the last two memberships.
        if after.role == RoleKind::Leader && [after.term, removed.term] == [before.term; 2] {
            let observed = format!("node {node} is {:?}", removed.participation);
            self.shared.violate("connected voters learn of their removal", &observed);
        }
    }
}

/// A voter that has acknowledged the leader's last entry: no delay of a fault is left on its links.
fn voter_with_all_entries(leader: &Status) -> Option<NodeId> {
    leader.membership.voters.iter().copied().find(|voter| {
        leader.progress.get(voter).is_some_and(|progress| {
            progress.kind == ProgressKind::Replicate
                && progress.match_index == leader.last_log.index
        })
    })
}

/// Returns once a node knows that the membership of this version has removed it.
async fn await_removal(node: &NodeHandle, version: LogIndex) {
    loop {
        let raft = node.status().await.raft;
        // After a compaction its log may have no membership that names it.
        if raft.participation == Participation::Removed || raft.first_index > version {
            return;
        }
        sleep(Duration::from_millis(20)).await;
    }
}
