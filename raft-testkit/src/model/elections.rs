//! Elections: Timeout, RequestVote, HandleRequestVoteRequest, HandleRequestVoteResponse, BecomeLeader.

use raft_core::{LogId, LogIndex, NodeId, RequestVote, RequestVoteResponse, Round, Term};

use super::action::{Action, Possible};
use super::server::{Peer, Read, Server, State};

impl Server {
    /// Timeout: a follower or a candidate starts an election. With `is_transfer` it does so because the
    /// leader has requested it, and needs no pre-votes.
    pub(super) fn timeout(&mut self, is_transfer: bool, needs_pre_votes: bool) -> Possible {
        let action = Action::new("Timeout", "Raft §5.2");
        action.requires("the server does not lead", !self.is_leader())?;
        let would_win = self.is_quorum(true, self.pre_votes_granted.iter());
        action.requires(
            "the server votes, unless its removal is committed; or a quorum would vote for it",
            self.log.votes_since(self.commit_index, self.id, self.incarnation) || would_win,
        )?;
        action.requires(
            "a quorum would vote for the server (thesis §9.6)",
            is_transfer || !needs_pre_votes || would_win,
        )?;
        self.end_pre_votes();
        self.current_term = self.current_term.next();
        self.voted_for = Some(self.id);
        self.state = State::Candidate { votes_granted: Vec::new(), is_transfer };
        Ok(())
    }

    /// UpdateTerm: a message has a later term. The server has not voted in it and knows no leader.
    pub(super) fn update_term(&mut self, term: Term) {
        self.step_down();
        self.end_pre_votes();
        self.current_term = term;
        self.voted_for = None;
        self.state = State::FOLLOWER;
    }

    /// RequestVote: a candidate requests votes, and thereby votes for itself.
    pub(super) fn request_vote(&self, request: RequestVote) -> Possible {
        let action = Action::new("RequestVote", "Raft §5.2");
        let State::Candidate { is_transfer, .. } = self.state else {
            return action.requires("the server is a candidate", false);
        };
        action.requires("its own vote is on its disk", self.has_durable_vote_for(self.id))?;
        action.requires(
            "the request has the last entry of its log",
            request.last_log == self.log.last(),
        )?;
        action.requires(
            "the leader requested the campaign if the request states that (thesis §4.2.3)",
            is_transfer || !request.leadership_transfer,
        )
    }

    /// HandleRequestVoteRequest: the server votes for the candidate.
    pub(super) fn grant_vote(&mut self, candidate: NodeId, request: RequestVote) -> Possible {
        let action = Action::new("HandleRequestVoteRequest", "Raft §5.2, §5.4.1");
        action.requires(
            "the server has not voted for another candidate in this term",
            self.voted_for.is_none_or(|voted_for| voted_for == candidate),
        )?;
        action.requires(
            "the log of the candidate is at least as up to date",
            self.is_up_to_date(request.last_log),
        )?;
        self.voted_for = Some(candidate);
        Ok(())
    }

    /// The response to a request for a vote leaves the server.
    pub(super) fn respond_to_candidate(
        &self,
        candidate: NodeId,
        response: RequestVoteResponse,
    ) -> Possible {
        let action = Action::new("HandleRequestVoteRequest", "Raft figure 2");
        action.requires("the term is on the disk", self.disk.current_term == self.current_term)?;
        action.requires(
            "a granted vote is on the disk",
            !response.granted || self.has_durable_vote_for(candidate),
        )
    }

    /// HandleRequestVoteResponse: a candidate counts a vote.
    pub(super) fn count_vote(&mut self, voter: Peer) {
        if let State::Candidate { votes_granted, .. } = &mut self.state {
            votes_granted.push(voter);
        }
    }

    /// BecomeLeader: a candidate has the votes of a quorum of the configuration in its log.
    pub(super) fn become_leader(&mut self) -> Possible {
        let action = Action::new("BecomeLeader", "Raft §5.2; thesis §4.1");
        let State::Candidate { votes_granted, .. } = &self.state else {
            return action.requires("the server is a candidate", false);
        };
        let own = self.has_durable_vote_for(self.id);
        action.requires(
            "a quorum has voted for the server",
            self.is_quorum(own, votes_granted.iter()),
        )?;
        self.state =
            State::Leader { match_index: Vec::new(), round: Round::NONE, appended: Vec::new() };
        Ok(())
    }

    /// A leader or candidate gives up: it has no contact with a quorum, its disk is slow, or the majority
    /// refused. Every server may follow at any time.
    pub(super) fn step_down(&mut self) {
        if self.is_leader() {
            self.reads.retain(Read::is_of_client);
        }
        self.state = State::Follower { agrees_to: self.agrees_to() };
    }

    /// The last entry that is known to be in the log of the leader of this term.
    pub(super) fn agrees_to(&self) -> LogIndex {
        match self.state {
            State::Follower { agrees_to } => agrees_to.max(self.commit_index),
            State::Candidate { .. } | State::Leader { .. } => self.commit_index,
        }
    }

    /// Whether a log with this last entry is at least as up to date as that of the server: its last entry has
    /// a later term, or the same term and no lower index (Raft §5.4.1).
    pub(super) fn is_up_to_date(&self, last: LogId) -> bool {
        let own = self.log.last();
        last.term > own.term || (last.term == own.term && last.index >= own.index)
    }

    fn has_durable_vote_for(&self, candidate: NodeId) -> bool {
        self.disk.current_term == self.current_term && self.disk.voted_for == Some(candidate)
    }
}
