//! Following: the log agrees with the leader's, and a missing leader is noticed.

mod insight;
mod sleep;

use alloc::vec::Vec;

use super::contact_check::ContactCheck;
use super::follower_proposals::ForwardedProposals;
use super::follower_reads::ForwardedReads;
use super::transition::Transition;
use crate::event::{Event, RoleCause};
use crate::input::{Proposal, ReadConsistency};
use crate::message::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Body, DeclineReason, InstallSnapshot,
    MessageRefusal, PreVoteResponse, ProposeResponse, ReadIndexResponse, TimeoutNow,
    TimeoutNowResponse,
};
use crate::recorded::recorded;
use crate::state::{DependsOn, NodeState};
use crate::types::{LogId, LogIndex, NodeId, RequestId, Round, Timestamp};

/// Responds to requests and sends none (Raft §5.1).
#[derive(Clone, Debug)]
pub(crate) struct Follower {
    election_deadline: Timestamp,
    /// Whether a pause of the host has postponed that deadline.
    is_postponed: bool,
    /// When an append of the leader of this term was last received.
    last_contact: Option<Timestamp>,
    /// When the connection to the leader was lost, if nothing was received from it since.
    disconnected_at: Option<Timestamp>,
    /// When this node last declined to lead while its state machine was restored.
    declined_at: Option<Timestamp>,
    /// How many elections it has left to others for that reason since the last contact.
    elections_left: u32,
    reads: ForwardedReads,
    proposals: ForwardedProposals,
    /// Whether a quorum responds to this node, after the leader has requested it to campaign.
    contact_check: Option<ContactCheck>,
    /// At a witness: the candidates that it could bring up to date, since its election timeout began.
    behind: Vec<NodeId>,
}

recorded! {
    Follower {
        election_deadline, is_postponed, last_contact, disconnected_at, declined_at, elections_left,
        reads, proposals, contact_check, behind since 2 = Vec::new(),
    }
}

/// How many elections a node leaves to others while its state machine is restored. Then no one else seems
/// to be able to win: a leader that serves nothing still replicates, and gives way to the first that can.
const ELECTIONS_LEFT_MAX: u32 = 5;

impl Follower {
    /// A follower that has not received from a leader yet.
    pub(crate) fn new(state: &mut NodeState) -> Self {
        Self {
            election_deadline: state.random.draw_campaign_deadline(state.timing()),
            is_postponed: false,
            last_contact: None,
            disconnected_at: None,
            declined_at: None,
            elections_left: 0,
            reads: ForwardedReads::default(),
            proposals: ForwardedProposals::default(),
            contact_check: None,
            behind: Vec::new(),
        }
    }

    /// When a tick is next useful.
    pub(crate) fn deadline(&self) -> Timestamp {
        let contact_check = self.contact_check.as_ref().map(ContactCheck::deadline);
        let others = [self.reads.deadline(), self.proposals.deadline(), contact_check];
        others.into_iter().flatten().fold(self.election_deadline, Timestamp::min)
    }

    /// Whether an append of the leader was received within the shortest election timeout, and the
    /// connection to it was not lost for a heartbeat interval.
    pub(crate) fn has_recent_contact(&self, state: &NodeState) -> bool {
        let is_disconnected = self.disconnected_at.is_some_and(|disconnected| {
            state.now().since(disconnected) >= state.config().heartbeat_interval
        });
        state.leader().is_some()
            && !is_disconnected
            && self.last_contact.is_some_and(|contact| {
                state.now().since(contact) < state.config().election_timeout_min
            })
    }

    pub(crate) fn on_tick(&mut self, state: &mut NodeState) -> Option<Transition> {
        self.reads.on_tick(state);
        self.proposals.on_tick(state);
        if let Some(check) = self.contact_check.take_if(|check| state.now() >= check.deadline()) {
            check.give_up(state);
        }
        if state.now() < self.election_deadline {
            return None;
        }
        let is_durable = state.persists.hard_state_is_durable(&state.term);
        if !is_durable
            && !self.behind.is_empty()
            && !state.storage_is_stalled()
            && state.has_rules_of_format_3
        {
            // Without pre-vote, each candidate that needs this witness has just raised its term.
            self.election_deadline = state.now().after(state.config().heartbeat_interval / 2);
            return None;
        }
        // While its last vote is not durable, the node can neither send that vote nor cast another:
        // the election timeout begins again when it is.
        let leaves_election = state.candidacy.leaves_elections(&state.restore)
            && self.elections_left < ELECTIONS_LEFT_MAX;
        let may_campaign = state.candidacy.campaigns(state.voting(), state.now())
            && !leaves_election
            && is_durable
            && !state.storage_is_stalled();
        if !may_campaign {
            self.elections_left += u32::from(leaves_election);
            self.restart_timer(state);
            return None;
        }
        Some(Transition::campaign(state, RoleCause::ElectionTimeout))
    }

