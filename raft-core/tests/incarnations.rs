//! Nodes that lost their disks: which votes, acknowledgements and requests of another incarnation
//! count.

use std::time::Duration;

use raft_core::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Body, Incarnation, Input, LogId, LogIndex,
    LogSlice, Membership, MembershipChange, MembershipRequest, MessageRefusal, NodeId, PreVote,
    PreVoteResponse, RequestId, RequestVote, RequestVoteResponse, RoleKind, Round, Term,
    TimeoutNow, Timestamp,
};

use crate::single::{Single, append_of, entry, pinned};

fn vote_request(last_log: LogId) -> Body {
    Body::RequestVote(RequestVote { last_log, leadership_transfer: false })
}

const GRANTED: Body = Body::RequestVoteResponse(RequestVoteResponse { granted: true });
const DENIED: Body = Body::RequestVoteResponse(RequestVoteResponse { granted: false });

/// Its own configuration may be old. A candidate whose log is newer may hold the one that admits the
/// node, and may need its vote; the candidate itself decides whether that counts.
#[test]
fn node_that_is_not_admitted_votes_only_for_candidates_with_a_newer_log() {
    let not_admitted = || {
        let mut node = Single::of_incarnation(2, pinned(&[(1, 1), (2, 1), (3, 1)]));
        node.receive(2, 1, append_of(entry(1)));
        node
    };
    // Without recent contact to its leader it may vote for another node.
    let later = Timestamp(0).after(Duration::from_secs(10));
    let mut node = not_admitted();
    node.receive_at(later, 2, 2, vote_request(entry(1)));
    assert_eq!(node.sent().collect::<Vec<_>>(), [&DENIED], "the log of the candidate is no newer");
    let mut node = not_admitted();
    node.receive_at(later, 2, 2, vote_request(entry(2)));
    assert_eq!(node.sent().collect::<Vec<_>>(), [&GRANTED]);
    let mut node = not_admitted();
    node.step(later, Input::Campaign);
    assert_eq!(node.node.role(), RoleKind::Follower, "it does not campaign");
}

#[test]
fn votes_of_an_incarnation_that_is_not_admitted_do_not_count() {
    let mut node = Single::new(pinned(&[(1, 1), (2, 1), (3, 1)]));
    node.step(Timestamp(0), Input::Campaign);
    let pre_vote = PreVoteResponse { campaign_term: Term(1), granted: true };
    let not_admitted =
        MessageRefusal::SenderNotAdmitted { sender: Incarnation(2), admitted: Incarnation(1) };
    let refused = Some(not_admitted);
    let superseded =
        Some(MessageRefusal::SupersededSender { sender: Incarnation(0), current: Incarnation(1) });
    for (incarnation, refusal) in [(2, refused), (0, superseded)] {
        node.receive_from((2, incarnation), 0, Body::PreVoteResponse(pre_vote));
        assert_eq!(node.refusal(), refusal);
        assert_eq!(node.node.role(), RoleKind::PreCandidate);
    }
    node.receive(2, 0, Body::PreVoteResponse(pre_vote));
    assert_eq!(node.node.role(), RoleKind::Candidate);
    node.receive_from((2, 2), 1, GRANTED);
    assert_eq!((node.node.role(), node.refusal()), (RoleKind::Candidate, refused));
    node.receive(2, 1, GRANTED);
    assert_eq!(node.node.role(), RoleKind::Leader);
    let outcome = AppendOutcome::Matched { match_index: LogIndex(1) };
    let matched = AppendEntriesResponse { round: Round(1), outcome };
    node.receive_from((2, 2), 1, Body::AppendEntriesResponse(matched));
    assert_eq!((node.node.status().commit_index, node.refusal()), (LogIndex(0), refused));
    node.receive(2, 1, Body::AppendEntriesResponse(matched));
    assert_eq!(node.node.status().commit_index, LogIndex(1));
}

