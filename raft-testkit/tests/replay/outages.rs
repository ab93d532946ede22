//! Periods without service are incidents, and the notes of the hosts name their causes.

use std::time::Duration;

use raft_core::NodeId;
use raft_core::ports::ConnectionFailure;
use raft_core::recording::Note;
use raft_testkit::replay::{IncidentKind, Replay};

use super::answers::assert_answer;
use super::recorded_nodes::Recorded;

fn failed(peer: u64, failure: ConnectionFailure) -> Note {
    Note::Connection { peer: NodeId(peer), failure, reason: "the reason".to_owned() }
}

/// The last files of the followers are from long before their end.
#[test]
fn lost_quorum_is_an_outage_whose_cause_is_named_only_with_evidence() {
    for (failure, who, why) in [
        (ConnectionFailure::PortClosed, "The cluster", "Node 3 ended abruptly"),
        (ConnectionFailure::Stopped, "The cluster", "Node 3 stopped"),
        (ConnectionFailure::Other, "The recorded nodes", "the cause is unknown"),
    ] {
        let mut nodes = Recorded::new();
        let early = nodes.files(&[2, 3]);
        nodes.has_load = false;
        nodes.run(5000);
        for peer in [2, 3] {
            nodes.at(peer).is_running = false;
            nodes.note(1, failed(peer, failure));
        }
        nodes.run(30_000);
        let replay = Replay::of([early, nodes.files(&[1])].concat()).unwrap();
        assert_answer(
            &replay,
            &[who, "served no writes for at least", why, "without contact to a quorum"],
        );
        assert_eq!(replay.moment(Duration::from_secs(20)).unwrap().kind, IncidentKind::Outage);
    }
}

#[test]
fn outage_needs_no_election() {
    let mut nodes = Recorded::new();
    for is_stalled in [true, false] {
        [2, 3].into_iter().for_each(|node| nodes.at(node).is_disk_stalled = is_stalled);
        nodes.run(3000);
    }
    let replay = nodes.replay(&[1, 2, 3]);
    assert!(replay.election(2).is_err());
    assert_answer(&replay, &["The cluster served no writes for 3.0 s", "2's disk", "3's disk"]);
}

#[test]
fn refused_connection_is_named_with_its_reason_and_its_link_is_not_blamed() {
    let mut nodes = Recorded::new();
    nodes.cut.extend([(1, 2), (1, 3), (2, 1), (3, 1)]);
    for _ in 0..60 {
        nodes.run(100);
        [2, 3].into_iter().for_each(|node| nodes.note(node, failed(1, ConnectionFailure::Refused)));
        nodes.run(400);
    }
    let replay = nodes.replay(&[1, 2, 3]);
    assert_answer(&replay, &["leader of term 2", "to node 1 was refused (the reason)"]);
    let all = format!("{:?}", replay.incidents());
    assert!(!all.contains("link"), "{all}");
}

#[test]
fn notes_from_before_the_ring_are_no_current_faults() {
    let mut nodes = Recorded::with(3, 64 << 10);
    for (node, peer) in [(1, 2), (1, 9), (2, 3)] {
        nodes.note(node, failed(peer, ConnectionFailure::PortClosed));
        nodes.note(node, failed(peer, ConnectionFailure::Refused));
        nodes.note(node, Note::Unfit("its disk is full".to_owned()));
        nodes.note(node, Note::Fit);
    }
    nodes.run(40_000);
    for recorded in [&[1][..], &[2], &[1, 2, 3]] {
        let replay = nodes.replay(recorded);
        assert!(replay.incidents().is_empty(), "{:?}", replay.incidents());
    }
}

#[test]
fn outage_after_a_sleep_starts_at_the_wake() {
    let mut nodes = Recorded::new();
    (1..=3).for_each(|node| nodes.at(node).is_running = false);
    nodes.run(60_000);
    nodes.wake(2);
    nodes.run(30_000);
    let outage = nodes.replay(&[2]).moment(Duration::from_secs(80)).unwrap();
    assert_eq!((outage.kind, (outage.time.as_millis() + 500) / 1000), (IncidentKind::Outage, 62));
}

#[test]
fn late_first_election_is_an_outage() {
    let mut nodes = Recorded::without_leader(3, 1 << 20);
    nodes.cut.extend([(1, 2), (2, 3), (3, 1)]);
    nodes.run(30_000);
    nodes.cut.clear();
    nodes.run(5000);
    assert_answer(&nodes.replay(&[1, 2, 3]), &["The cluster served no writes for at least 3"]);
}

#[test]
fn slow_writes_that_keep_completing_are_no_outage() {
    let mut nodes = Recorded::new();
    [2, 3].into_iter().for_each(|node| nodes.at(node).is_disk_stalled = true);
    for _ in 0..100 {
        nodes.run(50);
        [2, 3].into_iter().for_each(|node| nodes.complete_write(node));
    }
    let replay = nodes.replay(&[1, 2, 3]);
    assert!(replay.incidents().iter().all(|it| it.kind != IncidentKind::Outage));
}

#[test]
fn quoted_reason_hides_no_finding() {
    let mut nodes = Recorded::new();
    nodes.cut.extend([(1, 2), (1, 3), (2, 1), (3, 1)]);
    nodes.run(100);
    for node in [2, 3] {
        let (peer, failure) = (NodeId(1), ConnectionFailure::Refused);
        nodes.note(node, Note::Connection { peer, failure, reason: "node 3 saw an alarm".into() });
    }
    nodes.note(3, Note::Alarm);
    nodes.run(4000);
    assert_answer(&nodes.replay(&[1, 2, 3]), &["(node 3 saw an alarm)", "Node 3 saw an alarm:"]);
}

/// A node without a leader keeps saving files, while the healthy nodes save none.
#[test]
fn time_that_only_an_excluded_node_has_recorded_is_no_outage() {
    let mut nodes = Recorded::new();
    nodes.cut.extend([(1, 3), (2, 3), (3, 1), (3, 2)]);
    nodes.run(3000);
    let early = nodes.files(&[1, 2]);
    nodes.run(10_000);
    let replay = Replay::of([early, nodes.files(&[3])].concat()).unwrap();
    let all = replay.incidents();
    assert!(all.iter().all(|it| it.kind != IncidentKind::Outage), "{all:?}");
}

#[test]
fn series_of_slow_syncs_is_one_outage_and_one_stall_for_each_disk() {
    let mut nodes = Recorded::new();
    for (is_stalled, millis) in [(true, 1490), (false, 10)].repeat(6) {
        [2, 3].into_iter().for_each(|node| nodes.at(node).is_disk_stalled = is_stalled);
        nodes.run(millis);
    }
    nodes.run(1000);
    let replay = nodes.replay(&[1, 2, 3]);
    assert_answer(&replay, &["only intermittently for 9.0 s", "stopped 6 times", "2's disk"]);
    let count = |kind| replay.incidents().iter().filter(|it| it.kind == kind).count();
    assert_eq!([IncidentKind::Outage, IncidentKind::Stall].map(count), [1, 2]);
}

#[test]
fn leader_below_its_reserve_is_an_outage_only_while_it_commits_nothing() {
    let mut nodes = Recorded::new();
    nodes.note(1, Note::Unfit("its disk has less free space than the reserve".to_owned()));
    nodes.run(2000);
    nodes.has_load = false;
    nodes.run(5000);
    nodes.note(1, Note::Fit);
    nodes.has_load = true;
    nodes.run(1000);
    assert_answer(&nodes.replay(&[1, 2, 3]), &["served no writes for 5.0 s", "refuses writes"]);
}
