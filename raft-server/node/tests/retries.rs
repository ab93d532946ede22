//! Requests that wait for a leader, batches, and events as text.

use std::time::Duration;

use raft_core::{FollowerProposals, FollowerReads, MembershipChange, NodeId, Refusal};
use raft_server_node::{ProposeError, WaitError};

use super::cluster::{
    A_WHILE, LINEARIZABLE, Nodes, WAIT_MAX, begin, bytes, led, nodes, shut_down, status,
    with_queues,
};

fn serving_followers() -> Nodes {
    nodes(3).follower_proposals(FollowerProposals::Forward).follower_reads(FollowerReads::ReadIndex)
}

#[test]
fn requests_wait_for_an_election_and_take_effect_once() {
    let mut c = serving_followers();
    let follower = c.node_handle(2);
    let requests = c.spawn(async move {
        tokio::join!(
            follower.wait_for_leader(WAIT_MAX),
            follower.propose_within(bytes("a"), Duration::MAX),
            follower.read_within(bytes("count"), LINEARIZABLE, WAIT_MAX),
        )
    });
    c.run_for(A_WHILE);
    let attempts = status(&mut c, 2).counters;
    assert!(attempts.proposals >= 2 && attempts.reads >= 2, "{attempts:?}");
    c.campaign(1);
    let (known, proposed, read) = c.block_on(requests);
    assert_eq!(known, Ok(NodeId(1)));
    assert!(proposed.is_ok() && read.is_ok(), "{proposed:?}, {read:?}");
    assert_eq!(c.machine(2).commands(), ["a"]);
}

/// The command is in the log of the leader, which commits it when it is elected again.
#[test]
fn command_with_an_unknown_outcome_is_not_repeated() {
    let (mut c, leader) = led(serving_followers());
    c.cut_off(1);
    let outcome = begin(&mut c, leader.propose_within(bytes("a"), WAIT_MAX));
    c.step_down(1);
    assert_eq!(c.block_on(outcome), Err(ProposeError::Unknown { leader: None }));
    assert_eq!(status(&mut c, 1).counters.proposals, 1);
}

#[test]
fn follower_that_does_not_forward_names_the_leader_at_once() {
    let (mut c, _) = led(nodes(3));
    let follower = c.node_handle(2);
    let leader = c.block_on(follower.wait_for_leader(WAIT_MAX)).unwrap();
    let refused = c.block_on(follower.propose_within(bytes("a"), Duration::MAX));
    assert_eq!(refused, Err(Refusal::NotLeader { leader }.into()));
}

#[test]
fn waits_end_with_their_time_or_their_node() {
    let mut c = nodes(3);
    let node = c.node_handle(1);
    assert_eq!(c.block_on(node.propose_within(bytes("a"), A_WHILE)), Err(Refusal::NoLeader.into()));
    assert!(matches!(c.block_on(node.wait_for_leader(A_WHILE)), Err(WaitError::TimedOut { .. })));
    let waited = begin(&mut c, node.wait_for_leader(WAIT_MAX));
    shut_down(&mut c, 1);
    assert_eq!(c.block_on(waited), Err(WaitError::Stopped));
}

#[test]
fn commands_of_a_batch_are_applied_in_order_and_have_outcomes_of_their_own() {
    let (mut c, _) = led(with_queues(serving_followers(), |queues| queues.pending_max = 3));
    let follower = c.node_handle(2);
    let outcomes = c.block_on(follower.propose_all(["a", "b", "c", "d"].map(bytes)));
    assert!(
        matches!(outcomes[..], [Ok(_), Ok(_), Ok(_), Err(ProposeError::Refused(_))]),
        "{outcomes:?}"
    );
    assert_eq!(c.machine(2).commands(), ["a", "b", "c"]);
}

#[test]
fn events_are_lines_of_text() {
    let (mut c, leader) = led(nodes(3));
    let mut events = leader.events();
    let change = MembershipChange::Demote { node: NodeId(3) };
    c.block_on(leader.change_membership_within(change, None, WAIT_MAX)).unwrap();
    c.step_down(1);
    for line in [
        "membership 2 is in force: voters 1 and 2; learners 3",
        "follower in term 1: the host requested it",
    ] {
        assert_eq!(c.block_on(events.next()).unwrap().to_string(), line);
    }
}
