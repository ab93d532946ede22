//! Whether a quorum responds to a node that is to lead because of its priority.

use super::candidate::other_voters;
use super::transition::Transition;
use super::votes::VoteCount;
use crate::event::RoleCause;
use crate::message::{Body, PreVote, PreVoteResponse, TimeoutNow};
use crate::recorded::recorded;
use crate::state::NodeState;
use crate::types::{NodeId, Timestamp};

/// The voters have this part of the shortest election timeout to respond. The rest of it remains for
/// the election, before the leader gives up.
const PART_OF_ELECTION_TIMEOUT: u32 = 3;

/// A leader requested this node to campaign, which ends that leadership even if another node wins. A
/// leader that only gives way to a priority should lead on if this node cannot win. So this node
/// requests pre-votes first. The voters refuse, because they have contact with the leader, but any
/// response shows that the voter can be reached.
#[derive(Clone, Debug)]
pub(super) struct ContactCheck {
    leader: NodeId,
    request: TimeoutNow,
    deadline: Timestamp,
    responses: VoteCount,
}

recorded!(ContactCheck { leader, request, deadline, responses });

impl ContactCheck {
    /// Requests the pre-votes, unless this node and the leader are a quorum.
    pub(super) fn begin(state: &mut NodeState, leader: NodeId, request: TimeoutNow) -> Self {
        let time = state.config().election_timeout_min / PART_OF_ELECTION_TIMEOUT;
        let deadline = state.now().after(time);
        let mut responses = VoteCount::default();
        responses.record(state.id(), true);
        responses.record(leader, true);
        let check = Self { leader, request, deadline, responses };
        if !check.has_quorum(state) {
            let pre_vote =
                PreVote { campaign_term: state.term().next(), last_log: request.last_log };
            for voter in other_voters(state) {
                if voter != leader {
                    state.send(voter, Body::PreVote(pre_vote));
                }
            }
        }
        check
    }

    /// When this node reports to the leader that no quorum has responded.
    pub(super) const fn deadline(&self) -> Timestamp {
        self.deadline
    }

    /// Whether the leader repeats the request that this check is for.
    pub(super) fn is_for(&self, request: TimeoutNow) -> bool {
        self.request == request
    }

    /// A voter responded.
    pub(super) fn on_pre_vote_response(
        &mut self,
        state: &NodeState,
        voter: NodeId,
        response: PreVoteResponse,
    ) {
        if response.campaign_term == state.term().next() {
            self.responses.record(voter, true);
        }
    }

    /// The campaign, if a quorum has responded and the log still ends with the last entry of the
    /// leader's request.
    pub(super) fn campaign(&self, state: &NodeState) -> Option<Transition> {
        let may_win = self.has_quorum(state)
            && state.log().last() == self.request.last_log
            && state.voting().may_campaign()
            && !state.storage_is_stalled();
        may_win.then_some(Transition::Candidate { cause: RoleCause::TransferRequested })
    }

    /// Reports to the leader that this node would lose the election, so that it accepts proposals again.
    pub(super) fn give_up(&self, state: &mut NodeState) {
        let response = PreVoteResponse { campaign_term: state.term().next(), granted: false };
        state.send(self.leader, Body::PreVoteResponse(response));
    }

    fn has_quorum(&self, state: &NodeState) -> bool {
        self.responses.is_granted(state)
    }
}
