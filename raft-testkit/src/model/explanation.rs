//! Finds the actions that explain a step of a node.
//!
//! A step of raft-core is several actions of the model at once. Which ones is known from what the node
//! handled and from what it did. They are taken in the order in which the paper permits them: first the
//! message, then an election, then the log and the commit index of a leader, then the messages that the
//! node sends. Afterwards the model has to be in the state of the node.

use raft_core::{
    AppendOutcome, Body, Effect, Entry, Event, LogIndex, Message, Persist, RoleKind, Status,
};

use super::action::{Action, NotPossible, Possible};
use super::server::{Reader, Server};

/// What a node did with one input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step<'a> {
    /// The message that it handled, if the input was one.
    pub(super) message: Option<&'a Message>,
    pub(super) effects: &'a [Effect],
    /// Its state afterwards.
    pub(super) status: &'a Status,
}

impl Step<'_> {
    /// The change that the node submitted to its disk.
    fn persist(&self) -> Option<&Persist> {
        self.effects.iter().find_map(|effect| {
            if let Effect::Persist(change) = effect { Some(change) } else { None }
        })
    }

    /// The messages that the node sent.
    fn messages(&self) -> impl Iterator<Item = &Message> {
        self.effects.iter().filter_map(|effect| match effect {
            Effect::Send(message) | Effect::SendUrgent(message) | Effect::SendSnapshot(message) => {
                Some(message)
            }
            Effect::Persist(_)
            | Effect::FetchEntries(_)
            | Effect::Apply(_)
            | Effect::RestoreSnapshot(_)
            | Effect::Compact(_)
            | Effect::TakeSnapshot
            | Effect::Respond(_)
            | Effect::Event(_)
            | Effect::Halt(_) => None,
        })
    }

    /// The entries that the node appended.
    fn appended(&self) -> &[Entry] {
        self.persist().map_or(&[], |change| change.entries.as_slice())
    }

    /// Whether the node refused the message, as if it had been lost. It may take its term from it.
    fn refuses_message(&self) -> bool {
        let is_refusal =
            |effect: &Effect| matches!(effect, Effect::Event(Event::MessageRefused { .. }));
        self.effects.iter().any(is_refusal)
    }
}

impl Server {
    /// Takes the actions that explain the step.
    ///
    /// # Errors
    /// The first action that would be necessary and is not possible.
    pub(super) fn explain(&mut self, step: Step<'_>) -> Possible {
        let status = step.status;
        let is_transfer = match step.message {
            Some(message) => self.receive(message, step)?,
            None => false,
        };
        // A follower may repeat its requests to the leader before it gives up on that.
        let left_term = (status.term > self.current_term).then_some(self.current_term);
        if left_term.is_some() {
            for message in step.messages().filter(|message| Some(message.term()) == left_term) {
                self.send(message)?;
            }
            self.timeout(is_transfer, status.settings.pre_vote)?;
        }
        if status.role == RoleKind::Leader && !self.is_leader() {
            self.become_leader()?;
        }
        if self.is_leader() {
            self.lead(step)?;
        }
        self.write(step.persist())?;
        for message in step.messages().filter(|message| Some(message.term()) != left_term) {
            self.send(message)?;
        }
        for effect in step.effects {
            if let Effect::Compact(up_to) = effect {
                self.discard_log(up_to.index)?;
            }
        }
        self.compare(status)
    }

    /// Handles a message. Returns whether the server may campaign now because the leader requests it.
    fn receive(&mut self, message: &Message, step: Step<'_>) -> Result<bool, NotPossible> {
        let is_addressed = message.to == self.id
            && message.to_incarnation.is_none_or(|incarnation| incarnation == self.incarnation);
        if !is_addressed {
            return Ok(false);
        }
        let term = message.term();
        if term > self.current_term && term <= step.status.term {
            self.update_term(term);
        }
        if step.refuses_message() {
            return Ok(false);
        }
        if term != self.current_term {
            // A voter that refuses a pre-vote may be in an earlier term. It can be reached all the same.
            let is_response = matches!(message.body(), Body::PreVoteResponse(_));
            return Ok(is_response && self.is_requested_to_campaign);
        }
        let sender = (message.from, message.from_incarnation);
        match message.body() {
            Body::RequestVote(request) => {
                let candidate = Some(message.from);
                if step.status.voted_for == candidate && self.voted_for != candidate {
                    self.grant_vote(message.from, *request)?;
                }
            }
            Body::RequestVoteResponse(response) if response.granted => self.count_vote(sender),
            Body::AppendEntries(append) => self.handle_append_entries(append)?,
            Body::AppendEntriesResponse(response) => {
                if let AppendOutcome::Matched { match_index } = response.outcome {
                    self.count_match(sender, match_index);
                }
                self.count_round(sender, response.round);
            }
            Body::InstallSnapshot(install) => self.handle_snapshot(install)?,
            Body::TimeoutNow(_) => {
                self.is_requested_to_campaign = true;
                return Ok(true);
            }
            Body::ReadIndex(request) if self.is_leader() => {
                self.begin_read(Reader::Server(message.from, request.id), false);
                self.count_request(sender);
            }
            Body::ReadIndexResponse(response) => {
                if let Some(read_index) = response.read_index {
                    self.receive_read_index(response.id, read_index);
                }
            }
            Body::Propose(propose) if !step.appended().is_empty() => {
                self.accept_forwarded(propose.id)?;
            }
            Body::PreVote(request) => self.consider_pre_vote(message.from, *request),
            Body::PreVoteResponse(response) => {
                self.count_pre_vote(sender, *response);
                // A server may wait for responses before it does what the leader has requested.
                return Ok(self.is_requested_to_campaign);
            }
            // They change nothing that the model has.
            Body::RequestVoteResponse(_)
            | Body::ReadIndex(_)
            | Body::Propose(_)
            | Body::TimeoutNowResponse(_)
            | Body::ProposeResponse(_) => {}
        }
        Ok(false)
    }

