//! Rounds of reads that are sent to no more followers than a quorum needs.

use std::time::Duration;

use raft_core::FollowerReads;
use raft_testkit::{Cluster, Timers, append, append_response, heartbeat};

use crate::steps::led_by_node_1;

const TIMEOUT: Duration = Duration::from_millis(3);
const MILLISECOND: Duration = Duration::from_millis(1);

fn thrifty(cluster: Cluster) -> Cluster {
    led_by_node_1(cluster.config(|settings| settings.thrifty_round_timeout = Some(TIMEOUT)))
}

/// Node 1 sends heartbeats, and gets the responses of these followers in this order.
fn respond_in_order(c: &mut Cluster, followers: &[u64]) {
    c.heartbeat(1);
    c.deliver(append());
    for &follower in followers {
        c.advance(MILLISECOND);
        c.deliver(append_response().from(follower));
    }
}

/// The receivers of the heartbeats that are on their way.
fn asked(c: &Cluster) -> Vec<u64> {
    c.messages(&heartbeat().from(1)).iter().map(|message| message.to.get()).collect()
}

#[test]
fn read_is_confirmed_by_the_followers_that_responded_soonest() {
    for (order, quorum) in [(&[2, 3][..], &[2][..]), (&[3, 2], &[3]), (&[5, 3, 2, 4], &[3, 5])] {
        let mut c = thrifty(Cluster::new(order.len() + 1));
        respond_in_order(&mut c, order);
        for _ in 0..3 {
            let read = c.read(1);
            assert_eq!(asked(&c), quorum);
            c.deliver_all();
            c.expect(read).is_read_ready();
        }
        c.advance(TIMEOUT);
        c.tick(1);
        assert_eq!(asked(&c), [0; 0], "a round that is confirmed needs nobody else");
    }
}

#[test]
fn first_round_after_a_commit_tells_every_follower() {
    let mut c = thrifty(Cluster::new(3));
    respond_in_order(&mut c, &[2, 3]);
    c.propose(1, "add 1");
    c.deliver_all();
    for followers in [2, 1] {
        c.read(1);
        assert_eq!(asked(&c).len(), followers);
        c.deliver_all();
    }
}

#[test]
fn follower_that_does_not_respond_delays_one_read_by_the_timeout() {
    let mut c = thrifty(Cluster::new(3).timers(Timers::On));
    respond_in_order(&mut c, &[2, 3]);
    c.cut_off(2);
    let read = c.read(1);
    c.run_for(TIMEOUT - MILLISECOND);
    c.expect(read).is_pending();
    c.run_for(MILLISECOND);
    c.expect(read).is_read_ready();

    let read = c.read(1);
    assert_eq!(asked(&c), [3]);
    c.deliver_all();
    c.expect(read).is_read_ready();
}

#[test]
fn follower_that_is_reported_as_unreachable_delays_no_read() {
    for is_reported_before in [false, true] {
        let mut c = thrifty(Cluster::new(3));
        respond_in_order(&mut c, &[2, 3]);
        c.cut_off(2);
        if is_reported_before {
            c.peer_unreachable(1, 2);
        }
        let read = c.read(1);
        if !is_reported_before {
            c.peer_unreachable(1, 2);
        }
        c.deliver_all();
        c.expect(read).is_read_ready();
    }
}

/// It has just been heard from.
#[test]
fn follower_that_requests_the_read_index_gets_the_round() {
    let mut c = thrifty(Cluster::new(3).follower_reads(FollowerReads::ReadIndex));
    respond_in_order(&mut c, &[2, 3]);
    c.cut_off(2);
    let read = c.read(3);
    c.deliver_all();
    c.expect(read).is_read_ready();
}

#[test]
fn request_of_a_follower_confirms_its_read_only_if_it_and_the_leader_are_a_quorum() {
    for (size, needs_round) in [(3, false), (5, true)] {
        let cluster = Cluster::new(size).follower_reads(FollowerReads::ReadIndex);
        let mut c = thrifty(cluster.config(|settings| settings.read_requests_confirm = true));
        c.read(1);
        c.deliver_all();
        let read = c.read(3);
        c.deliver(raft_testkit::read_index());
        assert_eq!(!asked(&c).is_empty(), needs_round, "{size} voters");
        c.deliver_all();
        c.expect(read).is_read_ready();
    }
}

#[test]
fn round_in_a_joint_configuration_is_sent_to_a_majority_of_each_set() {
    let mut c = thrifty(Cluster::new(3).spares(2));
    for learner in [4, 5] {
        c.add_learner(1, learner);
        c.deliver_all();
    }
    respond_in_order(&mut c, &[5, 4, 3, 2]);
    let read = c.read(1);
    assert_eq!(asked(&c), [3], "learners do not count");
    c.deliver_all();
    c.expect(read).is_read_ready();

    c.set_members(1, &[1, 4, 5], &[]);
    c.expect_members(1, "joint 1 2 3 -> 1 4 5");
    c.drop(append());
    let read = c.read(1);
    // The entry is in flight, and so the followers reject the heartbeats. That confirms the leadership all the same.
    assert_eq!(asked(&c), [3, 5]);
    c.deliver(heartbeat());
    c.deliver(append_response());
    c.expect(read).is_read_ready();
}

#[test]
fn spared_follower_gets_the_heartbeats_of_each_interval() {
    let mut c = thrifty(Cluster::new(3).timers(Timers::On));
    for _ in 0..1000 {
        c.read(1);
        c.run_for(MILLISECOND);
    }
    c.expect_leader(1, 1);
    c.expect_follower(2, 1);
    c.expect_follower(3, 1);
}
