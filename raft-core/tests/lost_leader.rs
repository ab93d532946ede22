//! Forwarded proposals that are not committed when their follower loses its leader.

use std::time::Duration;

use raft_core::{FollowerProposals, Settings};
use raft_testkit::{Cluster, Timers, append, propose, propose_response};

use crate::steps::led_by_node_1;

const TIMEOUT: Duration = Duration::from_millis(300);

fn led() -> Cluster {
    led_with(Timers::Off, |_| {})
}

fn led_with(timers: Timers, change: fn(&mut Settings)) -> Cluster {
    led_by_node_1(Cluster::new(3).keep(0).timers(timers).config(move |settings| {
        settings.follower_proposals = FollowerProposals::Forward;
        settings.awaits_outcomes = true;
        settings.election_timeout_min = TIMEOUT;
        settings.check_quorum = false;
        change(settings);
    }))
}

/// Node 2 is elected by node 3, which learns what it commits.
fn replace_leader(c: &mut Cluster) {
    c.drop_all();
    c.cut_off(1);
    c.elect(2);
    c.deliver_all();
    c.heartbeat(2);
    c.deliver_all();
}

#[test]
fn appended_command_is_applied_if_the_next_leader_has_it_and_refused_otherwise() {
    let mut c = led();
    let kept = c.propose(3, "add 1");
    c.deliver(propose());
    c.deliver(append().to(2));
    c.deliver(propose_response());
    let lost = c.propose(3, "add 2");
    c.deliver(propose());
    c.deliver(propose_response());
    replace_leader(&mut c);
    c.expect(kept).is_applied_with("1");
    c.expect(lost).is_redirected_to(2);
}

/// The equal command was committed before this one was sent.
#[test]
fn unanswered_command_is_refused_if_the_term_has_ended_without_it() {
    let mut c = led();
    c.propose(3, "add 1");
    c.deliver_all();
    let write = c.propose(3, "add 1");
    c.propose(1, "add 2");
    c.deliver(append().to(2));
    replace_leader(&mut c);
    c.expect(write).is_redirected_to(2);
}

/// The follower cannot tell these two cases apart.
#[test]
fn unanswered_command_is_unknown_if_it_or_an_equal_one_is_committed() {
    for is_own in [true, false] {
        let mut c = led();
        let write = c.propose(3, "add 1");
        if is_own {
            c.deliver(propose());
        } else {
            c.propose(1, "add 1");
        }
        c.deliver(append().to(2));
        replace_leader(&mut c);
        c.expect(write).is_unknown();
    }
}

/// The message may still reach the leader.
#[test]
fn unanswered_command_is_unknown_after_two_election_timeouts_without_a_later_leader() {
    let mut c = led_with(Timers::On, |_| {});
    let write = c.propose(3, "add 1");
    c.cut_off(3);
    c.campaign(3);
    c.run_for(2 * TIMEOUT - Duration::from_millis(1));
    c.expect(write).is_pending();
    c.run_for(Duration::from_millis(1));
    c.expect(write).is_unknown();
}

/// Its term is not about to end, and a caller with a session can try again.
#[test]
fn unanswered_command_is_unknown_as_soon_as_the_same_leader_is_back() {
    let mut c = led();
    let write = c.propose(3, "add 1");
    c.campaign(3);
    c.drop_all();
    c.expect(write).is_pending();
    c.heartbeat(1);
    c.deliver_all();
    c.expect(write).is_unknown();
}

#[test]
fn unanswered_command_is_unknown_if_a_snapshot_covers_its_term() {
    let mut c = led();
    let write = c.propose(3, "add 1");
    c.deliver(propose());
    c.deliver(append().to(2));
    c.drop_all();
    c.cut_off(3);
    c.elect(2);
    c.deliver_all();
    c.take_snapshot(2);
    c.compact(2);
    c.expect_base(2, 3);
    c.heal_without_held();
    for _ in 0..3 {
        c.heartbeat(2);
        c.deliver_all();
    }
    c.expect(write).is_unknown();
    c.expect_converged();
}

/// A refusal would make the caller repeat a command that is applied.
#[test]
fn unanswered_command_is_unknown_if_its_entry_has_left_the_memory() {
    let mut c = led_with(Timers::Off, |settings| settings.limits.tail_bytes_max = 1);
    let write = c.propose(3, "add 1");
    c.deliver(propose());
    c.deliver(append().to(2));
    replace_leader(&mut c);
    assert_eq!(c.machine(3).total(), 1);
    c.expect(write).is_unknown();
}

/// It will not apply what the next leader commits.
#[test]
fn follower_with_a_stalled_disk_does_not_wait() {
    let mut c = led_with(Timers::On, |settings| {
        settings.storage_stall_timeout = Some(2 * TIMEOUT);
    });
    c.disk_by_hand(3);
    c.propose(1, "add 1");
    c.deliver_all();
    c.run_for(TIMEOUT * 3 / 2);
    let write = c.propose(3, "add 2");
    c.cut_off(3);
    // It repeats the message for this long, and its disk counts as stalled meanwhile.
    c.run_for(2 * TIMEOUT);
    c.expect(write).is_unknown();
}

/// The next leader may send it nothing.
#[test]
fn removed_follower_does_not_wait() {
    let mut c = led_with(Timers::On, |_| {});
    let write = c.propose(3, "add 1");
    c.drop_all();
    c.remove(1, 3);
    c.deliver_all();
    c.cut_off(3);
    // It repeats the message for this long.
    c.run_for(2 * TIMEOUT);
    c.expect(write).is_unknown();
}
