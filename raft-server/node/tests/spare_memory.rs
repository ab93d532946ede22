//! Which entries a node keeps in memory.

use std::time::Duration;

use raft_core::recording::{self, CallKind};
use raft_server_node::{Moment, RecordingOptions};
use raft_testkit::PortCall;

use super::cluster::{
    Nodes, SHORT_TIMEOUT, converges, led, nodes, nodes_with_short_timeout, status, write_all,
};

const MIB: u64 = 1 << 20;

fn write_a_mebibyte(c: &mut Nodes) {
    write_all(c, vec!["x".repeat(64 << 10); 16]);
    c.deliver_all();
}

fn tails(c: &mut Nodes) -> [u64; 3] {
    [1, 2, 3].map(|node| status(c, node).raft.tail_bytes)
}

#[test]
fn busy_node_keeps_few_entries_and_an_idle_node_keeps_none() {
    let (mut c, _) = led(nodes(3));
    write_a_mebibyte(&mut c);
    assert!(tails(&mut c).iter().all(|bytes| (1..=MIB / 4).contains(bytes)));
    c.run_for(Duration::from_millis(2_100));
    assert_eq!(tails(&mut c), [0; 3]);
}

#[test]
fn entries_stay_for_a_slow_follower_and_for_a_slow_state_machine() {
    let (mut c, _) = led(nodes(3).window(1, 2));
    c.apply_by_hand(2);
    c.disk_by_hand(3);
    write_a_mebibyte(&mut c);
    assert!(tails(&mut c)[..2].iter().all(|&bytes| bytes > MIB));
    c.apply_at_once(2);
    c.disk_at_once(3);
    converges(&mut c, 3);
    assert_eq!([1, 2, 3].map(|node| c.calls(node, PortCall::Fetch)), [0; 3]);
}

#[test]
fn no_entries_stay_for_a_silent_follower() {
    let (mut c, _) = led(nodes_with_short_timeout(3));
    c.cut_off(3);
    write_a_mebibyte(&mut c);
    c.run_for(2 * SHORT_TIMEOUT);
    assert!(tails(&mut c)[0] <= MIB / 4);
    c.heal();
    converges(&mut c, 3);
}

/// They show whether the leader has appended the proposal. Without them its outcome would be unknown.
#[test]
fn entries_stay_while_a_forwarded_proposal_has_no_response() {
    let (mut c, _) = led(nodes(3).follower_proposals(raft_core::FollowerProposals::Forward));
    c.cut(2, 1);
    c.propose(2, "lost");
    write_a_mebibyte(&mut c);
    assert!(c.machine(2).commands().len() >= 15);
    assert!(tails(&mut c)[1] > MIB);
}

#[test]
fn recording_repeats_releases_and_announcements() {
    let recorded = nodes(3).node_builder(|_, node| node.recording(RecordingOptions::in_memory()));
    let (mut c, leader) = led(recorded);
    write_a_mebibyte(&mut c);
    let file = c.block_on(leader.recording(Moment::Now)).unwrap();
    let part = &recording::read(file.into()).unwrap().parts[0];
    let mut calls = part.open().unwrap().1;
    assert!(calls.any(|call| matches!(call.unwrap().kind, CallKind::AnnounceCommit(_))));
    assert_eq!(part.verify().unwrap().tail_bytes(), tails(&mut c)[0]);
}
