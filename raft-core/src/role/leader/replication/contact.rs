//! Which followers have responded lately.

use super::Replication;
use crate::state::NodeState;
use crate::types::{NodeId, Timestamp};

impl Replication {
    /// Whether a quorum has responded within the last election timeout (thesis §6.2).
    pub(in crate::role::leader) fn has_recent_contact_with_quorum(
        &self,
        state: &NodeState,
    ) -> bool {
        self.is_quorum(state, |progress| state.is_recent(progress.last_contact))
    }

    /// Whether a quorum has responded after this time.
    pub(in crate::role::leader) fn has_quorum_since(
        &self,
        state: &NodeState,
        time: Timestamp,
    ) -> bool {
        self.is_quorum(state, |progress| progress.last_contact > time)
    }

    /// Whether this peer has responded within the last election timeout.
    pub(in crate::role::leader) fn has_recent_contact_with(
        &self,
        state: &NodeState,
        peer: NodeId,
    ) -> bool {
        self.progress.get(&peer).is_some_and(|progress| state.is_recent(progress.last_contact))
    }
}
