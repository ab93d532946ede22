//! A leader without ticks.

use super::Leader;
use crate::state::NodeState;
use crate::types::{LogIndex, NodeId};

impl Leader {
    /// Whether the next heartbeat would only keep the followers from campaigning.
    pub(crate) fn is_idle(&self, state: &NodeState, is_away: impl Fn(NodeId) -> bool) -> bool {
        self.announced_commit == state.log().last().index
            && self.reads.count() == 0
            && self.transfer_target().is_none()
            && !self.preference.is_waiting()
            && self.membership_changes.waiting_promotions().next().is_none()
            && self.replication.is_idle(state, is_away)
            && state.incarnations.to_pin(state.config().identity, state.membership()).is_empty()
    }

    /// It is not idle before another round: a member may have restarted, or may campaign.
    pub(crate) fn wake(&mut self, state: &NodeState, away: &[NodeId]) {
        self.announced_commit = LogIndex::ZERO;
        self.heartbeat_deadline = self.heartbeat_deadline.min(state.now());
        self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
        self.replication.wake(state, away);
    }
}
