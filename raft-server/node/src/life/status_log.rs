//! Logs what changes in the status of a history.

use raft_core::NodeId;

use crate::history::HistoryStatus;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::life";

pub(super) fn log_changes(before: &HistoryStatus, now: &HistoryStatus) {
    if let Some(history) =
        now.id.filter(|_| (before.id, before.is_established) != (now.id, now.is_established))
    {
        tracing::info!(target: TARGET, %history, is_established = now.is_established, "history known");
    }
    for (peer, conflict) in now.others.iter().filter(|it| before.others.get(it.0) != Some(it.1)) {
        tracing::error!(target: TARGET, %peer, "nothing is exchanged with node {peer}: {conflict}");
    }
    if let Some(removal) = now.removal.filter(|_| before.removal != now.removal) {
        tracing::warn!(target: TARGET, version = %removal.version, "a committed membership proves that this node was removed");
    }
    if now.has_lost_data && !before.has_lost_data {
        tracing::error!(target: TARGET, "a peer knows an earlier incarnation of this node: it begins no cluster, and waits until it is admitted");
    }
    if let Some(repair) = now.repair.as_ref().filter(|_| before.repair != now.repair) {
        tracing::warn!(target: TARGET, "{repair}");
    }
    let is_new = |it: &(&NodeId, _)| before.blocked_repairs.get(it.0) != Some(it.1);
    for (member, obstacle) in now.blocked_repairs.iter().filter(is_new) {
        tracing::error!(target: TARGET, %member, "node {member} is not repaired: {obstacle}");
    }
    if let Some(replaced) = now.replaced_state.as_ref().filter(|_| before.replaced_state.is_none())
    {
        tracing::warn!(target: TARGET, "{replaced}");
    }
}
