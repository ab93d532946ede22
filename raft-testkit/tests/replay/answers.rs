//! The first paragraph names the true cause.

use raft_core::recording::Cause;
use raft_core::{
    Body, ClusterId, GroupId, Incarnation, Input, Message, NodeId, PersistId, PreVoteResponse,
    RequestId, RequestVoteResponse, Rpc, Term,
};
use raft_testkit::replay::{IncidentKind, Replay};

use super::recorded_nodes::Recorded;

#[track_caller]
pub(super) fn assert_answer(replay: &Replay, parts: &[&str]) {
    let answer = &replay.main_incident().expect("an incident").answer;
    assert!(parts.iter().all(|part| answer.contains(part)), "{answer}");
}

#[test]
fn killed_leader_is_missing_and_its_connection_is_closed() {
    let mut nodes = Recorded::new();
    nodes.at(1).is_running = false;
    nodes.run(10);
    [2, 3].into_iter().for_each(|node| nodes.give(node, Input::PeerUnreachable(NodeId(1))));
    nodes.run(2000);
    let replay = nodes.replay(&[2, 3]);
    assert_answer(
        &replay,
        &["leader of term 2", "nothing arrived from node 1 for", "its process is killed"],
    );
    assert!(
        replay.summary().starts_with("node 1: missing from the recording\n"),
        "{}",
        replay.summary()
    );
}

#[test]
fn stalled_disk_is_named_with_its_time() {
    let mut nodes = Recorded::new();
    nodes.at(1).is_disk_stalled = true;
    nodes.run(10_000);
    let replay = nodes.replay(&[1, 2, 3]);
    assert_answer(
        &replay,
        &["nothing arrived from node 1", "node 1's disk had been syncing for", "stepped down"],
    );
    let stall = replay.incidents().iter().find(|it| it.kind == IncidentKind::Stall).unwrap();
    assert!(stall.title.starts_with("the disk of node 1 stalled for at least"), "{}", stall.title);
}

#[test]
fn cut_link_is_named_with_its_direction() {
    let (outgoing, incoming) = ([(1, 2), (1, 3)], [(2, 1), (3, 1)]);
    let cases = [
        (outgoing.to_vec(), &["the link from node 1 to node", "in that direction only"]),
        (
            incoming.to_vec(),
            &["without contact to a quorum", "to node 1 failed in that direction only"],
        ),
        ([outgoing, incoming].concat(), &["never arrived", "the link between them failed"]),
        (
            vec![(1, 3)],
            &["from node 1 to node 3 failed in that direction only", "It was not elected"],
        ),
    ];
    for (links, parts) in cases {
        let mut nodes = Recorded::new();
        nodes.cut.extend(links);
        nodes.run(3000);
        nodes.cut.clear();
        nodes.run(1000);
        assert_answer(&nodes.replay(&[1, 2, 3]), parts);
    }
}

/// A hypervisor may stop the clock too, so that the node itself notices nothing.
#[test]
fn paused_machine_is_named_whether_or_not_its_clock_runs() {
    for is_clock_running in [true, false] {
        let mut nodes = Recorded::new();
        (nodes.at(1).is_running, nodes.at(1).is_clock_running) = (false, is_clock_running);
        nodes.run(3000);
        nodes.at(1).is_clock_running = true;
        if is_clock_running {
            nodes.resume(1);
        }
        nodes.at(1).is_running = true;
        nodes.run(1000);
        assert_answer(&nodes.replay(&[1, 2, 3]), &["node 1 did not run for 3.0 s", "was paused"]);
    }
}

#[test]
fn node_that_has_long_campaigned_in_vain_is_not_the_cause_of_an_election() {
    let mut nodes = Recorded::new();
    nodes.has_load = false;
    nodes.run(100);
    nodes.cut.insert((1, 3));
    nodes.run(5000);
    nodes.at(1).is_running = false;
    nodes.run(310);
    nodes.give(3, Input::Campaign);
    nodes.run(2000);
    nodes.resume(1);
    nodes.run(100);
    assert_answer(
        &nodes.replay(&[1, 2, 3]),
        &["Node 3 had campaigned for 4.9 s", "node 1 did not run for"],
    );
}

#[test]
fn node_that_returns_from_a_partition_has_not_caused_an_earlier_election() {
    let mut nodes = Recorded::with(3, 64 << 10);
    nodes.cut.extend([(1, 3), (2, 3), (3, 1), (3, 2)]);
    nodes.run(1000);
    nodes.give(1, Input::TransferLeadership { id: RequestId(0), to: Some(NodeId(2)) });
    nodes.run(30_000);
    nodes.cut.clear();
    nodes.run(1000);
    let replay = nodes.replay(&[1, 2, 3]);
    assert!(replay.election(2).is_err(), "{:?}", replay.incidents());
    assert_answer(
        &replay,
        &["Node 3 campaigned because", "It was not elected, and followed node 2"],
    );
}

