//! Ends the process of a removed member, as etcd does.
//!
//! Bitnami's start script runs a member until its log has one of two phrases of etcd. After that of a removal it
//! deletes the data directory, so neither is logged on a guess.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::ports::PeerRefusal;
use raft_core::{NodeId, Participation, ReadConsistency};
use raft_server_node::{MembershipInForce, NodeHandle, RefusedBy};
use tokio::time::sleep;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::cli::etcd";

const CONFIRMED: &str = "the cluster has confirmed this member (for scripts that wait for etcd's words: established \
                         TCP streaming connection with remote peer)";
const REMOVED: &str = "the member has been permanently removed from the cluster, and exits. To bring it back, move \
                       its whole data directory away, run `etcdctl member add`, and start it as that command says";

/// The pause between two attempts to have the member confirmed.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a removed member goes on: the others may still need its messages, and a client its response.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// Returns after the node was removed from its cluster.
pub(super) async fn wait(node: NodeHandle) {
    tokio::select! {
        () = until_removed(&node) => {}
        () = log_confirmation(&node) => {}
    }
    tracing::error!(target: TARGET, "{REMOVED}");
    sleep(LINGER_TIME).await;
}

async fn until_removed(node: &NodeHandle) {
    let (mut membership, mut refusals) = (node.membership(), node.refusals());
    loop {
        let in_force = membership.borrow_and_update().clone();
        let refused_by = refusals.borrow_and_update().clone();
        if is_removed(&in_force, &refused_by) {
            return;
        }
        let changed = tokio::select! {
            changed = membership.changed() => changed,
            changed = refusals.changed() => changed,
        };
        if changed.is_err() {
            // The node has stopped, and the process ends with the reason.
            std::future::pending::<()>().await;
        }
    }
}

/// Never returns.
async fn log_confirmation(node: &NodeHandle) {
    // A member that was removed while it was down still finds a leader. After a read it knows of its removal.
    while node.leadership().leader.is_none()
        || node.read_barrier(ReadConsistency::Linearizable).await.is_err()
        || node.exclusion().is_some()
    {
        sleep(PAUSE).await;
    }
    tracing::info!(target: TARGET, "{CONFIRMED}");
    std::future::pending::<()>().await;
}

/// Members that lag refuse a new one too, but they are never so many that the others have no quorum.
fn is_removed(in_force: &MembershipInForce, refused_by: &BTreeMap<NodeId, RefusedBy>) -> bool {
    let refuses =
        |node| refused_by.get(&node).is_some_and(|it| it.refusal == PeerRefusal::NotAPeer);
    match in_force.participation {
        Participation::Removed => true,
        Participation::Voter | Participation::Learner => {
            !in_force.membership.is_quorum(|node| !refuses(node))
        }
        Participation::NotAMember | Participation::NotAdmitted { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Membership};

    use super::*;

    #[test]
    fn removal_is_known_from_the_log_or_from_more_members_than_can_lag() {
        use PeerRefusal::{NotAPeer, Version};
        let found = |participation, refusal, peers: &[u64]| {
            let membership = Membership::of_voters([1, 2, 3].map(NodeId));
            let refused =
                |&peer: &u64| (NodeId(peer), RefusedBy { refusal, reason: String::new() });
            let in_force = MembershipInForce { version: LogIndex(1), membership, participation };
            is_removed(&in_force, &peers.iter().map(refused).collect())
        };
        assert!(found(Participation::Removed, NotAPeer, &[]));
        assert!(found(Participation::Voter, NotAPeer, &[1, 2]));
        assert!(!found(Participation::Voter, NotAPeer, &[1]));
        assert!(!found(Participation::Voter, Version, &[1, 2]));
        assert!(!found(Participation::NotAMember, NotAPeer, &[1, 2]), "it may not be added yet");
    }
}