    /// The election timeout begins again.
    pub(crate) fn restart_timer(&mut self, state: &mut NodeState) {
        self.election_deadline = state.random.draw_campaign_deadline(state.timing());
        self.is_postponed = false;
        self.behind.clear();
    }

    /// The host has not run for a while: the election timeout begins again, once.
    pub(crate) fn resume(&mut self, state: &mut NodeState) {
        if !self.is_postponed {
            self.restart_timer(state);
            self.is_postponed = true;
        }
    }

    /// The commit index at which the proposals in flight were first sent.
    pub(crate) fn commit_at_forwarding(&self) -> Option<LogIndex> {
        self.proposals.commit_at_forwarding()
    }

    /// Forwards the proposals to the leader, or refuses them.
    pub(crate) fn on_propose(&mut self, state: &mut NodeState, proposals: Vec<Proposal>) {
        self.proposals.on_propose(state, proposals);
    }

    /// A node responded to forwarded proposals. Only the response of the leader of the current term
    /// counts.
    pub(crate) fn on_propose_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: ProposeResponse,
    ) {
        if state.leader() == Some(from) {
            self.proposals.on_response(state, response);
        }
    }

    /// The node campaigns at this time, if nothing happens before that.
    pub(crate) fn campaign_at(&mut self, early: Timestamp) {
        self.election_deadline = self.election_deadline.min(early);
    }

    /// A candidate lacks entries that this node has. Once the voters that have lately asked a witness for its vote are a
    /// quorum with it, the witness campaigns, to send them those entries. If it has dropped them, and no third voter is
    /// needed, it leaves the election to the member that has them.
    pub(crate) fn on_candidate_behind(
        &mut self,
        state: &mut NodeState,
        candidate: NodeId,
        last_log: LogId,
    ) {
        if !state.is_witness() {
            return;
        }
        let is_quorum = |others: &[NodeId]| {
            state.membership().is_quorum(|it| it == state.id() || others.contains(&it))
        };
        if state.may_continue(last_log) {
            self.behind.retain(|&it| it != candidate);
            self.behind.push(candidate);
            if is_quorum(&self.behind) {
                self.campaign_at(state.now().max(state.vote_withholding.until()));
            }
        } else if is_quorum(&[candidate]) {
            state.set_leader(None);
            self.restart_timer(state);
        }
    }

    /// The connection to a peer was lost. If it is the leader, the node does not wait for an election
    /// timeout: a pre-vote disturbs no leader that others have contact with.
    pub(crate) fn on_peer_unreachable(&mut self, state: &mut NodeState, peer: NodeId) {
        if state.leader() == Some(peer) && self.disconnected_at.is_none() && state.config().pre_vote
        {
            self.disconnected_at = Some(state.now());
            let early = state.random.draw_campaign_without_connection(state.timing());
            self.campaign_at(early);
        }
    }

    /// Requests the read index from the leader, or refuses the reads.
    pub(crate) fn on_read(
        &mut self,
        state: &mut NodeState,
        requests: Vec<RequestId>,
        consistency: ReadConsistency,
    ) {
        self.reads.on_read(state, requests, consistency);
    }

    /// Requests the read index, to learn how recent the local state is.
    pub(crate) fn confirm_freshness(&mut self, state: &mut NodeState) {
        self.reads.confirm_freshness(state);
    }

    /// A node responded to a request for the read index. Only the response of the leader of the
    /// current term counts.
    pub(crate) fn on_read_index_response(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        response: ReadIndexResponse,
    ) {
        if state.leader() == Some(from) {
            self.reads.on_response(state, response);
        }
    }

    /// The leader requests this node to campaign, and its log is that of the leader. There is no
    /// pre-vote: the voters have recent contact with the leader and would refuse it. But if the
    /// leader gives way to a higher priority, voters have to respond first.
    pub(crate) fn on_timeout_now(
        &mut self,
        state: &mut NodeState,
        leader: NodeId,
        request: TimeoutNow,
    ) -> Option<Transition> {
        let membership = state.membership();
        if membership.priority(state.id()) <= membership.priority(leader) {
            return Some(Transition::Candidate { cause: RoleCause::TransferRequested });
        }
        if !self.contact_check.as_ref().is_some_and(|check| check.is_for(request)) {
            self.contact_check = Some(ContactCheck::begin(state, leader, request));
        }
        self.contact_check.as_ref().and_then(|check| check.campaign(state))
    }

    /// A voter responded to a pre-vote.
    pub(crate) fn on_pre_vote_response(
        &mut self,
        state: &NodeState,
        from: NodeId,
        response: PreVoteResponse,
    ) -> Option<Transition> {
        let check = self.contact_check.as_mut()?;
        check.on_pre_vote_response(state, from, response);
        check.campaign(state)
    }

    /// The node leaves the role or the term: the requests that wait for its leader end.
    pub(crate) fn end_requests(&mut self, state: &mut NodeState) {
        self.contact_check = None;
        self.reads.refuse_all(state);
        self.proposals.end(state);
    }

    /// The node voted: the candidate has an election timeout to become the leader.
    pub(crate) fn on_vote_granted(&mut self, state: &mut NodeState) {
        self.restart_timer(state);
    }

    /// The node's term and vote became durable. Its response to a candidate is sent only now, so
    /// that the candidate's election timeout begins now.
    pub(crate) fn on_hard_state_durable(&mut self, state: &mut NodeState) {
        if state.leader().is_none() && state.term.voted_for().is_some() {
            self.restart_timer(state);
        }
    }

    /// The leader of the current term sent an append: the entries are appended to the log (Raft §5.3),
    /// and the election timeout begins again if it is a contact with the leader
    /// (`TermState::is_contact`).
    ///
    /// # Errors
    /// When another node leads this term, or when the append contradicts the committed log. The log
    /// does not change then, and there is no response.
    pub(crate) fn on_append_entries(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        append: AppendEntries,
    ) -> Result<(), MessageRefusal> {
        let is_contact = state.term.is_contact(&append, state.log());
        follow(state, from, append.round)?;
        if is_contact {
            // Before the response, which shows that the log keeps up.
            self.decline_to_lead(state, from);
        }
        append_to_log(state, from, append)
            .inspect_err(|_| state.agreement.on_contradiction(from, &state.term))?;
        // With the settings that the append may have put in force.
        if is_contact {
            self.on_contact(state);
        }
        Ok(())
    }

    /// The leader of the current term sent a snapshot, and this node holds its data: the election
    /// timeout begins again, and the snapshot replaces the log up to its last entry (Raft §7).
    ///
    /// # Errors
    /// When another node leads this term, or when the snapshot contradicts the committed log. The
    /// log does not change then, and there is no response.
    pub(crate) fn on_install_snapshot(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        install: InstallSnapshot,
    ) -> Result<(), MessageRefusal> {
        follow(state, from, install.round)?;
        install_snapshot(state, from, install)
            .inspect_err(|_| state.agreement.on_contradiction(from, &state.term))?;
        self.on_contact(state);
        Ok(())
    }

    /// The leader has sent something new: the election timeout begins again.
    fn on_contact(&mut self, state: &mut NodeState) {
        self.last_contact = Some(state.now());
        self.disconnected_at = None;
        self.elections_left = 0;
        state.end_unanswered_requests();
        state.vote_withholding.on_contact(state.leader(), state.settings.config(), state.now());
        self.restart_timer(state);
        state.apply.retry_failed(state.now(), &mut state.effects);
        state.apply.retry_failed_fetch();
    }

    /// While the state machine is restored, the leader learns with every heartbeat that this node cannot
    /// take over, as if it had requested that: it neither promotes it nor transfers its leadership to it.
    fn decline_to_lead(&mut self, state: &mut NodeState, leader: NodeId) {
        let interval = state.config().heartbeat_interval / 2;
        let is_due = self.declined_at.is_none_or(|at| state.now().since(at) >= interval);
        if state.restore.is_in_progress() && is_due {
            self.declined_at = Some(state.now());
            let response = TimeoutNowResponse { reason: DeclineReason::StorageStalled };
            state.send_when_durable(
                leader,
                Body::TimeoutNowResponse(response),
                DependsOn::HardState,
            );
        }
    }
}

