//! Elections: first the pre-vote, then the vote.

use alloc::vec::Vec;
use core::time::Duration;

use super::transition::Transition;
use super::votes::VoteCount;
use crate::event::RoleCause;
use crate::message::{Body, PreVote, PreVoteResponse, RequestVote, RequestVoteResponse};
use crate::recorded::recorded;
use crate::state::{DependsOn, NodeState};
use crate::types::{NodeId, Timestamp};

/// Finds out, without a change of term, whether an election would be won (thesis §9.6).
#[derive(Clone, Debug)]
pub(crate) struct PreCandidate {
    election_deadline: Timestamp,
    /// When it campaigns again because a voter refused, if that is before the election deadline.
    early_campaign: Option<Timestamp>,
    pre_votes: VoteCount,
    /// The votes of the current term, if this node was a candidate in it just before. Responses of
    /// voters with a slow disk arrive late; their votes count as long as no later term has begun.
    votes: Option<VoteCount>,
}

impl PreCandidate {
    /// Requests pre-votes. `votes` are those of the current term, if this node requested any. In a
    /// cluster of one the pre-vote is won immediately.
    pub(crate) fn begin(
        state: &mut NodeState,
        votes: Option<VoteCount>,
    ) -> (Self, Option<Transition>) {
        let mut pre_votes = VoteCount::default();
        pre_votes.record(state.id(), true);
        let request = PreVote { campaign_term: state.term().next(), last_log: state.log().last() };
        for peer in other_voters(state) {
            state.send(peer, Body::PreVote(request));
        }
        let election_deadline = state.random.draw_election_deadline(state.timing());
        let candidate = Self { election_deadline, early_campaign: None, pre_votes, votes };
        let next = candidate.outcome(state);
        (candidate, next)
    }

    /// When a tick is next useful.
    pub(crate) fn deadline(&self) -> Timestamp {
        earlier(self.election_deadline, self.early_campaign)
    }

    /// When this node campaigns again because a voter refused.
    pub(super) const fn early_campaign(&self) -> Option<Timestamp> {
        self.early_campaign
    }

    /// The pre-votes so far.
    pub(super) const fn pre_votes(&self) -> &VoteCount {
        &self.pre_votes
    }

    /// The votes of the current term, if this node was a candidate in it.
    pub(crate) fn votes(&self) -> Option<VoteCount> {
        self.votes.clone()
    }

    pub(crate) fn on_tick(&self, state: &NodeState) -> Option<Transition> {
        (state.now() >= self.deadline()).then(|| Transition::campaign_again(state))
    }

    /// A voter responded. Responses for another term than the requested one are late ones.
    pub(crate) fn on_pre_vote_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: PreVoteResponse,
    ) -> Option<Transition> {
        if response.campaign_term != state.term().next() {
            return None;
        }
        let is_first_refusal = !response.granted && !self.pre_votes.has_refusal();
        self.pre_votes.record(from, response.granted);
        if is_first_refusal {
            self.early_campaign = state.random.draw_early_campaign(state.timing());
        }
        self.outcome(state)
    }

    /// A voter responded to the vote request that this node sent as a candidate of the current
    /// term.
    pub(crate) fn on_late_vote_response(
        &mut self,
        state: &NodeState,
        from: NodeId,
        response: RequestVoteResponse,
    ) -> Option<Transition> {
        let votes = self.votes.as_mut()?;
        votes.record(from, response.granted);
        votes.won(state).map(Transition::Leader)
    }

    /// A persist is durable: perhaps the one with the node's own vote.
    pub(crate) fn on_persisted(&mut self, state: &NodeState) -> Option<Transition> {
        let votes = self.votes.as_mut()?;
        if state.persists.hard_state_is_durable(&state.term) {
            votes.record(state.id(), true);
        }
        votes.won(state).map(Transition::Leader)
    }

    fn outcome(&self, state: &NodeState) -> Option<Transition> {
        if state.storage_is_stalled() {
            Some(Transition::Follower { leader: None, cause: RoleCause::StorageStalled })
        } else if self.pre_votes.is_granted(state) {
            Some(Transition::Candidate { cause: RoleCause::PreVoteWon })
        } else if self.pre_votes.is_lost(state) {
            Some(Transition::Follower { leader: None, cause: RoleCause::ElectionLost })
        } else {
            None
        }
    }
}

