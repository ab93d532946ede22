//! The status of a node, as clients request it.

use raft_server_node::{HostFinding, NodeHandle, NodeStatus, TransferDirection, TransferProgress};
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::space::{SpaceMonitor, SpaceReport};
use raft_server_protocol::wire::{FollowerReport, StatusReport, TransferReport};

/// The problem of a leader whose witness cannot bring another full voter up to date.
pub const ONE_FULL_COPY: &str = "one full copy: the cluster stops if the leader fails";
/// The problem of a witness that leads.
pub const WITNESS_LEADS: &str = "clients wait while the witness brings a full member up to date";

/// The state of a node, and what is wrong with it.
pub async fn status(
    node: &NodeHandle,
    space: Option<&SpaceMonitor>,
    state_problem: Option<String>,
) -> StatusReport {
    let status = node.status().await;
    let space = space.map(SpaceMonitor::report);
    let of_witnesses = Box::pin(witness_problem(node, &status, space)).await;
    let problem = match (&status.stopped, status.raft.apply_failed_at) {
        (Some(reason), _) => Some(format!("the node has stopped: {reason}")),
        (None, Some(index)) => Some(format!("the state machine failed at entry {index}")),
        (None, None) => node
            .contradiction()
            .map(|found| found.to_string())
            .or_else(|| {
                node.exclusion()
                    .and_then(|_| node.refused_snapshots().pop())
                    .map(|it| it.to_string())
            })
            .or_else(|| node.exclusion().map(|found| node.describe(&HostFinding::Excluded(found))))
            .or(state_problem)
            .or_else(|| space.as_ref().and_then(SpaceReport::problem))
            .or(of_witnesses),
    };
    let raft = &status.raft;
    let followers = raft.progress.iter().filter(|(follower, _)| **follower != raft.node);
    StatusReport {
        release: release(node) + if node.is_witness() { StatusReport::WITNESS_SUFFIX } else { "" },
        cluster: node.identity().cluster,
        node: raft.node,
        role: raft.role.into(),
        term: raft.term,
        leader: raft.leader.filter(|_| node.leader_in_contact().is_some()),
        first_index: raft.first_index,
        last_log: raft.last_log,
        commit_index: raft.commit_index,
        applied_index: raft.applied_index,
        revision: None,
        followers: followers
            .map(|(node, progress)| FollowerReport {
                node: *node,
                match_index: progress.match_index,
            })
            .collect(),
        problem,
        space,
        transfers: status.transfers.iter().map(transfer_report).collect(),
    }
}

/// What endangers a cluster with a witness, as its leader or the witness knows it.
async fn witness_problem(
    node: &NodeHandle,
    status: &NodeStatus,
    space: Option<SpaceReport>,
) -> Option<String> {
    let (raft, own) = (&status.raft, status.raft.node);
    if node.is_witness() {
        let growth = raft.settings.compaction.follower_bytes_max.saturating_sub(raft.log_bytes);
        return if raft.membership.learners.contains(&own) {
            Some(format!("this witness does not vote: run `{PROGRAM} members promote {own}`"))
        } else if raft.leader == Some(own) {
            Some(WITNESS_LEADS.to_owned())
        } else {
            let text = "this witness has no room for compaction_follower_bytes: add disk space";
            (space?.free_bytes < growth).then(|| text.to_owned())
        };
    }
    if status.counters.full_copies? < 2 {
        return Some(ONE_FULL_COPY.to_owned());
    }
    // An operator who asks at the etcd ports gets no status from the witness.
    node.explain().await.host.into_iter().find_map(|found| {
        let HostFinding::PeerUnconnected { node, .. } = found else { return None };
        raft.membership.is_witness(node).then(|| format!("no connection to witness {node}"))
    })
}

fn transfer_report(transfer: &TransferProgress) -> TransferReport {
    let TransferProgress { peer, last_index, bytes, size_bytes, .. } = *transfer;
    let sends = transfer.direction == TransferDirection::Sending;
    TransferReport { peer, sends, last_index, bytes, size_bytes }
}

/// The release of the library, and the latest version of a managed state machine: `0.1.3+v2`.
#[must_use]
pub fn release(node: &NodeHandle) -> String {
    let version = node.machine_versions().map(|(_, latest)| format!("+v{latest}"));
    format!("{}{}", env!("CARGO_PKG_VERSION"), version.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId};

    use super::*;

    #[test]
    fn report_of_a_transfer_has_its_direction() {
        for (direction, sends) in
            [(TransferDirection::Sending, true), (TransferDirection::Receiving, false)]
        {
            let transfer = TransferProgress::new(NodeId(2), direction, LogIndex(7), 100);
            let report = transfer_report(&transfer);
            assert_eq!(
                (report.sends, report.last_index, report.size_bytes),
                (sends, LogIndex(7), 100)
            );
        }
    }
}
