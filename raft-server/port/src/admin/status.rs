//! The status of a node, as clients request it.

use raft_core::ReadableBytes;
use raft_server_node::{NodeHandle, Problem, ProblemKind, TransferDirection, TransferProgress};
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::space::{SpaceMonitor, SpaceReport};
use raft_server_protocol::wire::{FollowerReport, StatusReport, TransferReport};

/// The problem of a leader whose witness cannot bring another full voter up to date.
pub const ONE_FULL_COPY: &str = Problem::ONE_FULL_COPY;
/// The problem of a witness that leads.
pub const WITNESS_LEADS: &str = Problem::WITNESS_LEADS;

/// The state of a node, and its most urgent [problem](NodeHandle::problems). What the caller knows of its disk and its
/// state counts among those.
pub async fn status(
    node: &NodeHandle,
    space: Option<&SpaceMonitor>,
    state_problem: Option<String>,
) -> StatusReport {
    // Together, so that a driver that does not respond is waited for once.
    let (problems, status) = tokio::join!(Box::pin(node.problems()), node.status());
    let space = space.map(SpaceMonitor::report);
    let of_caller = [
        state_problem.map(|text| Problem::new(ProblemKind::WrongState, text)),
        space
            .as_ref()
            .and_then(|it| shortage(it, node.is_witness()))
            .map(|it| Problem::new(ProblemKind::LowOnSpace, it)),
    ];
    let problem = of_caller.into_iter().flatten().chain(problems).min_by_key(|it| it.kind);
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
        problem: problem.map(|it| it.text),
        space,
        transfers: status.transfers.iter().map(transfer_report).collect(),
    }
}

/// A witness accepts no commands, so it does something else about a shortage.
fn shortage(space: &SpaceReport, is_witness: bool) -> Option<String> {
    let of_full_member = space.problem()?;
    if !is_witness {
        return Some(of_full_member);
    }
    Some(format!(
        "the disk has {} free and storage_reserve_bytes is {}: this witness keeps no entries for a full member \
         that is down, and refuses those that do not fit",
        ReadableBytes(space.free_bytes),
        ReadableBytes(space.reserve_bytes)
    ))
}

fn transfer_report(transfer: &TransferProgress) -> TransferReport {
    let TransferProgress { peer, last_index, bytes, size_bytes, .. } = *transfer;
    let sends = transfer.direction == TransferDirection::Sending;
    TransferReport { peer, sends, last_index, bytes, size_bytes }
}

/// The release of the library, the latest version of a managed state machine, and that which the program declares:
/// `0.1.4+v2 (program 1.7.0)`. Clients of earlier releases read what precedes the `+`.
#[must_use]
pub fn release(node: &NodeHandle) -> String {
    let version = node.machine_versions().map(|(_, latest)| format!("+v{latest}"));
    let of_program = PROGRAM.version().map(|it| format!(" (program {it})")).unwrap_or_default();
    format!("{}{}{of_program}", env!("CARGO_PKG_VERSION"), version.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId};
    use raft_server_protocol::space::SpaceLevel;

    use super::*;

    #[test]
    fn shortage_at_a_witness_says_what_a_witness_does() {
        let low =
            SpaceReport { free_bytes: 1, reserve_bytes: 2, level: SpaceLevel::Low, refused: 0 };
        assert!(shortage(&low, true).unwrap().contains("this witness keeps no entries"));
        assert_eq!(shortage(&low, false), low.problem());
        assert_eq!(shortage(&SpaceReport { level: SpaceLevel::Ample, ..low }, true), None);
    }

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
