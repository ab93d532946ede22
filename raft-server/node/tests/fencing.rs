//! Commands for one term, work of a leader, and waits for an entry.

use std::time::Duration;

use raft_core::{FollowerProposals, LogIndex, NodeId, Term};
use raft_server_node::{ProposeError, WaitError};

use super::cluster::{A_WHILE, WAIT_MAX, begin, bytes, led, nodes, shut_down, write_all};

/// Without the term, the former leader would forward the command to the next one.
#[test]
fn command_of_a_deposed_leader_has_no_effect() {
    let (mut c, first) = led(nodes(3).follower_proposals(FollowerProposals::Forward));
    let (leading, third) = (c.block_on(first.leading()).unwrap(), c.node_handle(3));
    c.block_on(third.propose_in_term(leading.term(), bytes("forwarded"))).unwrap();
    assert!(!leading.has_ended());

    c.block_on(first.transfer_leadership(Some(NodeId(2)))).unwrap();
    c.block_on(leading.ended());
    let late = first.propose_entry_within(bytes("late"), Some(leading.term()), WAIT_MAX);
    let other_term = ProposeError::OtherTerm { required: Term(1), current: Term(2) };
    assert_eq!(c.block_on(late), Err(other_term));
    c.block_on(first.propose_in_term(Term(2), bytes("current"))).unwrap();
    assert_eq!(c.machine(1).commands(), ["forwarded", "current"]);
}

#[test]
fn work_of_a_leader_begins_when_it_has_applied_the_earlier_entries() {
    let (mut c, first) = led(nodes(3));
    let next = c.node_handle(2);
    c.apply_by_hand(2);
    write_all(&mut c, ["earlier"]);
    c.block_on(first.transfer_leadership(Some(NodeId(2)))).unwrap();
    c.run_for(A_WHILE);
    c.expect_commit(2, 3);
    let leading = begin(&mut c, next.leading());
    c.apply_at_once(2);
    let leading = c.block_on(leading).unwrap();
    assert_eq!((leading.term(), c.machine(2).commands()), (Term(2), vec!["earlier".to_owned()]));

    shut_down(&mut c, 2);
    assert!(leading.has_ended());
    assert_eq!(c.block_on(next.leading()).err(), Some(WaitError::Stopped));
}

#[test]
fn client_reads_its_write_at_another_node_after_a_wait_for_the_index() {
    let (mut c, leader) = led(nodes(3));
    let follower = c.node_handle(3);
    c.cut_off(3);
    let index = c.block_on(leader.propose_entry(bytes("own"))).unwrap().index;
    let early = c.block_on(follower.wait_for_applied(index, Duration::ZERO));
    assert!(matches!(early, Err(WaitError::NotApplied { index: LogIndex(2), .. })), "{early:?}");
    c.heal();
    c.block_on(follower.wait_for_applied(index, WAIT_MAX)).unwrap();
    assert_eq!(c.machine(3).commands(), ["own"]);

    let never = begin(&mut c, follower.wait_for_applied(LogIndex(u64::MAX), Duration::MAX));
    shut_down(&mut c, 3);
    assert_eq!(c.block_on(never), Err(WaitError::Stopped));
}
