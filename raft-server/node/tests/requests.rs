//! Proposals, reads and admin commands, and their outcomes.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join, join3};
use raft_core::{
    Budget, FollowerProposals, LogIndex, NodeId, ReadConsistency, Refusal, RoleKind, Term,
};
use raft_server_node::{ProposeError, ReadError};
use raft_testkit::vote;
use raft_transport_mem::Hub;

use super::cluster::{
    A_WHILE, LINEARIZABLE, LOCAL, WAIT_MAX, begin, bytes, count, current, led, nodes,
    nodes_with_short_timeout, of_any_age, status, with_queues, write, write_all,
};
use super::threaded::{three, within};

const BARRIER: ReadConsistency = ReadConsistency::Linearizable;

#[test]
fn a_proposal_returns_its_output_and_the_next_read_sees_its_effect() {
    let (mut c, leader) = led(nodes(3));
    for written in (1..=20).map(|number| number.to_string()) {
        assert_eq!(write(&mut c, 1, "add"), Ok(bytes(&written)));
        assert_eq!(count(&mut c, 1, LINEARIZABLE), Ok(current(&written)));
    }
    let read_index = c.block_on(leader.read_barrier(BARRIER)).expect("it leads");
    assert!(read_index.index >= LogIndex(21), "{read_index:?}");
    let counters = status(&mut c, 1).counters;
    assert_eq!((counters.proposals, counters.proposals_failed), (20, 0));
    assert_eq!((counters.reads, counters.reads_failed), (21, 0));
}

