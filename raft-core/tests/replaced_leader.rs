//! Proposals that are not committed when their leader learns of a later term.

use std::time::Duration;

use raft_testkit::{Cluster, any, append, append_response, heartbeat, leader_is};

use crate::steps::led_by_node_1;

const TIMEOUT: Duration = Duration::from_millis(300);

fn led() -> Cluster {
    led_by_node_1(Cluster::new(3).keep(0).config(|settings| {
        settings.awaits_outcomes = true;
        settings.election_timeout_min = TIMEOUT;
        settings.check_quorum = false;
    }))
}

/// Node 2 is elected by node 3, and commits what it has.
fn replace_leader(c: &mut Cluster) {
    c.cut_off(1);
    c.drop_all();
    c.elect(2);
    c.deliver_all();
    c.heal_without_held();
}

fn catch_up(c: &mut Cluster) {
    for _ in 0..3 {
        c.heartbeat(2);
        c.deliver_all();
    }
}

/// The next leader has the first entry. Its own is at the index of the second, and none at that of the third.
#[test]
fn command_is_applied_if_the_next_leader_has_it_and_refused_otherwise() {
    let mut c = led();
    let kept = c.propose(1, "add 1");
    c.deliver(append().to(2));
    let lost = [c.propose(1, "add 2"), c.propose(1, "add 4")];
    replace_leader(&mut c);
    catch_up(&mut c);
    c.expect(kept).is_applied_with("1");
    lost.into_iter().for_each(|write| c.expect(write).is_redirected_to(2));
    c.expect_converged();
}

/// Until the entry of the next leader is committed, a third one could still commit the command (Raft figure 8).
#[test]
fn command_is_not_refused_only_because_its_entry_is_truncated() {
    let mut c = Cluster::new(5).config(|settings| {
        settings.awaits_outcomes = true;
        settings.check_quorum = false;
    });
    c.elect(1);
    c.deliver_all();
    let write = c.propose(1, "add 1");
    c.deliver(append().to(5));
    c.drop_all();
    c.partition(&[&[1], &[2, 3, 4], &[5]]);
    c.campaign(2);
    c.deliver_until(leader_is(2));
    c.drop_all();
    c.partition(&[&[1, 2], &[3, 4, 5]]);
    catch_up(&mut c);
    c.expect_last(1, 2, 2);
    c.expect(write).is_pending();

    c.partition(&[&[2], &[1, 3, 4, 5]]);
    c.set_term(5, 2);
    c.elect(5);
    for _ in 0..3 {
        c.heartbeat(5);
        c.deliver_all();
    }
    c.expect(write).is_applied_with("1");
}

#[test]
fn outcome_is_unknown_after_two_election_timeouts_without_a_decision() {
    let mut c = led();
    let write = c.propose(1, "add 1");
    replace_leader(&mut c);
    c.lose(append_response().from(1));
    c.heartbeat(2);
    c.deliver_all();
    c.expect_follower(1, 2);
    c.cut_off(1);
    c.advance(2 * TIMEOUT - Duration::from_millis(1));
    c.tick(1);
    c.expect(write).is_pending();
    c.advance(Duration::from_millis(1));
    c.tick(1);
    c.expect(write).is_unknown();
}

/// Its log has no term for the index of the entry.
#[test]
fn outcome_is_unknown_if_a_snapshot_covers_the_entry() {
    let mut c = led();
    let write = c.propose(1, "add 1");
    c.deliver(append().to(2));
    replace_leader(&mut c);
    c.take_snapshot(2);
    c.compact(2);
    c.expect_base(2, 3);
    c.cut_off(1);
    c.propose(2, "add 2");
    c.deliver_all();
    c.heal_without_held();
    catch_up(&mut c);
    c.expect(write).is_unknown();
    c.expect_converged();
}

#[test]
fn leader_that_is_elected_again_commits_the_command_before_its_new_ones() {
    let mut c = led();
    let write = c.propose(1, "add 1");
    c.drop_all();
    c.set_term(2, 2);
    c.heartbeat(1);
    c.deliver(heartbeat().to(2));
    c.drop(any().to(3));
    c.deliver_all();
    c.expect_follower(1, 2);
    c.campaign(1);
    c.deliver_until(leader_is(1));
    let later = c.propose(1, "add 2");
    c.deliver_all();
    c.expect(write).is_applied_with("1");
    c.expect(later).is_applied_with("3");
}

#[test]
fn outcome_is_unknown_when_the_node_halts() {
    let mut c = led();
    c.fail_commands(1);
    c.propose(1, "add 1");
    c.apply_by_hand(1);
    c.deliver_all();
    let write = c.propose(1, "add 2");
    replace_leader(&mut c);
    c.lose(append().to(1));
    c.heartbeat(1);
    c.deliver_all();
    c.expect_follower(1, 2);
    c.expect(write).is_pending();
    c.apply_at_once(1);
    c.expect(write).is_unknown();
}

/// It knows of no leader that could tell it, and its callers should turn to other nodes.
#[test]
fn leader_that_steps_down_by_itself_does_not_wait() {
    let mut c = led();
    c.cut_off(1);
    let write = c.propose(1, "add 1");
    c.step_down(1);
    c.expect(write).is_unknown();
}
