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
        let is_there = state.leader().is_some_and(|it| !away.contains(&it));
        self.last_contact = if is_there { Some(state.now()) } else { self.expired_contact(state) };
        self.disconnected_at = None;
        self.restart_timer(state);
    }

    /// The last contact, but no recent one. Without a time, a member that never campaigns could not tell that its leader is gone.
    fn expired_contact(&self, state: &NodeState) -> Option<Timestamp> {
        let timeout = u64::try_from(state.config().election_timeout_min.as_nanos()).ok()?;
        let expired = Timestamp(state.now().0.checked_sub(timeout)?);
        self.last_contact.filter(|_| state.has_rules_of_format_3).map(|it| it.min(expired))
    }

    pub(crate) const fn election_deadline(&self) -> Timestamp {
        self.election_deadline
    }
}
