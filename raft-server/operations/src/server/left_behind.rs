//! Ends a member whose cluster another member has left by force, as etcd does. Otherwise two clusters with one id
//! would accept writes.
//!
//! The proof is the introduction of that member: a recovery, and nothing else, begins a history that names earlier
//! ones. A member that was forced on etcd's data knows nothing of this history, so its cluster id is the proof. Both are
//! asked for at the member's address, so that a forced copy of its data directory elsewhere ends nothing.
//! Nothing is recorded: once the forced member is stopped, the others can go on.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{ClusterId, Identity, NodeId};
use raft_server_node::{NodeHandle, was_recovered_from};
use raft_server_protocol::program_name::PROGRAM;
use raft_transport_quic::{ClusterMembers, MembersQuestion};
use tokio::time::sleep;

use super::etcd_ids::is_forced_in_place_of;
use crate::process::exit::{Exit, Failure};
use crate::terminal::printable::printable;

/// The pause between two questions to a member that refuses this node. Its history may not have an identity yet.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns when [`find`] has a result.
pub(super) async fn watch(
    question: Option<&MembersQuestion>,
    node: &NodeHandle,
    own: Identity,
) -> Failure {
    while question.is_some() && until_refused(node).await {
        if let Some(failure) = find(question, node, own).await {
            return failure;
        }
        sleep(PAUSE).await;
    }
    std::future::pending().await
}

/// Asks the members that refuse this node whether one of them was forced out of its history. A node without a
/// question is never ended.
pub(super) async fn find(
    question: Option<&MembersQuestion>,
    node: &NodeHandle,
    own: Identity,
) -> Option<Failure> {
    let question = question?;
    let membership = node.committed_membership();
    // A node that joins a forced cluster replays its log, and so passes through the earlier history. It is admitted later.
    if membership.incarnation(own.node) != Some(own.incarnation) {
        return None;
    }
    let own_address = &membership.nodes.get(&own.node)?.peer_address;
    let mut refusing: BTreeSet<_> = node.refusals().borrow().keys().copied().collect();
    refusing.extend(node.history().borrow().others.keys());
    for member in refusing {
        let Some(info) = membership.nodes.get(&member) else { continue };
        let response = question.ask(std::slice::from_ref(&info.peer_address)).await;
        let (sender, history) = ((own.cluster, member), node.history().borrow().id?);
        let is_voter = !membership.learners.contains(&member);
        if response.is_ok_and(|it| {
            was_recovered_from(&it.introduction, sender, history)
                || is_voter && was_forced_without(&it, own.cluster, own_address)
        }) {
            return Some(failure(member, &info.peer_address));
        }
    }
    None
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

/// Avoids etcd's words for a removal, after which Bitnami's start script deletes the data directory.
fn failure(member: NodeId, address: &str) -> Failure {
    let message = format!(
        "member {:x} at {} has begun a new cluster without this one, by --force-new-cluster or `{PROGRAM} \
         recover`. This member exits, so that only one cluster accepts writes. Its data is kept, and may have writes \
         that the new cluster lacks. To join the new cluster, move this data directory away, run `etcdctl member \
         add` there, and start as that command says. If the new cluster is a mistake, stop every node of it, and \
         start the earlier ones unchanged; then replace the forced one with `etcdctl member remove`, `etcdctl \
         member add` and an empty data directory. That gives up the writes of the new cluster. If you are restoring \
         all members, stop the forced one, and start this one again",
        member.get(),
        printable(address)
    );
    Failure::new(Exit::Config, message)
}
