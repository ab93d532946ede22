//! Received messages: checked, sorted by term, and passed to the handler of the role.

use super::vote_refusal::vote_refusal;
use crate::event::{Event, RoleCause};
use crate::explain::VoteRefusal;
use crate::message::{
    AppendEntries, AppendEntriesResponse, Body, DeclineReason, InstallSnapshot, Message,
    MessageRefusal, PreVote, PreVoteResponse, Propose, ProposeResponse, ReadIndex,
    ReadIndexResponse, RequestVote, RequestVoteResponse, TimeoutNow, TimeoutNowResponse,
};
use crate::role::{Role, Transition, reject_stale_append, reject_stale_snapshot};
use crate::state::{DependsOn, IncarnationChange, NodeState};
use crate::types::{LogId, NodeId, Term};

/// Checks a message and passes it to its handler. A refused message is reported in an event. It
/// gets no response and does not change the log; if it passes `check`, its term may still take
/// effect.
pub(super) fn on_message(
    role: &mut Role,
    state: &mut NodeState,
    message: Message,
) -> Option<Transition> {
    let (from, kind) = (message.from, message.body().kind());
    match receive(role, state, message) {
        Ok(next) => next,
        Err(reason) => {
            let membership = state.memberships.current();
            state.observations.on_refused_message(from, membership, reason, state.now());
            state.effects.event(Event::MessageRefused { from, kind, reason });
            None
        }
    }
}

fn receive(
    role: &mut Role,
    state: &mut NodeState,
    message: Message,
) -> Result<Option<Transition>, MessageRefusal> {
    check(role, state, &message)?;
    let from = message.from;
    state.observations.on_message(from, state.memberships.current(), state.now());
    let (term, body) = message.rpc.into_parts();
    let mut next = None;
    match body {
        Body::PreVote(request) => {
            check_candidate(state, from, request.last_log)?;
            on_pre_vote(role, state, from, term, request);
        }
        Body::PreVoteResponse(response) => {
            next = on_pre_vote_response(role, state, from, term, response);
        }
        Body::RequestVote(request) => {
            check_candidate(state, from, request.last_log)?;
            next = on_request_vote(role, state, from, term, request);
        }
        Body::RequestVoteResponse(response) => {
            next = on_request_vote_response(role, state, from, term, response);
        }
        Body::AppendEntries(append) => on_append_entries(role, state, from, term, append)?,
        Body::AppendEntriesResponse(response) => {
            next = on_append_response(role, state, from, term, response)?;
        }
        Body::TimeoutNow(request) => next = on_timeout_now(role, state, from, term, request)?,
        Body::TimeoutNowResponse(response) => {
            on_timeout_now_response(role, state, from, term, response);
        }
        Body::ReadIndex(request) => on_read_index(role, state, from, term, request),
        Body::ReadIndexResponse(response) => {
            on_read_index_response(role, state, from, term, response);
        }
        Body::InstallSnapshot(install) => on_install_snapshot(role, state, from, term, install)?,
        Body::Propose(propose) => on_propose(role, state, from, term, propose),
        Body::ProposeResponse(response) => {
            on_propose_response(role, state, from, term, response);
        }
    }
    Ok(next)
}

/// Checks that the message is addressed to this node, and that its sender runs with the latest
/// incarnation of that peer.
fn check(role: &mut Role, state: &mut NodeState, message: &Message) -> Result<(), MessageRefusal> {
    message.check_envelope(&state.config().identity)?;
    let had_leader = state.voting().has_had_leader();
    let (membership, last) = (state.memberships.current(), state.log().last());
    match state.incarnations.record(message, membership, last, had_leader)? {
        IncarnationChange::None => {}
        IncarnationChange::Superseded => {
            if let Role::Leader(leader) = role {
                leader.on_new_incarnation(state, message.from);
            }
        }
    }
    Ok(())
}

/// Checks that a candidate votes in the configuration in force, or may hold a later one (see
/// `Voting::may_vote_for`). The term of another candidate has no effect either: a removed node
/// that does not know of its removal must not depose leaders.
fn check_candidate(
    state: &NodeState,
    candidate: NodeId,
    last_log: LogId,
) -> Result<(), MessageRefusal> {
    if state.voting().is_possible_voter(candidate, last_log) {
        Ok(())
    } else {
        Err(MessageRefusal::CandidateNotAVoter { version: state.memberships.version() })
    }
}

