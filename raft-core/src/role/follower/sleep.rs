//! A follower without ticks.

use super::Follower;
use crate::role::leader_contact::LeaderContact;
use crate::state::NodeState;
use crate::types::Timestamp;

impl Follower {
    /// Whether it has a leader, and waits for no response.
    pub(crate) fn is_idle(&self, state: &NodeState) -> bool {
        state.leader().is_some()
            && self.contact_check.is_none()
            && self.reads.deadline().is_none()
            && self.proposals.deadline().is_none()
    }

    /// Votes are withheld for a lease only after a message: the host may be wrong.
    pub(crate) fn wake(&mut self, state: &mut NodeState, contact: LeaderContact) {
        self.last_contact = (contact == LeaderContact::Kept).then(|| state.now());
        self.disconnected_at = None;
        self.restart_timer(state);
    }

    pub(crate) const fn election_deadline(&self) -> Timestamp {
        self.election_deadline
    }
}
