//! When followers learn of a commit that no append follows.

use std::time::Duration;

use raft_core::LogIndex;

use super::cluster::{Nodes, led, nodes, status, write_all};

const MILLISECOND: Duration = Duration::from_millis(1);

/// No heartbeat informs the followers.
fn without_heartbeats() -> Nodes {
    led(nodes(3).config(|settings| settings.heartbeat_interval = Duration::from_secs(60))).0
}

fn is_applied_everywhere(c: &Nodes) -> bool {
    (1..=3).all(|node| c.status(node).applied_index == c.status(1).last_log.index)
}

#[test]
fn quiet_leader_announces_each_commit_without_a_timer() {
    let mut c = without_heartbeats();
    for command in 0..20 {
        c.run_for(2 * MILLISECOND);
        write_all(&mut c, [command]);
        c.deliver_all();
        assert!(is_applied_everywhere(&c), "command {command}");
    }
}

#[test]
fn burst_of_writes_costs_one_announcement_a_millisecond_after_its_end() {
    let mut c = without_heartbeats();
    write_all(&mut c, 0..5);
    let before = status(&mut c, 1).counters.messages_sent;
    write_all(&mut c, 0..50);
    c.run_for(MILLISECOND);
    assert!(is_applied_everywhere(&c));
    assert_eq!(status(&mut c, 1).counters.messages_sent - before, 2 * (50 + 1));
}

/// Each of its writes follows an announcement at once, as if it had needed none.
#[test]
fn writer_that_waits_for_a_follower_is_rarely_delayed() {
    let (mut c, mut delayed) = (without_heartbeats(), 0);
    for command in 0..200 {
        write_all(&mut c, [command]);
        c.deliver_all();
        if !is_applied_everywhere(&c) {
            delayed += 1;
            c.run_until(MILLISECOND, is_applied_everywhere);
        }
    }
    assert_eq!(delayed, 3);
}

/// To wait for its acknowledgement would cost it a round trip.
#[test]
fn follower_with_a_slow_disk_learns_of_the_commit_before_it_acknowledges() {
    let mut c = without_heartbeats();
    c.disk_by_hand(3);
    write_all(&mut c, ["a"]);
    c.deliver_all();
    assert_eq!((c.status(3).persisted_index, c.status(3).commit_index), (LogIndex(1), LogIndex(2)));
    c.cut_off(3);
    c.disk_at_once(3);
    assert!(is_applied_everywhere(&c));
}

#[test]
fn follower_that_is_probed_learns_of_the_commit_after_its_response() {
    let mut c = without_heartbeats();
    c.disk_by_hand(3);
    c.peer_unreachable(1, 3);
    write_all(&mut c, ["a"]);
    c.deliver_all();
    c.disk_at_once(3);
    c.deliver_all();
    assert!(is_applied_everywhere(&c));
}
