//! Rounds that are sent to no more followers than a quorum needs.
//!
//! Whom a round is sent to does not matter for safety: only responses count.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{Replication, send_heartbeat, urgent};
use crate::progress::{Progress, ReplicationMode};
use crate::state::NodeState;
use crate::types::NodeId;

impl Replication {
    /// Begins a round with a heartbeat to the nodes that have requested it, and to as few others as make a quorum with
    /// them. Returns the voters that got none.
    pub(in crate::role::leader) fn begin_thrifty_round(
        &mut self,
        state: &mut NodeState,
        requesters: &[NodeId],
    ) -> Vec<NodeId> {
        let spared = self.spared_voters(state, requesters);
        self.round = self.round.next();
        let is_asked = |state: &NodeState, peer| {
            requesters.contains(&peer)
                || state.membership().is_voter(peer) && !spared.contains(&peer)
        };
        self.send_heartbeats_where(state, is_asked);
        spared
    }

    /// Sends the chosen followers a heartbeat of the current round, and an urgent one if that waits behind entries.
    pub(in crate::role::leader) fn send_heartbeats_where(
        &mut self,
        state: &mut NodeState,
        is_chosen: impl Fn(&NodeState, NodeId) -> bool,
    ) {
        for (&peer, progress) in self.progress.iter_mut() {
            if is_chosen(state, peer) {
                send_heartbeat(state, peer, progress, self.round);
                urgent::send_heartbeat(state, peer, progress, self.round);
            }
        }
    }

    /// The voters without which the others are a quorum. The least promising ones are left out first.
    fn spared_voters(&self, state: &NodeState, requesters: &[NodeId]) -> Vec<NodeId> {
        let membership = state.membership();
        let others = self.progress.iter().map(|(&peer, _)| peer);
        let mut voters: Vec<_> = others
            .filter(|&peer| membership.is_voter(peer) && !requesters.contains(&peer))
            .collect();
        voters.sort_by_key(|peer| (self.progress.get(peer).map(|it| promise(it)), Reverse(*peer)));
        let mut spared = Vec::new();
        for voter in voters {
            if membership.is_quorum(|other| other != voter && !spared.contains(&other)) {
                spared.push(voter);
            }
        }
        spared
    }
}

/// Greater for a follower that is likely to respond sooner: it has responded to a later round, or earlier to the same
/// one. One that was reported as unreachable is probed until it responds.
fn promise(progress: &Progress) -> impl Ord + use<> {
    let is_replicated =
        !progress.is_silent && matches!(progress.mode, ReplicationMode::Replicate { .. });
    (is_replicated, progress.round_acknowledged, Reverse(progress.round_acknowledged_at))
}
