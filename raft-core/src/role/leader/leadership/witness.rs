//! The leader of a cluster with witnesses, which may be a witness itself.

use alloc::vec::Vec;

use super::Leader;
use crate::explain::{Finding, FollowerFinding, LeaderFinding};
use crate::state::NodeState;

impl Leader {
    /// A witness transfers its leadership as soon as a full voter has its whole log.
    #[cold]
    pub(super) fn hand_over(&mut self, state: &mut NodeState) {
        let (membership, replication) = (state.membership(), &self.replication);
        let ready = membership.full_voters().filter(|&voter| {
            replication.match_index(voter) == state.log().last().index
                && replication.has_recent_contact_with(state, voter)
                && !replication.has_declined(state, voter)
        });
        let rank =
            |&voter: &_| (!replication.may_be_gone(state, voter), membership.priority(voter));
        if let Some(to) = ready.max_by_key(rank) {
            self.transfer.begin(state, replication, None, Some(to));
        }
    }

    /// See [`Node::full_copies`](crate::Node::full_copies).
    pub(crate) fn full_copies(&self, state: &NodeState) -> Option<usize> {
        let membership = state.membership();
        membership.has_witnesses().then(|| {
            membership.full_voters().count() - self.replication.beyond_witnesses(state).count()
        })
    }

    pub(super) fn explain_copies(&self, state: &NodeState, findings: &mut Vec<Finding>) {
        let Some(count) = self.full_copies(state) else { return };
        findings.extend(state.is_witness().then_some(LeaderFinding::WitnessLeads.into()));
        for node in self.replication.beyond_witnesses(state) {
            findings.push(FollowerFinding::BeyondWitness { node }.into());
        }
        findings.extend((count < 2).then_some(FollowerFinding::FullCopies { count }.into()));
    }
}