/// A node with a newer log may hold its own admission, so its requests are accepted. Here that
/// admission is not in force, and a later leader may never commit it.
#[test]
fn votes_do_not_count_because_a_request_of_the_same_incarnation_was_accepted() {
    let mut node = Single::new(pinned(&[(1, 1), (2, 1), (3, 1)]));
    let request = PreVote { campaign_term: Term(2), last_log: entry(1) };
    node.receive_from((2, 2), 1, Body::PreVote(request));
    assert_eq!(node.refusal(), None);
    node.step(Timestamp(0), Input::Campaign);
    let pre_vote = PreVoteResponse { campaign_term: Term(2), granted: true };
    node.receive_from((2, 2), 1, Body::PreVoteResponse(pre_vote));
    let (sender, admitted) = (Incarnation(2), Incarnation(1));
    assert_eq!(node.refusal(), Some(MessageRefusal::SenderNotAdmitted { sender, admitted }));
    assert_eq!(node.node.role(), RoleKind::PreCandidate);
}

/// The number of a successor is lower if its clock was early.
#[test]
fn voter_with_an_old_configuration_follows_a_successor_with_a_lower_number() {
    let append = || {
        let slice = LogSlice::empty(entry(1));
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex(0), round: Round(1) })
    };
    let only_met = Membership::of_voters([1, 2, 3].map(NodeId));
    for membership in [pinned(&[(1, 1), (2, 5), (3, 1)]), only_met] {
        let mut node = Single::new(membership);
        node.receive_from((2, 5), 1, append_of(entry(1)));
        node.receive_from((2, 4), 1, append());
        assert!(node.refusal().is_some(), "no later configuration has this term");
        node.receive_from((2, 4), 2, append());
        assert_eq!((node.refusal(), node.node.term()), (None, Term(2)));
    }
}

#[test]
fn request_of_a_predecessor_with_a_higher_number_does_not_exclude_the_admitted_voter() {
    let mut node = Single::new(pinned(&[(1, 1), (2, 1), (3, 1)]));
    let request = PreVote { campaign_term: Term(2), last_log: entry(1) };
    node.receive_from((2, 2), 1, Body::PreVote(request));
    node.step(Timestamp(0), Input::Campaign);
    let pre_vote = PreVoteResponse { campaign_term: Term(2), granted: true };
    node.receive_from((2, 1), 1, Body::PreVoteResponse(pre_vote));
    assert_eq!((node.refusal(), node.node.role()), (None, RoleKind::Candidate));
}

/// A voter with an old configuration follows a leader whose incarnation it does not know: only so it
/// receives the configuration that admits it. If the sender cannot hold a later one, it is refused.
#[test]
fn requests_of_a_later_incarnation_need_a_log_that_may_hold_its_admission() {
    let holds_entry_1 = || {
        let mut node = Single::new(pinned(&[(1, 1), (2, 1), (3, 1)]));
        node.receive(3, 1, append_of(entry(1)));
        // It has lost contact to that leader, and would follow another one.
        node.step(Timestamp(0), Input::Campaign);
        node
    };
    let refused = Some(MessageRefusal::SenderNotAdmitted {
        sender: Incarnation(2),
        admitted: Incarnation(1),
    });
    let append = || {
        let slice = LogSlice::empty(entry(1));
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex(0), round: Round(1) })
    };
    let timeout_now = |term| {
        let last_log = LogId::new(Term(term), LogIndex(1));
        Body::TimeoutNow(TimeoutNow { last_log })
    };
    let pre_vote = |last_log| Body::PreVote(PreVote { campaign_term: Term(3), last_log });
    for (term, body, expected) in [
        (1, append(), refused),
        (2, append(), None),
        (1, timeout_now(1), refused),
        (2, timeout_now(2), None),
        (2, vote_request(entry(1)), refused),
        (2, vote_request(entry(2)), None),
        (2, pre_vote(entry(1)), refused),
        (2, pre_vote(entry(2)), None),
    ] {
        let mut node = holds_entry_1();
        let shown = format!("{body:?} in term {term}");
        node.receive_from((2, 2), term, body);
        assert_eq!(node.refusal(), expected, "{shown}");
        let now_in = if expected.is_some() { 1 } else { term };
        assert_eq!(node.node.term(), Term(now_in), "{shown}");
    }
}

