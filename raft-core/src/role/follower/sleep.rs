//! A follower without ticks.

use super::Follower;
use crate::state::NodeState;
use crate::types::{NodeId, Timestamp};

impl Follower {
    /// Whether it has a leader, and waits for no response.
    pub(crate) fn is_idle(&self, state: &NodeState) -> bool {
        state.leader().is_some()
            && self.contact_check.is_none()
            && self.reads.deadline().is_none()
            && self.proposals.deadline().is_none()
    }

    /// Votes are withheld for a lease only after a message: the host may be wrong.
    pub(crate) fn wake(&mut self, state: &mut NodeState, away: &[NodeId]) {
        self.last_contact = state.leader().filter(|it| !away.contains(it)).map(|_| state.now());
        self.disconnected_at = None;
        self.restart_timer(state);
    }

    pub(crate) const fn election_deadline(&self) -> Timestamp {
        self.election_deadline
    }
}