/// Responds whether this node would vote for the sender (thesis §9.6). The only possible change is
/// that the node follows the sender into a later term.
fn on_pre_vote(role: &mut Role, state: &mut NodeState, from: NodeId, term: Term, request: PreVote) {
    let (protected, campaigned) = (role.protects_leader(state, from), role.is_campaigning());
    if term > state.term() && !protected {
        // There is no leader, and the sender is in a later term. Without this a node with a later
        // term and a shorter log and one with an earlier term and a longer log block each other.
        role.follow_later_term(state, term);
    }
    let outranks = !protected && state.outranks(from, request.last_log);
    // A vote of this node would not become durable while its disk is stalled.
    let granted = !protected
        && !state.storage_is_stalled()
        && request.campaign_term > state.term()
        && state.voting().may_vote_for(from, request.last_log)
        && !outranks;
    if outranks {
        state.candidacy.on_candidate_behind(state.now());
    } else if !granted {
        on_candidate_refused(role, state, (from, request.last_log), protected, campaigned);
    }
    // A refusal carries this node's term: a sender in an earlier one follows.
    let response = PreVoteResponse { campaign_term: request.campaign_term, granted };
    state.send_when_durable(from, Body::PreVoteResponse(response), DependsOn::HardState);
}

fn on_pre_vote_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: PreVoteResponse,
) -> Option<Transition> {
    if term > state.term() {
        on_vote_in_later_term(role, state, term);
        return None;
    }
    // A response of an earlier term still shows how its sender would vote.
    match role {
        Role::PreCandidate(candidate) => candidate.on_pre_vote_response(state, from, response),
        // Without a request of the leader it has no effect: a grant that arrives after the election
        // that it is for must not start another (openraft's PR 1839).
        Role::Follower(follower) => follower.on_pre_vote_response(state, from, response),
        Role::Candidate(_) => None,
        Role::Leader(leader) => {
            leader.on_pre_vote_response(state, from, response);
            None
        }
    }
}

fn on_request_vote(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    request: RequestVote,
) -> Option<Transition> {
    let campaigned = role.is_campaigning();
    if term > state.term() {
        if role.protects_leader(state, from) && !request.leadership_transfer {
            // Neither term nor vote changes: the leader is not disturbed (thesis §4.2.3).
            let reason = VoteRefusal::LeaderInContact;
            state.observations.on_refused_candidate(from, reason, state.now());
            return None;
        }
        role.follow_later_term(state, term);
        if request.leadership_transfer {
            state.failed_leaderships.on_successor(from);
        }
    }
    let may_vote = match state.term.voted_for() {
        Some(voted) => voted == from,
        None => state.leader().is_none(),
    };
    let is_withheld =
        state.vote_withholding.applies_to(from, state.now()) && !request.leadership_transfer;
    let granted = term == state.term()
        && may_vote
        && !is_withheld
        && state.voting().may_vote_for(from, request.last_log);
    let mut next = None;
    if granted {
        state.term.vote_for(from);
        match role {
            Role::Follower(follower) => follower.on_vote_granted(state),
            Role::PreCandidate(_) => {
                let cause = RoleCause::VoteGranted;
                next = Some(Transition::Follower { leader: None, cause });
            }
            // Both voted for themselves in this term.
            Role::Candidate(_) | Role::Leader(_) => {}
        }
    } else {
        on_candidate_refused(role, state, (from, request.last_log), is_withheld, campaigned);
    }
    let response = Body::RequestVoteResponse(RequestVoteResponse { granted });
    state.send_when_durable(from, response, DependsOn::HardState);
    next
}

/// This node did not grant a vote or pre-vote. If it `campaigned` itself, it does so again soon.
fn on_candidate_refused(
    role: &mut Role,
    state: &mut NodeState,
    (candidate, last_log): (NodeId, LogId),
    is_protected: bool,
    campaigned: bool,
) {
    let reason = vote_refusal(state, candidate, last_log, is_protected);
    state.observations.on_refused_candidate(candidate, reason, state.now());
    if matches!(reason, VoteRefusal::LogBehind { .. }) {
        state.candidacy.on_candidate_behind(state.now());
        if let Role::Follower(follower) = role {
            follower.on_candidate_behind(state, candidate, last_log);
        }
    }
    if campaigned {
        role.campaign_soon(state);
    }
}

fn on_request_vote_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: RequestVoteResponse,
) -> Option<Transition> {
    if term > state.term() {
        on_vote_in_later_term(role, state, term);
        return None;
    }
    if term < state.term() {
        return None;
    }
    match role {
        Role::Candidate(candidate) => candidate.on_request_vote_response(state, from, response),
        Role::PreCandidate(candidate) => candidate.on_late_vote_response(state, from, response),
        Role::Follower(_) | Role::Leader(_) => None,
    }
}

/// A voter is in a later term than the campaign that it responds to, and this node follows. It
/// campaigns again soon, since the other voters may grant it in that term.
fn on_vote_in_later_term(role: &mut Role, state: &mut NodeState, term: Term) {
    let campaigned = role.is_campaigning();
    role.follow_later_term(state, term);
    if campaigned {
        role.campaign_soon(state);
    }
}

