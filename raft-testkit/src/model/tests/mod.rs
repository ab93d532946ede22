//! Each action is possible in the smallest state that permits it, and not without any of its
//! preconditions.

mod leading;
mod steps;

use bytes::Bytes;
use raft_core::{
    AppendEntries, Entry, Incarnation, LogId, LogIndex, LogSlice, Membership, NodeId, PreVote,
    PreVoteResponse, RequestVote, RequestVoteResponse, Round, Term,
};

use super::action::Possible;
use super::server::{Disk, Peer, Server};

pub(super) fn id(index: u64, term: u64) -> LogId {
    LogId::new(Term(term), LogIndex(index))
}

pub(super) fn command(index: u64, term: u64) -> Entry {
    Entry::command(id(index, term), Bytes::from(format!("add {index}")))
}

pub(super) const fn peer(node: u64) -> Peer {
    (NodeId(node), Incarnation(1))
}

/// An append with the entries of these terms after `prev`.
pub(super) fn append(prev: LogId, terms: &[u64], commit: u64) -> AppendEntries {
    let entries = (prev.index.get() + 1..).zip(terms);
    let entries = entries.map(|(index, &term)| command(index, term)).collect();
    let slice = LogSlice::new(prev, entries).unwrap();
    AppendEntries { slice, commit: LogIndex(commit), round: Round(1) }
}

/// Node 1 of a cluster of three, with the entries of these terms, in the term of the last one. All of
/// that is on its disk.
pub(super) fn follower(terms: &[u64]) -> Server {
    let configuration = Membership::of_voters([1, 2, 3].map(NodeId));
    let mut server = Server::new(NodeId(1), Incarnation(1), Some(&configuration));
    server.update_term(Term(terms.last().copied().unwrap_or(0)));
    server.handle_append_entries(&append(LogId::ORIGIN, terms, 0)).unwrap();
    save(&mut server);
    server
}

/// The same node as a candidate of the next term, whose vote for itself is on its disk.
pub(super) fn candidate(terms: &[u64]) -> Server {
    let mut server = follower(terms);
    server.timeout(false, false).unwrap();
    save(&mut server);
    server
}

/// Everything is durable.
pub(super) fn save(server: &mut Server) {
    let Server { current_term, voted_for, log, .. } = server;
    server.disk = Disk { current_term: *current_term, voted_for: *voted_for, log: log.clone() };
    server.change = super::server::LogChange::default();
}

/// The action is not possible, for this reason.
#[track_caller]
pub(super) fn refused(action: Possible, precondition: &str) {
    let why = action.expect_err("the action is not possible").to_string();
    assert!(why.contains(precondition), "{why}");
}

const fn request(last_log: LogId) -> RequestVote {
    RequestVote { last_log, leadership_transfer: false }
}

#[test]
fn timeout_begins_a_term_with_a_vote_for_itself() {
    let mut server = follower(&[1, 2]);
    server.timeout(false, false).unwrap();
    assert_eq!((server.current_term, server.voted_for), (Term(3), Some(NodeId(1))));
    server.timeout(false, false).unwrap();
    assert_eq!(server.current_term, Term(4), "a candidate begins another term");

    let mut leader = leading::leader(&[1]);
    refused(leader.timeout(false, false), "does not lead");
}

#[test]
fn removed_server_campaigns_until_its_removal_is_committed() {
    let mut server = follower(&[1]);
    server.log.append(&Entry::membership(id(2, 1), Membership::of_voters([2, 3].map(NodeId))));
    server.clone().timeout(false, false).unwrap();
    server.commit_index = LogIndex(2);
    refused(server.timeout(false, false), "unless its removal is committed");
}

#[test]
fn server_begins_a_term_if_a_quorum_would_vote_for_it() {
    let request = PreVote { campaign_term: Term(2), last_log: id(1, 1) };
    let response = |term| PreVoteResponse { campaign_term: Term(term), granted: true };
    let mut server = follower(&[1]);
    server.request_pre_vote(request).unwrap();
    let later = PreVote { campaign_term: Term(3), ..request };
    refused(server.request_pre_vote(later), "for the next term");
    refused(leading::leader(&[1]).request_pre_vote(request), "does not lead");
    refused(server.timeout(false, true), "a quorum would vote");
    server.count_pre_vote(peer(2), response(1));
    refused(server.timeout(false, true), "a quorum would vote");
    server.count_pre_vote(peer(2), response(2));
    server.timeout(false, true).unwrap();
    refused(server.timeout(false, true), "a quorum would vote");

    let mut voter = follower(&[1, 1]);
    voter.consider_pre_vote(NodeId(2), request);
    refused(voter.respond_to_pre_candidate(NodeId(2), response(2)), "would vote for");
    voter.consider_pre_vote(NodeId(2), PreVote { last_log: id(2, 1), ..request });
    voter.respond_to_pre_candidate(NodeId(2), response(2)).unwrap();
    refused(voter.respond_to_pre_candidate(NodeId(2), response(1)), "in a later term");
}