/// hashicorp/raft #526: with an equal log a candidate has the same configuration, in which it does not
/// vote. With a newer log it may hold one in which it does.
#[test]
fn candidate_that_does_not_vote_here_needs_a_newer_log() {
    let holds_entry_1 = || {
        let mut node = Single::new(pinned(&[(1, 1), (2, 1), (3, 1)]));
        node.receive(2, 1, append_of(entry(1)));
        node.step(Timestamp(0), Input::Campaign);
        node
    };
    let mut node = holds_entry_1();
    node.receive(9, 5, vote_request(entry(1)));
    let refusal = MessageRefusal::CandidateNotAVoter { version: LogIndex::ZERO };
    assert_eq!((node.refusal(), node.node.term()), (Some(refusal), Term(1)));
    let mut node = holds_entry_1();
    node.receive(9, 5, vote_request(entry(2)));
    assert_eq!(node.sent().collect::<Vec<_>>(), [&GRANTED]);
}

/// The leader of a cluster of one, with an empty entry that is committed.
fn single_leader(membership: Membership) -> Single {
    let mut node = Single::new(membership);
    let deadline = node.node.deadline();
    node.step(deadline, Input::Tick);
    assert_eq!(node.node.status().commit_index, LogIndex(1));
    node
}

fn change(node: &mut Single, id: u64, change: MembershipChange) {
    let request = MembershipRequest { id: RequestId(id), change, if_version: None };
    node.step(Timestamp(0), Input::ChangeMembership(request));
}

#[test]
fn change_of_the_record_does_not_fail_a_promotion_that_waits() {
    let mut node = single_leader(pinned(&[(1, 1)]));
    let info = raft_core::MemberInfo { incarnation: Some(Incarnation(1)), ..<_>::default() };
    change(&mut node, 1, MembershipChange::AddLearner { node: NodeId(2), info });
    let request = |id, change, if_version| {
        Input::ChangeMembership(MembershipRequest { id: RequestId(id), change, if_version })
    };
    let when = raft_core::PromoteWhen::CaughtUp;
    let promotion = MembershipChange::Promote { node: NodeId(2), when };
    node.step(Timestamp(0), request(2, promotion, Some(LogIndex(2))));

    let late = Timestamp(0).after(Duration::from_secs(60));
    let matched = |index| {
        let outcome = AppendOutcome::Matched { match_index: LogIndex(index) };
        Body::AppendEntriesResponse(AppendEntriesResponse { round: Round(2), outcome })
    };
    node.receive_at(late, 2, 1, matched(0));
    node.step(late, request(3, MembershipChange::set_record(&<_>::default()), None));
    assert!(node.node.membership().has_record());
    // The first round of catching up took too long.
    node.receive_at(late, 2, 1, matched(3));
    node.receive_at(late, 2, 1, matched(3));
    assert!(node.node.membership().voters.contains(&NodeId(2)));
}

