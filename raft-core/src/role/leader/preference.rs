//! The voter that is to lead instead of this node: one of a higher priority.

use core::time::Duration;

use super::commit;
use super::replication::Replication;
use crate::explain::LeaderFinding;
use crate::recorded::recorded;
use crate::state::NodeState;
use crate::types::{NodeId, Timestamp};

/// The preferred voter, if there is one. Part of a leadership: the next one begins without.
#[derive(Clone, Debug, Default)]
pub(super) struct Preference {
    /// The voter, and since when it has been preferred.
    voter: Option<(NodeId, Timestamp)>,
}

recorded!(Preference { voter });

impl Preference {
    /// A heartbeat is due, and no transfer is in progress. Returns the voter that is to lead now. A
    /// transfer that fails is not repeated before twice the time has passed.
    pub(super) fn due(&mut self, state: &NodeState, replication: &Replication) -> Option<NodeId> {
        let Some(preferred) = preferred(state, replication) else {
            self.voter = None;
            return None;
        };
        let since = match self.voter {
            Some((voter, since)) if voter == preferred => since,
            Some(_) | None => state.now(),
        };
        let is_due = state.now() >= since.after(stable_time(state, preferred));
        self.voter = Some((preferred, if is_due { state.now() } else { since }));
        is_due.then_some(preferred)
    }

    /// Whether a voter is to lead once it has been preferred for long enough.
    pub(super) const fn is_waiting(&self) -> bool {
        self.voter.is_some()
    }

    /// The voter that is to lead instead of this node, if one is, and when.
    pub(super) fn explain(
        &self,
        state: &NodeState,
        replication: &Replication,
        now: Timestamp,
    ) -> Option<LeaderFinding> {
        let membership = state.membership();
        let own = membership.priority(state.id());
        if state.is_witness() {
            return None;
        }
        let preferred = preferred(state, replication);
        let to = preferred.or_else(|| {
            let higher =
                membership.voters.iter().filter(|&&voter| membership.priority(voter) > own);
            higher.rev().max_by_key(|&&voter| membership.priority(voter)).copied()
        })?;
        let stable = stable_time(state, to);
        let since = self.voter.filter(|&(voter, _)| voter == to).map_or(now, |(_, since)| since);
        let remaining = preferred.map(|_| since.after(stable).since(now));
        Some(LeaderFinding::GivesWay { to, priority: membership.priority(to), own, remaining })
    }
}

/// How long a voter must be preferred. A leader whose state machine is being restored serves nothing: it
/// gives way soon.
fn stable_time(state: &NodeState, preferred: NodeId) -> Duration {
    if state.restore.is_in_progress() {
        state.config().election_timeout_min
    } else {
        state.failed_leaderships.time_until_preferred_leads(preferred, state.config())
    }
}

/// The voter of the highest priority above that of this node that keeps up with the log; of several
/// the one with the lowest id. Any voter that keeps up, if the state machine of this node does not.
fn preferred(state: &NodeState, replication: &Replication) -> Option<NodeId> {
    // Then a committed joint configuration has been left.
    if !commit::has_committed_in_term(state)
        || !state.memberships.is_committed(state.commit_index())
    {
        return None;
    }
    let membership = state.membership();
    let own = membership.priority(state.id());
    let is_restoring = state.restore.is_in_progress();
    let voters = membership.voters.iter().copied().filter(|&voter| {
        (membership.priority(voter) > own || (is_restoring && voter != state.id()))
            && !membership.is_witness(voter)
            && replication.is_caught_up(state, voter)
            && replication.has_recent_contact_with(state, voter)
    });
    // Of several maxima `max_by_key` returns the last.
    voters.rev().max_by_key(|&voter| membership.priority(voter))
}
