//! Appends that carry only the commit index.

use super::{Replication, send_append};
use crate::entries::Entries;
use crate::state::NodeState;
use crate::types::{LogId, NodeId};

impl Replication {
    /// Sends one follower the commit index. Unlike a heartbeat, the append names no entry that was not sent yet.
    pub(in crate::role::leader) fn send_commit_to(&self, state: &mut NodeState, peer: NodeId) {
        if let Some(progress) = self.progress.get(&peer)
            && let Some(index) = progress.announceable_commit(state.commit_index())
            && let Some(term) = state.log().term_at(index)
        {
            send_append(state, peer, LogId::new(term, index), Entries::new(), self.round);
        }
    }
}