#[test]
fn candidate_requests_votes_once_its_own_is_durable() {
    let server = candidate(&[1]);
    server.request_vote(request(id(1, 1))).unwrap();
    refused(server.request_vote(request(id(2, 1))), "last entry of its log");
    let transfer = RequestVote { leadership_transfer: true, ..request(id(1, 1)) };
    refused(server.request_vote(transfer), "the leader requested the campaign");
    refused(follower(&[1]).request_vote(request(id(1, 1))), "is a candidate");

    let mut server = follower(&[1]);
    server.timeout(true, true).unwrap();
    refused(server.request_vote(transfer), "own vote is on its disk");
    save(&mut server);
    server.request_vote(transfer).unwrap();
}

#[test]
fn server_votes_once_in_a_term_and_for_an_up_to_date_log() {
    let mut server = follower(&[1, 2, 2]);
    server.update_term(Term(4));
    refused(server.grant_vote(NodeId(2), request(id(2, 2))), "at least as up to date");
    refused(server.grant_vote(NodeId(2), request(id(9, 1))), "at least as up to date");
    server.grant_vote(NodeId(2), request(id(3, 2))).unwrap();
    server.grant_vote(NodeId(2), request(id(3, 2))).unwrap();
    refused(server.grant_vote(NodeId(3), request(id(1, 3))), "has not voted for another");
    server.update_term(Term(5));
    server.grant_vote(NodeId(3), request(id(1, 3))).unwrap();
}

#[test]
fn vote_leaves_the_server_once_it_is_durable() {
    let (granted, refusal) =
        (RequestVoteResponse { granted: true }, RequestVoteResponse { granted: false });
    let mut server = follower(&[1]);
    server.update_term(Term(2));
    refused(server.respond_to_candidate(NodeId(2), refusal), "the term is on the disk");
    save(&mut server);
    server.respond_to_candidate(NodeId(2), refusal).unwrap();
    server.grant_vote(NodeId(2), request(id(1, 1))).unwrap();
    refused(server.respond_to_candidate(NodeId(2), granted), "a granted vote is on the disk");
    save(&mut server);
    server.respond_to_candidate(NodeId(2), granted).unwrap();
    refused(server.respond_to_candidate(NodeId(3), granted), "a granted vote is on the disk");
}

#[test]
fn quorum_of_votes_elects_a_leader() {
    let mut server = candidate(&[1]);
    refused(server.become_leader(), "a quorum has voted");
    server.count_vote(peer(4));
    refused(server.become_leader(), "a quorum has voted");
    server.count_vote(peer(2));
    server.become_leader().unwrap();
    refused(server.become_leader(), "is a candidate");

    let mut server = follower(&[1]);
    server.timeout(false, false).unwrap();
    server.count_vote(peer(2));
    refused(server.become_leader(), "a quorum has voted");
    server.count_vote(peer(3));
    server.become_leader().expect("two others are a quorum without the server's own vote");
}

#[test]
fn votes_of_another_incarnation_do_not_count() {
    let mut server = candidate(&[]);
    let mut configuration = Membership::of_voters([1, 2, 3].map(NodeId));
    configuration.nodes.entry(NodeId(2)).or_default().incarnation = Some(Incarnation(2));
    server.log.append(&Entry::membership(id(1, 0), configuration));
    server.count_vote(peer(2));
    refused(server.become_leader(), "a quorum has voted");
    server.count_vote((NodeId(2), Incarnation(2)));
    server.become_leader().unwrap();
}

/// Raft figure 7: the logs of followers and what the entries of a leader make of them.
#[test]
fn append_removes_what_conflicts_and_nothing_else() {
    let terms = |server: &Server| -> Vec<u64> {
        server.log.entries_from(LogIndex(1)).iter().map(|entry| entry.term().get()).collect()
    };
    let after = |log: &[u64], prev, entries: &[u64]| {
        let mut server = follower(log);
        server.handle_append_entries(&append(prev, entries, 0)).unwrap();
        terms(&server)
    };
    assert_eq!(after(&[1, 1], id(2, 1), &[3]), [1, 1, 3]);
    assert_eq!(after(&[1], id(2, 1), &[3]), [1], "it lacks prevLogIndex");
    assert_eq!(after(&[1, 2], id(2, 1), &[3]), [1, 2], "it has another entry at prevLogIndex");
    assert_eq!(after(&[1, 2, 2], id(1, 1), &[3]), [1, 3], "the conflicting suffix is removed");
    assert_eq!(after(&[1, 1, 1], id(1, 1), &[1]), [1, 1, 1], "a late append removes nothing");
}

#[test]
fn follower_commits_no_more_than_it_has_compared() {
    let mut server = follower(&[1, 1, 1]);
    server.handle_append_entries(&append(id(1, 1), &[1], 9)).unwrap();
    assert_eq!(server.commit_index, LogIndex(2));
    server.handle_append_entries(&append(id(3, 1), &[], 1)).unwrap();
    assert_eq!(server.commit_index, LogIndex(2), "it never falls");
    let mut leader = leading::leader(&[1]);
    refused(leader.handle_append_entries(&append(id(1, 1), &[], 0)), "does not lead the term");
}
