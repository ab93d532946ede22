//! Which certificates of nodes open a client port, and whether the port serves clients at all.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{NodeId, Participation};
use raft_server_node::NodeHandle;
use tokio::sync::{RwLock, RwLockWriteGuard, watch};
use tokio::time::{sleep, timeout};

/// How long the connections of a member that has requested its own removal wait for the outcome, and then for the response
/// to arrive.
const OUTCOME_TIME_MAX: Duration = Duration::from_secs(5);
const RESPONSE_TIME: Duration = Duration::from_millis(500);

/// Admits the certificate of a node to the client ports only while that node is a member. Clones share their state.
#[derive(Clone, Debug)]
pub struct Admission {
    node: NodeHandle,
    /// They count until this node has a membership.
    listed: BTreeSet<NodeId>,
    /// Written while a member removes itself.
    own_removal: Arc<RwLock<()>>,
}

/// Why the certificate of a node is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "node {0} is not a member: it was removed, or is not added yet; use the certificate of a client"
)]
pub struct NotAMember(NodeId);

impl Admission {
    /// `listed` are the members in the configuration.
    pub fn new(node: NodeHandle, listed: impl IntoIterator<Item = NodeId>) -> Self {
        Self { node, listed: listed.into_iter().collect(), own_removal: Arc::default() }
    }

    /// Waits until the holder of a certificate is not a member; for ever if it is no node. Poll it before each poll of the
    /// connection, which then gets nothing that was written after the removal.
    pub async fn until_refused(&self, holder: Option<NodeId>) -> NotAMember {
        let Some(holder) = holder else { return pending().await };
        if self.is_member(holder) {
            // Few connections need it, and all would take its memory.
            Box::pin(self.until_removed(holder)).await;
        }
        NotAMember(holder)
    }

    /// Why this node serves no clients, if it has joined without the roles of its peers.
    #[must_use]
    pub fn lack_of_roles(&self) -> Option<String> {
        let history = self.node.history();
        let roles = &history.borrow().roles;
        roles.is_lacking().then(|| roles.to_string())
    }

    /// Waits until this node begins or ceases to lack roles. A connection that was opened before has to end then.
    pub async fn until_lack_of_roles_is(&self, is_lacking: bool) {
        // This handle keeps the sender.
        let _ = self.node.history().wait_for(|it| it.roles.is_lacking() == is_lacking).await;
    }

    /// Keeps the connections of a member that removes itself open, so that it learns the outcome.
    pub(crate) fn during_own_removal(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        self.own_removal.try_write().ok()
    }

    async fn until_removed(&self, holder: NodeId) {
        let (mut membership, mut history) = (self.node.membership(), self.node.history());
        while self.is_member(holder) {
            // This handle keeps both senders.
            tokio::select! {
                biased;
                _ = membership.changed() => {}
                _ = history.changed() => {}
            }
        }
        if self.own_removal.try_read().is_err() {
            drop(timeout(OUTCOME_TIME_MAX, self.own_removal.read()).await);
            sleep(RESPONSE_TIME).await;
        }
    }

    fn is_member(&self, holder: NodeId) -> bool {
        let in_force = self.node.membership().borrow().clone();
        if holder == self.node.identity().node {
            // A node that waits to be added, or replays the log up to its addition, is observed with its own certificate.
            in_force.participation != Participation::Removed
                && self.node.history_now().removal.is_none()
        } else if in_force.membership.size() == 0 {
            self.listed.contains(&holder)
        } else {
            in_force.membership.contains(holder)
        }
    }
}

/// As [`Admission::until_refused`] at the host `own`, which has these peers.
pub(crate) async fn until_no_peer(
    own: NodeId,
    mut peers: watch::Receiver<BTreeSet<NodeId>>,
    holder: Option<NodeId>,
) -> NotAMember {
    let Some(holder) = holder.filter(|&it| it != own) else { return pending().await };
    // A host that is gone has no peers.
    let _ = peers.wait_for(|peers| !peers.contains(&holder)).await;
    NotAMember(holder)
}
