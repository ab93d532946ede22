//! Entries that a voter does not get yet, because it loses its vote by the first of them.
//!
//! A configuration is in force at a node as soon as the node has it. If a voter that is removed or demoted
//! alone had that entry when the leader fails, no node could win: the others need the vote of this one,
//! whose log is longer than theirs, and it does not count itself. So it gets the entry once that is
//! committed, which does not depend on its copy. Until then its log ends before the entry, and it votes
//! and may be elected like the others.
//!
//! The copies of voters that leave by a joint configuration are counted until that is committed. They get
//! it once a majority of the voters that stay or enter holds it: without this majority they could not be
//! elected with it.

use alloc::vec::Vec;

use super::{Replication, replicate_to, send_heartbeat};
use crate::quorum;
use crate::state::NodeState;
use crate::types::{LogIndex, NodeId};

impl Replication {
    /// Whether this follower lacks entries because it loses its vote by the first of them.
    pub(in crate::role::leader) fn withholds_from(&self, peer: NodeId) -> bool {
        self.progress.get(&peer).is_some_and(|progress| progress.withheld_from.is_some())
    }

    /// Determines from which entry on each follower gets none yet. The configuration in force has
    /// changed, or this leadership or a replication session begins.
    pub(super) fn withhold(&mut self, state: &NodeState) {
        let joint = self.joint_that_few_hold(state);
        for (&peer, progress) in self.progress.iter_mut() {
            let leaves = !state.membership().voters.contains(&peer);
            let votes = state.membership().is_voter(peer);
            let withheld_by_joint = joint.filter(|_| leaves && votes);
            progress.withheld_from = state.voting().vote_lost_at(peer).or(withheld_by_joint);
            if let Some(from) = progress.withheld_from {
                progress.next_index =
                    progress.next_index.min(from).max(progress.match_index.next());
            }
        }
    }

    /// The joint configuration in force, if it is not committed and no majority of its incoming voters
    /// holds it.
    fn joint_that_few_hold(&self, state: &NodeState) -> Option<LogIndex> {
        let (membership, version) = (state.membership(), state.memberships.version());
        if !membership.is_joint() || state.memberships.is_committed(state.commit_index()) {
            return None;
        }
        let held = quorum::majority_index(&membership.voters, &mut |voter| {
            if voter == state.id() { state.log().persisted() } else { self.match_index(voter) }
        });
        (held < version).then_some(version)
    }

    /// Sends a heartbeat to the followers from which entries are withheld: they got no append when the
    /// others did.
    pub(in crate::role::leader) fn send_heartbeats_to_withheld(&mut self, state: &mut NodeState) {
        for (&peer, progress) in self.progress.iter_mut() {
            if progress.withheld_from.is_some() {
                send_heartbeat(state, peer, progress, self.round);
            }
        }
    }

    /// More copies of the log are durable. Sends the entries that were withheld and are no longer.
    #[inline]
    pub(in crate::role::leader) fn release_withheld(&mut self, state: &mut NodeState) {
        if self.progress.values().any(|progress| progress.withheld_from.is_some()) {
            self.withhold_anew_and_send(state);
        }
    }

    #[cold]
    fn withhold_anew_and_send(&mut self, state: &mut NodeState) {
        let followers = self.progress.iter();
        let withheld = followers.filter(|(_, progress)| progress.withheld_from.is_some());
        let withheld: Vec<NodeId> = withheld.map(|(&peer, _)| peer).collect();
        self.withhold(state);
        for peer in withheld {
            if let Some(progress) = self.progress.get_mut(&peer) {
                replicate_to(state, peer, progress, self.round);
            }
        }
    }
}