#[test]
fn all_nodes_apply_acknowledged_commands_in_the_same_order() {
    let (mut c, _) = led(nodes(3));
    let expected: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    write_all(&mut c, &expected);
    c.run_for(A_WHILE);
    for node in 1..=3 {
        assert_eq!(c.machine(node).commands(), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_callers_get_the_outputs_of_their_own_commands() {
    let [(leader, ports), _second, _third] = three(&Hub::new(), |_| {}).await;
    let callers: Vec<_> = (0..64)
        .map(|caller| {
            let handle = leader.clone();
            tokio::spawn(async move {
                let mut outputs = Vec::new();
                for _ in 0..50 {
                    let output = handle.propose(bytes(&caller.to_string())).await;
                    outputs.push(output.expect("acknowledged"));
                }
                (caller, outputs)
            })
        })
        .collect();
    let mut responses = Vec::new();
    for caller in callers {
        let (caller, outputs) = within(caller).await.expect("the caller ends");
        responses.extend(outputs.into_iter().map(|output| (output, caller.to_string())));
    }
    // An output is the position of the command in the log of commands.
    let commands = ports.machine.commands();
    assert_eq!(responses.len(), commands.len());
    for (output, caller) in responses {
        let position: usize = std::str::from_utf8(&output).unwrap().parse().unwrap();
        assert_eq!(commands[position - 1], caller);
    }
}

#[test]
fn a_follower_refuses_requests_and_names_the_leader() {
    let (mut c, _) = led(nodes(3));
    let (follower, refusal) = (c.node_handle(2), Refusal::NotLeader { leader: NodeId(1) });
    assert_eq!(write(&mut c, 2, "add"), Err(ProposeError::Refused(refusal)));
    assert_eq!(count(&mut c, 2, LINEARIZABLE), Err(ReadError::Refused(refusal)));
    assert_eq!(c.block_on(follower.read_barrier(BARRIER)), Err(ReadError::Refused(refusal)));
    let counters = status(&mut c, 2).counters;
    assert_eq!((counters.proposals_failed, counters.reads_failed), (1, 2));
    assert_eq!((counters.proposals_redirected, counters.proposals_busy), (1, 0));
}

#[test]
fn a_node_without_a_known_leader_refuses_requests() {
    let mut c = nodes(3);
    let node = c.node_handle(1);
    assert_eq!(write(&mut c, 1, "add"), Err(ProposeError::Refused(Refusal::NoLeader)));
    assert_eq!(c.block_on(node.read_barrier(BARRIER)), Err(ReadError::Refused(Refusal::NoLeader)));
}

#[test]
fn a_follower_serves_a_local_query() {
    let (mut c, _) = led(nodes(3));
    write_all(&mut c, ["add"]);
    c.run_for(A_WHILE);
    assert_eq!(count(&mut c, 3, LOCAL), Ok(of_any_age("1")));
}

#[test]
fn a_failed_query_is_an_error_for_its_caller_only() {
    let (mut c, node) = led(nodes(1));
    for consistency in [LOCAL, LINEARIZABLE] {
        let read = c.block_on(node.read(bytes("unknown"), consistency));
        assert!(matches!(read, Err(ReadError::Query(_))), "{read:?}");
    }
    assert_eq!(write(&mut c, 1, "add"), Ok(bytes("1")));
}

#[test]
fn a_proposal_in_progress_is_of_unknown_outcome_when_leadership_is_lost() {
    let (mut c, leader) = led(nodes(3));
    write_all(&mut c, ["before"]);
    c.cut_off(1);
    let outcome = begin(&mut c, leader.propose(bytes("isolated")));
    c.step_down(1);
    assert_eq!(c.block_on(outcome), Err(ProposeError::Unknown { leader: None }));
    assert_eq!(c.machine(1).commands(), ["before"]);
}

#[test]
fn the_others_elect_a_leader_when_the_leader_is_isolated() {
    let (mut c, _) = led(nodes_with_short_timeout(3));
    write_all(&mut c, ["before"]);
    c.cut_off(1);
    let outcome = write(&mut c, 1, "isolated");
    assert!(matches!(outcome, Err(ProposeError::Unknown { .. })), "{outcome:?}");
    c.run_until(WAIT_MAX, |c| c.leading_node().is_some());
    let new = c.node_handle(2).leadership().leader.expect("the follower knows it").get();
    assert_eq!(write(&mut c, new, "after"), Ok(bytes("2")));
    assert_ne!(status(&mut c, 1).raft.role, RoleKind::Leader);

    // The old leader follows and removes its uncommitted entry.
    c.heal();
    c.run_until(WAIT_MAX, |c| c.converged().is_ok());
    assert_eq!(count(&mut c, new, LINEARIZABLE), Ok(current("2")));
    assert_eq!(c.machine(1).commands(), ["before", "after"]);
}

#[test]
fn a_node_that_enters_a_later_term_publishes_that_no_leader_is_known() {
    let (mut c, _) = led(nodes(3).pre_vote(false).config(|settings| settings.check_quorum = false));
    let leadership = c.node_handle(2).subscribe();
    assert_eq!(leadership.borrow().leader, Some(NodeId(1)));
    c.campaign(3);
    c.deliver(vote().to(2));
    let known = *leadership.borrow();
    assert_eq!((known.term, known.leader), (Term(2), None));
}

/// The refusal of a request that exceeds a budget of the host.
fn busy_for(budget: Budget) -> Refusal {
    Refusal::Busy { budget, retry_after: Duration::from_millis(10) }
}

#[test]
fn a_node_refuses_requests_as_busy_while_too_many_are_pending() {
    let (mut c, node) = led(with_queues(nodes(1), |queues| queues.pending_max = 2));
    c.apply_by_hand(1);
    let slow = c.propose(1, "slow");
    // A read after the slow command is the second pending request.
    let read = begin(&mut c, node.read(bytes("count"), LOCAL));
    let refused = write(&mut c, 1, "one too many");
    assert_eq!(refused, Err(ProposeError::Refused(busy_for(Budget::Pending))));
    let status = status(&mut c, 1);
    assert_eq!((status.queues.pending, status.queues.pending_proposals), (2, 1));
    assert_eq!((status.counters.proposals_failed, status.counters.proposals_busy), (1, 1));
    c.apply_at_once(1);
    assert_eq!(c.block_on(read), Ok(of_any_age("1")));
    c.expect(slow).is_applied_with("1");
    assert_eq!(write(&mut c, 1, "next"), Ok(bytes("2")));
}

#[test]
fn a_full_queue_refuses_requests_as_busy() {
    let limited = with_queues(nodes(1), |queues| (queues.proposals_max, queues.reads_max) = (2, 1));
    let (mut c, node) = led(limited);
    // The driver runs only after all of these are queued.
    let [first, second, third] = ["1", "2", "3"].map(|command| node.propose(bytes(command)));
    let (first, second, third) = c.block_on(join3(first, second, third));
    assert_eq!((first, second), (Ok(bytes("1")), Ok(bytes("2"))));
    assert_eq!(third, Err(ProposeError::Refused(busy_for(Budget::QueuedProposals))));
    let (first, second) = c.block_on(join(node.read_barrier(BARRIER), node.read_barrier(BARRIER)));
    assert!(first.is_ok(), "{first:?}");
    assert_eq!(second, Err(ReadError::Refused(busy_for(Budget::QueuedReads))));
}

#[test]
fn cancelled_requests_do_not_stay_pending() {
    let (mut c, node) = led(nodes(1));
    c.apply_by_hand(1);
    let proposals = ["held", "after"].map(|command| begin(&mut c, node.propose(bytes(command))));
    let read = begin(&mut c, node.read(bytes("count"), LINEARIZABLE));
    assert_eq!(status(&mut c, 1).queues.pending, 3);
    drop((proposals, read));
    c.apply_at_once(1);
    // Commands in the log take effect, although no caller waits for them.
    assert_eq!(write(&mut c, 1, "last"), Ok(bytes("3")));
    assert_eq!(status(&mut c, 1).queues.pending, 0);
    assert_eq!(c.machine(1).commands(), ["held", "after", "last"]);
}

#[test]
fn a_request_that_is_cancelled_before_the_driver_takes_it_has_no_effect() {
    let (mut c, node) = led(nodes(1));
    // The poll queues it, and the driver has not run when it is dropped.
    assert!(node.propose(bytes("cancelled")).now_or_never().is_none());
    assert_eq!(write(&mut c, 1, "kept"), Ok(bytes("1")));
    assert_eq!(c.machine(1).commands(), ["kept"]);
}

#[test]
fn queues_and_pending_requests_are_bounded_in_bytes() {
    let (mut c, node) = led(with_queues(nodes(1), |queues| {
        queues.reads_bytes_max = 8;
        // One request without a query, and one with the query "count".
        queues.pending_bytes_max = 2 * 256 + 5;
    }));
    // The driver runs only after both are queued.
    let read = || node.read(bytes("count"), LOCAL);
    let (first, second) = c.block_on(join(read(), read()));
    assert_eq!(first, Ok(of_any_age("0")));
    let full = ReadError::Refused(busy_for(Budget::QueuedReads));
    assert_eq!(second, Err(full), "ten bytes are queued");

    c.apply_by_hand(1);
    let (slow, pending) = (c.propose(1, "slow"), begin(&mut c, read()));
    let full = ReadError::Refused(busy_for(Budget::Pending));
    assert_eq!(c.block_on(read()), Err(full), "one more query is pending");
    c.apply_at_once(1);
    c.expect(slow).is_applied_with("1");
    assert_eq!(c.block_on(pending), Ok(of_any_age("1")));
    assert_eq!(c.block_on(read()), Ok(of_any_age("1")));
}

#[test]
fn a_leader_may_accept_no_forwarded_commands() {
    let (mut c, leader) = led(nodes(3).follower_proposals(FollowerProposals::Forward));
    assert_eq!(write(&mut c, 2, "a"), Ok(bytes("1")));
    c.block_on(leader.accept_forwarded(false));
    let refused = write(&mut c, 2, "b");
    let is_redirected = matches!(refused, Err(ProposeError::Refused(Refusal::NotLeader { .. })));
    assert!(is_redirected, "{refused:?}");
}

/// So does a state machine that waits for a request to its own node, which waits for it.
#[test]
fn requests_end_although_the_state_machine_does_not_return() {
    let (mut c, node) = led(nodes(1).node_builder(|_, it| it.response_time_max(A_WHILE)));
    c.apply_by_hand(1);
    let proposals = ["held", "behind"].map(|command| begin(&mut c, node.propose(bytes(command))));
    let reads = c.block_on(join(node.read(bytes("count"), LOCAL), node.read_barrier(BARRIER)));
    assert_eq!(reads, (Err(ReadError::TimedOut), Err(ReadError::TimedOut)));
    for proposal in proposals {
        assert_eq!(c.block_on(proposal), Err(ProposeError::Unknown { leader: Some(NodeId(1)) }));
    }
    c.apply_at_once(1);
    assert_eq!(write(&mut c, 1, "later"), Ok(bytes("3")), "what was committed is applied");
    assert_eq!(status(&mut c, 1).queues.pending, 0);
}