fn on_append_entries(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    append: AppendEntries,
) -> Result<(), MessageRefusal> {
    if term < state.term() {
        reject_stale_append(state, from, &append);
        return Ok(());
    }
    if term > state.term() {
        role.follow_later_term(state, term);
    }
    if role.is_campaigning() && !state.term.is_contact(&append, state.log()) {
        return Err(MessageRefusal::LateAppend);
    }
    let follower = role.follow_leader(state, from).ok_or(MessageRefusal::SecondLeader)?;
    follower.on_append_entries(state, from, append)
}

fn on_install_snapshot(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    install: InstallSnapshot,
) -> Result<(), MessageRefusal> {
    if term < state.term() {
        reject_stale_snapshot(state, from, &install);
        return Ok(());
    }
    if term > state.term() {
        role.follow_later_term(state, term);
    }
    let follower = role.follow_leader(state, from).ok_or(MessageRefusal::SecondLeader)?;
    follower.on_install_snapshot(state, from, install)
}

fn on_append_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: AppendEntriesResponse,
) -> Result<Option<Transition>, MessageRefusal> {
    // A follower that has lost its vote may not know that. It campaigns in vain, in later and later
    // terms, and only the leader of a term after those can send it the configuration that ends this.
    let campaigns_in_vain =
        term > state.term() && role.as_leader().is_some() && !state.membership().is_voter(from);
    if !is_current_response(role, state, term) {
        if campaigns_in_vain {
            role.campaign_soon(state);
        }
        return Ok(None);
    }
    match role {
        Role::Leader(leader) => leader.on_append_response(state, from, response),
        Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => Ok(None),
    }
}

/// The leader transfers its leadership to this node (thesis §3.10). Only the leader of the current
/// term can: a late message of an earlier term has no effect, and neither has one whose term this
/// node has no leader in (it restarted, or campaigns already).
fn on_timeout_now(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    request: TimeoutNow,
) -> Result<Option<Transition>, MessageRefusal> {
    if term > state.term() {
        role.follow_later_term(state, term);
    }
    if term < state.term() {
        return Ok(None);
    }
    match state.leader() {
        Some(leader) if leader == from => {}
        Some(_) => return Err(MessageRefusal::SecondLeader),
        None => return Ok(None),
    }
    let reason = if !state.voting().may_campaign() {
        DeclineReason::NotVoter
    } else if state.storage_is_stalled() || state.restore.is_in_progress() {
        // Of the reasons that every release knows, the one that applies: it will be gone later.
        DeclineReason::StorageStalled
    } else if state.log().last() == request.last_log {
        // Only a follower knows a leader.
        return Ok(match role {
            Role::Follower(follower) => follower.on_timeout_now(state, from, request),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        });
    } else {
        // The leader gave up and accepts commands again, or this node lost entries at a restart.
        return Ok(None);
    };
    let response = Body::TimeoutNowResponse(TimeoutNowResponse { reason });
    state.send_when_durable(from, response, DependsOn::HardState);
    Ok(None)
}

fn on_timeout_now_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: TimeoutNowResponse,
) {
    if !is_current_response(role, state, term) {
        return;
    }
    match role {
        Role::Leader(leader) => leader.on_transfer_declined(state, from, response.reason),
        Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
    }
}

/// Only the leader of the sender's term responds: reads of a follower of an earlier leader end when
/// the follower learns of the next term.
fn on_read_index(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    request: ReadIndex,
) {
    if term > state.term() {
        role.follow_later_term(state, term);
    }
    match role {
        Role::Leader(leader) if term == state.term() => {
            leader.on_read_index(state, from, request.id);
        }
        Role::Leader(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
    }
}

fn on_read_index_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: ReadIndexResponse,
) {
    if !is_current_response(role, state, term) {
        return;
    }
    match role {
        Role::Follower(follower) => follower.on_read_index_response(state, from, response),
        Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {}
    }
}

/// Only the leader of the sender's term appends forwarded commands: the sender waits for entries of
/// that term.
fn on_propose(role: &mut Role, state: &mut NodeState, from: NodeId, term: Term, propose: Propose) {
    if term > state.term() {
        role.follow_later_term(state, term);
    }
    match role {
        Role::Leader(leader) if term == state.term() => leader.on_forwarded(state, from, propose),
        Role::Leader(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
    }
}

fn on_propose_response(
    role: &mut Role,
    state: &mut NodeState,
    from: NodeId,
    term: Term,
    response: ProposeResponse,
) {
    if !is_current_response(role, state, term) {
        return;
    }
    match role {
        Role::Follower(follower) => follower.on_propose_response(state, from, response),
        Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {}
    }
}

/// Whether a response belongs to the current term. One of an older term has no effect; one of a
/// later term makes this node follow.
fn is_current_response(role: &mut Role, state: &mut NodeState, term: Term) -> bool {
    if term > state.term() {
        role.follow_later_term(state, term);
        return false;
    }
    term == state.term()
}
