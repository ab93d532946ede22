//! Which followers have responded lately.

use super::Replication;
use crate::progress::{Progress, ReplicationMode};
use crate::state::NodeState;
use crate::types::{LogIndex, NodeId, Timestamp};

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

    /// Whether all members that are not away have the whole log, have responded to the last round, and are a quorum.
    pub(in crate::role::leader) fn is_idle(
        &self,
        state: &NodeState,
        is_away: impl Fn(NodeId) -> bool,
    ) -> bool {
        let last = state.log().last().index;
        let is_level =
            |it: &Progress| it.match_index == last && it.round_acknowledged == self.round;
        self.is_quorum(state, is_level)
            && self.progress.iter().all(|(&node, progress)| {
                progress.departure.is_none() && (is_level(progress) || is_away(node))
            })
    }

    /// The time of a sleep does not count against the followers that had responded to the last round, unless they are away:
    /// a learner that has died meanwhile must not be promoted. They must also have the entry `held`.
    pub(in crate::role::leader) fn wake(
        &mut self,
        state: &NodeState,
        away: &[NodeId],
        held: LogIndex,
    ) {
        for (node, progress) in self.progress.iter_mut() {
            if progress.round_acknowledged == self.round
                && progress.match_index >= held
                && !away.contains(node)
            {
                progress.last_contact = state.now();
                progress.catch_up.restart_round(state.now());
            }
        }
    }

    /// Whether this peer has responded within the last election timeout.
    pub(in crate::role::leader) fn has_recent_contact_with(
        &self,
        state: &NodeState,
        peer: NodeId,
    ) -> bool {
        self.progress.get(&peer).is_some_and(|progress| state.is_recent(progress.last_contact))
    }

    /// Whether a transfer should prefer another voter. A peer whose connection has ended is probed until it responds again,
    /// although its last contact may still be recent.
    pub(in crate::role::leader) fn may_be_gone(&self, state: &NodeState, peer: NodeId) -> bool {
        let mode = self.progress.get(&peer).map(|progress| &progress.mode);
        state.has_rules_of_format_3 && matches!(mode, Some(ReplicationMode::Probe { .. }))
    }

    /// The number of rounds of catching up that the peer has completed.
    pub(in crate::role::leader) fn rounds_completed(&self, peer: NodeId) -> u64 {
        self.progress.get(&peer).map_or(0, |progress| progress.catch_up.completed())
    }
}