/// Requests votes in a term of its own (Raft §5.2).
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    /// Until the node's own vote is durable: when it steps down. From then on: when it campaigns
    /// again.
    election_deadline: Timestamp,
    /// When it campaigns again because a voter refused, if that is before the election deadline: the
    /// votes of this term may be split.
    early_campaign: Option<Timestamp>,
    started_at: Timestamp,
    own_vote: OwnVote,
    votes: VoteCount,
}

/// Whether a candidate's vote for itself counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OwnVote {
    /// It is being persisted; the vote requests depend on it and are held.
    Persisting,
    /// It became durable within this time.
    Durable { persist_time: Duration },
}

recorded!(PreCandidate { election_deadline, early_campaign, pre_votes, votes });
recorded!(Candidate { election_deadline, early_campaign, started_at, own_vote, votes });
recorded!(enum OwnVote { Persisting, Durable { persist_time } });

impl Candidate {
    /// Requests votes once the node's own vote is durable.
    pub(crate) fn begin(state: &mut NodeState, cause: RoleCause) -> Self {
        let leadership_transfer = cause == RoleCause::TransferRequested;
        let request = RequestVote { last_log: state.log().last(), leadership_transfer };
        for peer in other_voters(state) {
            // A vote request implies that its sender has voted for itself in that term.
            state.send_when_durable(peer, Body::RequestVote(request), DependsOn::HardState);
        }
        Self {
            election_deadline: state.now().after(state.config().stall_timeout()),
            early_campaign: None,
            started_at: state.now(),
            own_vote: OwnVote::Persisting,
            votes: VoteCount::default(),
        }
    }

    /// When a tick is next useful.
    pub(crate) fn deadline(&self) -> Timestamp {
        earlier(self.election_deadline, self.early_campaign)
    }

    /// When this node campaigns again because a voter refused.
    pub(super) const fn early_campaign(&self) -> Option<Timestamp> {
        self.early_campaign
    }

    /// The votes so far.
    pub(super) const fn counted_votes(&self) -> &VoteCount {
        &self.votes
    }

    /// The votes of the current term.
    pub(crate) fn votes(&self) -> VoteCount {
        self.votes.clone()
    }

    pub(crate) fn on_tick(&self, state: &NodeState) -> Option<Transition> {
        if state.now() < self.deadline() {
            return None;
        }
        Some(match self.own_vote {
            OwnVote::Durable { .. } => Transition::campaign_again(state),
            OwnVote::Persisting => {
                Transition::Follower { leader: None, cause: RoleCause::StorageStalled }
            }
        })
    }

    /// A persist is durable: the node's own vote counts once it is. The vote requests are sent now
    /// and not earlier, so the election timeout begins now. It is extended by the time that this
    /// node's disk took, since a voter has to persist its vote, too.
    pub(crate) fn on_persisted(&mut self, state: &mut NodeState) -> Option<Transition> {
        if self.own_vote == OwnVote::Persisting && state.persists.hard_state_is_durable(&state.term)
        {
            let persist_time = state.now().since(self.started_at);
            self.own_vote = OwnVote::Durable { persist_time };
            self.election_deadline =
                state.random.draw_election_deadline(state.timing()).after(persist_time);
            self.votes.record(state.id(), true);
        }
        self.outcome(state)
    }

    /// A voter responded in this term. A refusal may be one of two candidates that began at the same
    /// time, so that neither wins; the other voters get the time that this node's disk took.
    pub(crate) fn on_request_vote_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: RequestVoteResponse,
    ) -> Option<Transition> {
        let is_first_refusal = !response.granted && !self.votes.has_refusal();
        self.votes.record(from, response.granted);
        if let OwnVote::Durable { persist_time } = self.own_vote
            && is_first_refusal
        {
            let early = state.random.draw_early_campaign(state.timing());
            self.early_campaign = early.map(|early| early.after(persist_time));
        }
        self.outcome(state)
    }

    fn outcome(&self, state: &NodeState) -> Option<Transition> {
        if let Some(proof) = self.votes.won(state) {
            Some(Transition::Leader(proof))
        } else if self.votes.is_lost(state) {
            Some(Transition::Follower { leader: None, cause: RoleCause::ElectionLost })
        } else {
            None
        }
    }
}

fn earlier(deadline: Timestamp, early_campaign: Option<Timestamp>) -> Timestamp {
    early_campaign.map_or(deadline, |early| early.min(deadline))
}

/// The voters of the configuration in force, without this node.
pub(super) fn other_voters(state: &NodeState) -> Vec<NodeId> {
    let membership = state.membership();
    state.memberships.peers_of(state.id()).filter(|&peer| membership.is_voter(peer)).collect()
}