/// raft-rs #571, etcd raft #349, openraft #584: a node that is removed and added again begins a
/// replication session. What it acknowledged before counts for nothing, also under the same
/// incarnation.
#[test]
fn response_to_a_round_before_the_session_counts_for_nothing() {
    let learners = [NodeId(2)].into();
    let mut node = single_leader(Membership { learners, ..pinned(&[(1, 1)]) });
    let matched = |round| {
        let outcome = AppendOutcome::Matched { match_index: LogIndex(1) };
        Body::AppendEntriesResponse(AppendEntriesResponse { round: Round(round), outcome })
    };
    let match_index = |node: &Single| node.node.status().progress[&NodeId(2)].match_index;
    node.receive(2, 1, matched(1));
    assert_eq!(match_index(&node), LogIndex(1));
    change(&mut node, 1, MembershipChange::Remove { node: NodeId(2) });
    let info = raft_core::MemberInfo::default();
    change(&mut node, 2, MembershipChange::AddLearner { node: NodeId(2), info });
    assert_eq!(match_index(&node), LogIndex(0));
    let round_of_session = node.sent().find_map(|body| {
        if let Body::AppendEntries(append) = body { Some(append.round) } else { None }
    });
    let first = round_of_session.expect("the learner receives an append").get();
    assert!(first > 1);
    for late in 1..first {
        node.receive(2, 1, matched(late));
        assert_eq!(match_index(&node), LogIndex(0), "round {late}");
    }
    node.receive(2, 1, matched(first));
    assert_eq!(match_index(&node), LogIndex(1));
}

/// Otherwise its empty successor could elect a voter that has never met it, and that lacks what it has acknowledged.
#[test]
fn promotion_before_the_next_heartbeat_pins_the_new_voter() {
    let learners = [NodeId(2)].into();
    let mut node = single_leader(Membership { learners, ..pinned(&[(1, 1)]) });
    let outcome = AppendOutcome::Matched { match_index: LogIndex(1) };
    let matched = AppendEntriesResponse { round: Round(1), outcome };
    node.receive_from((2, 7), 1, Body::AppendEntriesResponse(matched));
    let when = raft_core::PromoteWhen::Now;
    change(&mut node, 1, MembershipChange::Promote { node: NodeId(2), when });
    let membership = node.node.membership();
    assert!(membership.is_voter(NodeId(2)));
    assert_eq!(membership.incarnation(NodeId(2)), Some(Incarnation(7)));
}

/// The node with the next incarnation lacks what its predecessor has acknowledged.
#[test]
fn acknowledgements_of_a_predecessor_do_not_count() {
    let learners = [NodeId(2)].into();
    let mut node = single_leader(Membership { learners, ..Membership::of_voters([NodeId(1)]) });
    let outcome = AppendOutcome::Matched { match_index: LogIndex(1) };
    let matched = AppendEntriesResponse { round: Round(1), outcome };
    for (incarnation, match_index) in [(7, 1), (8, 0)] {
        node.receive_from((2, incarnation), 1, Body::AppendEntriesResponse(matched));
        let progress = node.node.status().progress[&NodeId(2)];
        assert_eq!(progress.match_index, LogIndex(match_index), "incarnation {incarnation}");
    }
}

/// A member whose incarnation is not pinned could lose its disk without a trace: the leader pins what
/// it has met, itself included, once it has committed in its term.
#[test]
fn leader_pins_the_incarnations_that_it_has_met() {
    let learners = [NodeId(2), NodeId(3)].into();
    let mut node = single_leader(Membership { learners, ..Membership::of_voters([NodeId(1)]) });
    let outcome = AppendOutcome::Matched { match_index: LogIndex(1) };
    let matched = AppendEntriesResponse { round: Round(1), outcome };
    node.receive_from((2, 7), 1, Body::AppendEntriesResponse(matched));
    let pinned = |node: &Single, member| node.node.status().membership.incarnation(NodeId(member));
    assert_eq!(pinned(&node, 1), None);
    let deadline = node.node.deadline();
    node.step(deadline, Input::Tick);
    let all = [1, 2, 3].map(|member| pinned(&node, member));
    assert_eq!(all, [Some(Incarnation(1)), Some(Incarnation(7)), None], "node 3 is not known");
    node.receive_from((2, 8), 1, Body::AppendEntriesResponse(matched));
    let (sender, admitted) = (Incarnation(8), Incarnation(7));
    assert_eq!(node.refusal(), Some(MessageRefusal::SenderNotAdmitted { sender, admitted }));
}
