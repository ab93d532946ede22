//! Ends a member whose cluster another member has left by `--force-new-cluster` on etcd's data. Otherwise two clusters with
//! one id would accept writes.
//!
//! The node itself notices a recovery from its own log. A member that was forced on etcd's data knows nothing of this
//! history, so its cluster id is the proof. That is asked for at the member's address, so that a forced copy of its data
//! directory elsewhere ends nothing.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use raft_core::ClusterId;
use raft_server_node::NodeHandle;
use raft_transport_quic::{ClusterMembers, MembersQuestion};
use tokio::time::sleep;

use super::etcd_ids::is_forced_in_place_of;

/// The pause between two questions to a member that refuses this node.
const PAUSE: Duration = Duration::from_secs(1);

/// Calls [`ask`] while a member refuses this node.
pub(super) async fn watch(question: Option<&MembersQuestion>, node: &NodeHandle) -> Infallible {
    while question.is_some() && until_refused(node).await {
        ask(question, node).await;
        sleep(PAUSE).await;
    }
    std::future::pending().await
}

/// Asks the voters that refuse this node, and stops the node if one of them was forced out of its cluster.
pub(super) async fn ask(question: Option<&MembersQuestion>, node: &NodeHandle) {
    let (membership, own) = (node.committed_membership(), node.identity());
    // A node that joins a forced cluster replays its log, and so passes through the earlier history. It is admitted later.
    let is_admitted = membership.incarnation(own.node) == Some(own.incarnation);
    let (Some(question), Some(own_info), true) =
        (question, membership.nodes.get(&own.node), is_admitted)
    else {
        return;
    };
    let mut refusing: BTreeSet<_> = node.refusals().borrow().keys().copied().collect();
    refusing.extend(node.history().borrow().others.keys());
    for member in refusing.into_iter().filter(|member| !membership.learners.contains(member)) {
        let Some(info) = membership.nodes.get(&member) else { continue };
        let response = question.ask(std::slice::from_ref(&info.peer_address)).await;
        if response.is_ok_and(|it| was_forced_without(&it, own.cluster, &own_info.peer_address)) {
            return node.stop_as_left_behind(member);
        }
    }
}

/// Waits until a member refuses this node, or belongs to another cluster. Returns false once the node has stopped.
async fn until_refused(node: &NodeHandle) -> bool {
    let (mut refusals, mut history) = (node.refusals(), node.history());
    tokio::select! {
        biased;
        found = refusals.wait_for(|it| !it.is_empty()) => found.is_ok(),
        found = history.wait_for(|it| !it.others.is_empty()) => found.is_ok(),
    }
}

/// Whether another cluster was forced in the place of this one, and has no voter at this address. A cluster
/// that has such a voter is an earlier one, whose members are being restored one after another.
fn was_forced_without(other: &ClusterMembers, own: ClusterId, address: &str) -> bool {
    is_forced_in_place_of(other.cluster, own)
        && other.members.iter().all(|it| it.is_learner || it.peer_address != address)
}