/// A node sent a message that only the leader of the current term sends.
fn follow(state: &mut NodeState, from: NodeId, round: Round) -> Result<(), MessageRefusal> {
    match state.leader() {
        Some(leader) if leader != from => return Err(MessageRefusal::SecondLeader),
        Some(_) => {}
        None => {
            state.set_leader(Some(from));
            state.effects.event(Event::LeaderDiscovered { leader: from, term: state.term() });
        }
    }
    state.term.on_leader_round(round);
    Ok(())
}

/// Replaces the log up to the last entry of a snapshot, unless that entry is committed already, and
/// responds.
fn install_snapshot(
    state: &mut NodeState,
    leader: NodeId,
    install: InstallSnapshot,
) -> Result<(), MessageRefusal> {
    let InstallSnapshot { last, membership_index, membership, round } = install;
    let commit = state.commit_index();
    if last.index <= commit {
        if state.log().term_at(last.index).is_some_and(|term| term != last.term) {
            return Err(MessageRefusal::ConflictsWithCommitted);
        }
        if state.is_witness() {
            state.trim_to(last.index);
        } else {
            state.effects.event(Event::SnapshotDiscarded { last });
        }
        // Committed entries are in the leader's log, so that the logs agree up to here.
        let match_index = commit.min(state.log().persisted());
        let outcome = AppendOutcome::Matched { match_index };
        respond_to_append(state, leader, round, outcome, DependsOn::HardState);
        return Ok(());
    }
    if state.log().term_at(commit).is_none_or(|committed| committed > last.term) {
        return Err(MessageRefusal::ConflictsWithCommitted);
    }
    state.install_snapshot(last, (membership_index, membership));
    state.agreement.on_match(last.index, state.commit_index());
    state.term.on_leader_commit(last.index);
    let outcome = AppendOutcome::Matched { match_index: last.index };
    respond_to_append(state, leader, round, outcome, DependsOn::HardStateAndLog);
    Ok(())
}

