//! A leader without ticks.

use super::Leader;
use crate::state::NodeState;
use crate::types::{LogIndex, NodeId};

impl Leader {
    /// Whether the next heartbeat would only keep the followers from campaigning.
    pub(crate) fn is_idle(&self, state: &NodeState, is_away: impl Fn(NodeId) -> bool) -> bool {
        self.announced_commit == state.log().last().index
            && !state.is_witness()
            && !self.awaits_heartbeat()
            && self.followers_are_level(state, is_away)
            && !self.replication.awaits_full_voter(state)
            && state.incarnations.to_pin(state.config().identity, state.membership()).is_empty()
    }

    /// It is not idle before another round: a member may have restarted, or may campaign.
    pub(crate) fn wake(&mut self, state: &NodeState, away: &[NodeId]) {
        self.announced_commit = LogIndex::ZERO;
        self.heartbeat_deadline = self.heartbeat_deadline.min(state.now());
        self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
        self.replication.wake(state, away, LogIndex::ZERO);
    }

    /// A follower that lacks entries has to show by itself that it keeps up.
    pub(crate) fn vouch(&mut self, state: &NodeState, away: &[NodeId]) {
        if state.is_witness() {
            // It has to notice when to step down.
            return;
        }
        self.quorum_check_deadline = state.now().after(state.config().election_timeout_min);
        self.replication.wake(state, away, state.log().last().index);
    }

    pub(crate) fn postpone_heartbeat(&mut self, state: &NodeState) {
        if !self.awaits_heartbeat() {
            self.heartbeat_deadline = state.now().after(state.config().heartbeat_interval);
        }
    }

    pub(crate) fn is_commit_announced(&self, state: &NodeState) -> bool {
        self.announced_commit == state.commit_index()
    }

    pub(crate) fn followers_are_level(
        &self,
        state: &NodeState,
        is_away: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.replication.is_idle(state, is_away)
    }

    fn awaits_heartbeat(&self) -> bool {
        self.reads.count() > 0
            || self.transfer_target().is_some()
            || self.preference.is_waiting()
            || self.membership_changes.waiting_promotions().next().is_some()
    }
}