    /// The leader appends entries and advances its commit index. If a configuration is committed, the next
    /// one may follow in the same step: then the commit index advances first.
    fn lead(&mut self, step: Step<'_>) -> Possible {
        let index = step.status.commit_index;
        let advances = index > self.commit_index;
        let is_first = advances && self.advance_commit_index(index).is_ok();
        for entry in step.appended() {
            self.append_as_leader(entry)?;
        }
        if advances && !is_first {
            self.advance_commit_index(index)?;
        }
        self.confirm_reads();
        Ok(())
    }

    /// A message leaves the server.
    fn send(&mut self, message: &Message) -> Possible {
        let action = Action::new("Send", "Raft figure 2");
        action.requires(
            "a message has the term of its sender",
            message.term() == self.current_term,
        )?;
        match message.body() {
            Body::RequestVote(request) => self.request_vote(*request),
            Body::RequestVoteResponse(response) => self.respond_to_candidate(message.to, *response),
            Body::AppendEntries(append) => {
                self.may_send_configurations(message.to, append)?;
                self.append_entries(append)
            }
            Body::AppendEntriesResponse(response) => self.respond_to_leader(response.outcome),
            Body::InstallSnapshot(install) => self.send_snapshot(install),
            Body::TimeoutNow(request) => self.transfer_leadership(message.to, *request),
            Body::ReadIndex(request) => {
                self.request_read_index(request.id);
                Ok(())
            }
            Body::ReadIndexResponse(response) => {
                let reader = Reader::Server(message.to, response.id);
                match response.read_index {
                    Some(read_index) => self.end_read(reader, read_index),
                    None => {
                        self.abandon_read(reader);
                        Ok(())
                    }
                }
            }
            Body::PreVote(request) => self.request_pre_vote(*request),
            Body::PreVoteResponse(response) => self.respond_to_pre_candidate(message.to, *response),
            // Not covered: see the documentation of the module.
            Body::TimeoutNowResponse(_) | Body::Propose(_) | Body::ProposeResponse(_) => Ok(()),
        }
    }

    /// The actions have led to the state of the node. What differs names the action that would have been
    /// necessary.
    fn compare(&mut self, status: &Status) -> Possible {
        match status.role {
            RoleKind::Leader => {}
            RoleKind::Candidate => Action::new("Timeout", "Raft §5.2")
                .requires("a candidate begins a term of its own", self.is_candidate())?,
            // A candidate that requests pre-votes for the next term still counts the votes of this one.
            RoleKind::PreCandidate if self.is_candidate() => {}
            RoleKind::PreCandidate | RoleKind::Follower => self.step_down(),
        }
        Action::new("UpdateTerm", "Raft §5.1").requires(
            "a new term is that of a message, or one after the last",
            status.term == self.current_term,
        )?;
        Action::new("HandleRequestVoteRequest", "Raft §5.2")
            .requires("a vote is requested", status.voted_for == self.voted_for)?;
        Action::new("HandleAppendEntriesRequest", "Raft figure 2, §5.3").requires(
            "the log of a follower changes as the leader requests",
            status.last_log == self.log.last(),
        )?;
        let version = self.log.configuration_at(status.last_log.index);
        Action::new("ChangeConfiguration", "thesis §4.1").requires(
            "the latest configuration in the log is in force",
            status.membership_version == version.map_or(LogIndex::ZERO, |(index, _)| index),
        )?;
        self.compare_commit_index(status.commit_index)
    }

    /// A server that has restarted may know from before what is committed.
    fn compare_commit_index(&mut self, index: LogIndex) -> Possible {
        let is_known = index > self.commit_index && index <= self.committed_before;
        if is_known {
            self.commit_index = index;
        }
        self.committed_before = self.committed_before.max(self.commit_index);
        Action::new("HandleAppendEntriesRequest", "Raft figure 2").requires(
            "commitIndex is min(leaderCommit, last new entry)",
            index == self.commit_index,
        )
    }
}