/// Checks that the log agrees with the leader's up to the new entries, appends those that are
/// missing, and responds.
fn append_to_log(
    state: &mut NodeState,
    leader: NodeId,
    append: AppendEntries,
) -> Result<(), MessageRefusal> {
    let AppendEntries { slice, commit, round } = append;
    let (prev, last_new) = (slice.prev(), slice.last_index());
    let mut entries = slice.into_entries();
    let base = state.log().terms().base();
    if prev.index < base.index {
        // Compacted entries are committed, so they agree; only those after them are compared.
        if entries.iter().any(|entry| entry.index() == base.index && entry.id != base) {
            return Err(MessageRefusal::ConflictsWithCommitted);
        }
        let before = entries.partition_point(|entry| entry.index() <= base.index);
        entries = entries.part(before..entries.len());
    } else if !state.log().terms().contains(prev) {
        state.term.on_leader_commit(commit);
        reject_append(state, leader, prev, round);
        return Ok(());
    }
    let known = entries.iter().take_while(|entry| state.log().terms().contains(entry.id)).count();
    if let Some(first_new) = entries.get(known) {
        let from = first_new.index();
        if from <= state.commit_index() {
            return Err(MessageRefusal::ConflictsWithCommitted);
        }
        if state.log().term_at(from.previous()).is_none_or(|before| before > first_new.term()) {
            return Err(MessageRefusal::ConflictsWithCommitted);
        }
        if from <= state.log().last().index {
            state.truncate_from(from);
        }
    }
    state.term.on_leader_commit(commit);
    let appends_anything = known < entries.len();
    state.append_all(if known == 0 { entries } else { entries.part(known..entries.len()) });
    state.agreement.on_match(last_new, state.commit_index());
    // A delayed append may end before the commit index or before the end of the log.
    state.commit_to(commit.min(last_new).min(state.log().last().index));
    let (match_index, depends_on) = if appends_anything {
        (last_new, DependsOn::HardStateAndLog)
    } else {
        // Only entries that are durable by now, so that the response to a heartbeat never waits for
        // the disk. Entries that are still being persisted are acknowledged by the response to the
        // append that carried them.
        let agreed = last_new.max(base.index.min(state.commit_index()));
        (agreed.min(state.log().persisted()), DependsOn::HardState)
    };
    respond_to_append(state, leader, round, AppendOutcome::Matched { match_index }, depends_on);
    Ok(())
}

/// Responds that the log has no entry like `prev`, with a hint where the logs may agree.
fn reject_append(state: &mut NodeState, leader: NodeId, prev: LogId, round: Round) {
    let agreeing = state.log().terms().highest_at_most(prev.index, prev.term);
    // Only a request of an older term is rejected although its prev is before the base. Nothing is
    // known then of the logs, and a hint is never after the rejected index.
    let hint = if agreeing.index > prev.index { LogId::ORIGIN } else { agreeing };
    let outcome = AppendOutcome::Rejected {
        prev_index: prev.index,
        last_index: state.log().last().index,
        hint,
    };
    respond_to_append(state, leader, round, outcome, DependsOn::HardState);
}

/// Responds to an append of an older term: the term of the response deposes its sender. The
/// response carries no round, because its receiver may lead the current term by now and must not
/// mistake it for a response to a round of that term.
pub(crate) fn reject_stale_append(state: &mut NodeState, from: NodeId, append: &AppendEntries) {
    reject_append(state, from, append.prev(), Round::NONE);
}

/// Responds to a snapshot of an older term, as to an append.
pub(crate) fn reject_stale_snapshot(
    state: &mut NodeState,
    from: NodeId,
    install: &InstallSnapshot,
) {
    reject_append(state, from, install.last, Round::NONE);
}

fn respond_to_append(
    state: &mut NodeState,
    leader: NodeId,
    round: Round,
    outcome: AppendOutcome,
    depends_on: DependsOn,
) {
    let response = Body::AppendEntriesResponse(AppendEntriesResponse { round, outcome });
    state.send_when_durable(leader, response, depends_on);
}