#[test]
fn leader_that_wins_again_after_an_outage_does_not_blame_its_followers() {
    let mut nodes = Recorded::new();
    nodes.cut.extend([(1, 2), (1, 3), (2, 1), (3, 1), (2, 3), (3, 2)]);
    nodes.run(2000);
    nodes.cut.clear();
    nodes.give(1, Input::Campaign);
    nodes.run(1000);
    let replay = nodes.replay(&[1, 2, 3]);
    assert_answer(&replay, &["Node 1 became", "without contact to a quorum", "never arrived"]);
    assert!(!replay.election(2).unwrap().answer.contains("sent it nothing"));
}

#[test]
fn transfer_and_shutdown_are_told_from_failures() {
    let mut nodes = Recorded::new();
    nodes.give(1, Input::TransferLeadership { id: RequestId(0), to: Some(NodeId(2)) });
    nodes.run(100);
    assert_answer(
        &nodes.replay(&[1, 2, 3]),
        &["Node 2 campaigned because node 1 transferred", "on request"],
    );
    nodes.at(2).is_running = false;
    let last = nodes.file(2, Cause::Shutdown);
    nodes.run(2000);
    let replay = Replay::of([last, nodes.files(&[1, 3])].concat()).unwrap();
    assert_answer(&replay, &["leader of term 3", "node 2 was shut down"]);
}

#[test]
fn failed_assertion_is_repeated_with_its_message() {
    let mut nodes = Recorded::new();
    nodes.give(2, Input::Persisted(PersistId(u64::MAX)));
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| nodes.run(1))).is_err());
    assert_answer(
        &nodes.replay(&[1, 2, 3]),
        &["Node 2 failed an assertion", "only persists that were emitted"],
    );
}

#[test]
fn two_leaders_of_one_term_violate_a_rule() {
    let mut nodes = Recorded::new();
    nodes.cut.extend([(1, 2), (1, 3), (2, 1), (3, 1), (2, 3), (3, 2)]);
    let pre_vote =
        (1, Body::PreVoteResponse(PreVoteResponse { campaign_term: Term(2), granted: true }));
    let vote = (2, Body::RequestVoteResponse(RequestVoteResponse { granted: true }));
    for node in [2, 3] {
        nodes.give(node, Input::Campaign);
        for (term, body) in [pre_vote.clone(), vote.clone()] {
            nodes.run(5);
            let (cluster, group, rpc) =
                (ClusterId(7), GroupId(0), Rpc::new(Term(term), body).unwrap());
            let (from, from_incarnation, to) = (NodeId(1), Incarnation(1), NodeId(node));
            let forged =
                Message { cluster, group, from, from_incarnation, to, to_incarnation: None, rpc };
            nodes.give(node, Input::Message(forged));
        }
    }
    nodes.run(5);
    let replay = Replay::of(nodes.files(&[1, 2, 3])).unwrap();
    assert_eq!(replay.defect().unwrap().kind, IncidentKind::Violation);
    assert_answer(
        &replay,
        &["election safety is violated: n2 leads term 2; n3 leads term 2 as well"],
    );
}

#[test]
fn gap_is_listed_and_its_messages_are_not_lost() {
    let mut nodes = Recorded::with(3, 32 << 10);
    let early = nodes.files(&[1, 2, 3]);
    nodes.run(20_000);
    let replay = Replay::of([early, nodes.files(&[1, 2, 3])].concat()).unwrap();
    assert_eq!(replay.summary().matches("then after a gap").count(), 3, "{}", replay.summary());
    assert!(replay.length().abs_diff(std::time::Duration::from_secs(22)).as_millis() < 10);
    assert_eq!(replay.incidents().len(), 1, "{:?}", replay.incidents());
}

#[test]
fn later_transfer_does_not_hide_an_election_and_all_cut_links_are_named() {
    let mut nodes = super::traces::cut_off(3);
    nodes.cut.clear();
    nodes.run(1000);
    let leader = nodes.at(2).core.leader().unwrap().get();
    nodes.give(leader, Input::TransferLeadership { id: RequestId(0), to: Some(NodeId(1)) });
    nodes.run(1000);
    let replay = nodes.replay(&[1, 2, 3]);
    assert!(replay.election(3).unwrap().answer.contains("on request"));
    assert_answer(&replay, &["leader of term 2", "Nor did node 1 reach node "]);
}

#[test]
fn cluster_without_a_leader_is_the_main_incident_and_its_next_election_says_for_how_long() {
    let mut nodes = super::traces::cut_off(3);
    nodes.cut.extend([(2, 3), (3, 2), (2, 1), (3, 1)]);
    nodes.run(5000);
    assert_answer(&nodes.replay(&[1, 2, 3]), &["It still had no leader when its recording ends"]);
    nodes.cut.clear();
    nodes.run(2000);
    assert_answer(&nodes.replay(&[1, 2, 3]), &[" s after node ", "had stepped down."]);
}
