//! Proposals that wait for others at a busy leader, and committed entries that do so at a follower.

use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_server_node::{NodeHandle, ProposeError, QueueLimits};
use raft_testkit::PortCall;

use super::cluster::{
    LOCAL, Nodes, WAIT_MAX, begin, bytes, count, led, nodes, status, with_queues, write_all,
};

/// The last entry of a busy leader: its empty one, and eight commands.
const LAST: LogIndex = LogIndex(9);
const NEVER: Duration = Duration::from_secs(3_600);

/// No other timer than that of the batch wakes the driver.
fn led_with(change: impl FnOnce(&mut QueueLimits)) -> (Nodes, NodeHandle) {
    led(with_queues(nodes(3), change).config(|settings| {
        (settings.heartbeat_interval, settings.election_timeout_min) = (NEVER, 10 * NEVER);
    }))
}

/// A leader with entries that its state machine does not finish.
fn busy(batch_delay_max: Duration) -> (Nodes, NodeHandle) {
    let (mut c, leader) = led_with(|queues| queues.batch_delay_max = batch_delay_max);
    c.apply_by_hand(1);
    for _ in 1..LAST.get() {
        c.propose(1, "slow");
    }
    c.deliver_all();
    (c, leader)
}

/// The caller of a proposal that is appended cannot withdraw it.
#[test]
fn proposal_is_not_appended_at_once() {
    let (mut c, leader) = busy(NEVER);
    drop(begin(&mut c, leader.propose(bytes("waiting"))));
    assert_eq!(status(&mut c, 1).raft.last_log.index, LAST);
}

#[test]
fn wait_ends_with_the_delay() {
    const DELAY: Duration = Duration::from_millis(5);
    let (mut c, _) = busy(DELAY);
    let waiting = c.propose(1, "waiting");
    c.run_until(2 * DELAY, |c| c.status(2).last_log.index > LAST);
    c.apply_at_once(1);
    c.expect(waiting).is_applied_with("9");
}

#[test]
fn wait_ends_when_the_earlier_entries_are_applied() {
    let (mut c, _) = busy(NEVER);
    let waiting = c.propose(1, "waiting");
    c.apply_at_once(1);
    c.deliver_all();
    c.expect(waiting).is_applied_with("9");
}

#[test]
fn status_includes_the_proposals_that_were_made_before() {
    let (mut c, _) = busy(NEVER);
    c.propose(1, "waiting");
    assert_eq!(status(&mut c, 1).raft.last_log.index, LAST.next());
}

#[test]
fn transfer_does_not_overtake_a_proposal() {
    let (mut c, leader) = busy(NEVER);
    c.propose(1, "waiting");
    c.block_on(leader.transfer_leadership(Some(NodeId(2)))).unwrap();
    c.deliver_all();
    assert_eq!(c.machine(2).commands().last().unwrap(), "waiting");
}

#[test]
fn shutdown_completes_a_proposal_that_waits() {
    let (mut c, leader) = busy(NEVER);
    let waiting = c.propose(1, "waiting");
    let shutdown = begin(&mut c, leader.shutdown());
    c.deliver_all();
    assert!(c.status(2).last_log.index > LAST);
    c.apply_at_once(1);
    c.block_on(shutdown);
    c.expect(waiting).is_applied_with("9");
}

/// It is in no log, so its outcome is not unknown.
#[test]
fn proposal_that_waits_is_refused_when_the_node_fails() {
    let (mut c, leader) = busy(NEVER);
    let waiting = begin(&mut c, leader.propose(bytes("waiting")));
    c.fail_next(1, PortCall::Apply);
    c.apply_at_once(1);
    assert_eq!(c.block_on(waiting), Err(ProposeError::Stopped));
}

#[test]
fn follower_applies_the_entries_that_wait_as_soon_as_somebody_needs_them() {
    for need in ["index", "promptness", "read", "capture", "shutdown"] {
        let (mut c, _) = led_with(|queues| queues.apply_delay_max = NEVER);
        // After these the leader expects further appends, and announces no commit.
        write_all(&mut c, 0..3);
        // The follower has three more commands, and knows that two are committed. It has applied none.
        write_all(&mut c, ["a", "b", "c"]);
        c.deliver_all();
        let before = status(&mut c, 2).raft;
        assert_eq!(before.persisted_index, LogIndex(7));
        assert!(before.applied_index <= LogIndex(4));

        let follower = c.node_handle(2);
        let _prompt = (need == "promptness").then(|| follower.apply_promptly());
        match need {
            "index" => c.block_on(follower.wait_for_applied(LogIndex(6), WAIT_MAX)).unwrap(),
            "read" => drop(count(&mut c, 2, LOCAL)),
            "capture" => drop(c.block_on(follower.capture())),
            "shutdown" => c.block_on(follower.shutdown()),
            _ => {}
        }
        c.deliver_all();
        assert_eq!(c.machine(2).commands()[3..], ["a", "b"], "{need}");
        assert_eq!(c.machine(2).state().flush_len_max, 2, "{need}");
    }
}
