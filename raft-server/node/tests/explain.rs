//! `NodeHandle::explain` and `NodeHandle::events`.

use std::sync::Arc;

use raft_core::{Event, NodeId, RoleKind};
use raft_server_node::{HostFinding, HostInsight, StreamedEvent};
use raft_transport_mem::Hub;

use super::cluster::{
    WAIT_MAX, led, nodes, nodes_with_short_timeout, shut_down, with_queues, write_all,
};
use super::threaded::{propose, three, within};

#[test]
fn a_leader_without_followers_names_them() {
    let (mut c, leader) = led(nodes_with_short_timeout(3));
    write_all(&mut c, ["a"]);
    shut_down(&mut c, 2);
    shut_down(&mut c, 3);
    // Until the last messages of the others are not recent any more.
    c.run_until(WAIT_MAX, |c| !c.explain(1).findings.is_empty());
    let explanation = c.block_on(leader.explain()).to_string();
    assert!(explanation.contains("contact with 1 only"), "{explanation}");
}

/// A simulated disk waits before the call, so the host would know of no write.
#[tokio::test]
async fn a_write_that_hangs_is_explained_by_the_core_and_by_the_host() {
    let [(leader, ports), _second, _third] = three(&Hub::new(), |_| {}).await;
    within(leader.leading()).await.unwrap();
    let _hang = ports.disk.hang.lock().await;
    let explained = async {
        loop {
            let explanation = leader.explain().await;
            if !explanation.host.is_empty() {
                return explanation.to_string();
            }
        }
    };
    let explanation = tokio::select! {
        explanation = within(explained) => explanation,
        _ = propose(&leader, "a") => panic!("the command is not durable here"),
    };
    assert!(explanation.contains("disk: the disk of this node has been writing"), "{explanation}");
    assert!(explanation.contains("disk: a write of 1 changes with "), "{explanation}");
}

#[test]
fn a_stopped_node_explains_why_it_has_stopped() {
    let (mut c, node) = led(nodes(1));
    shut_down(&mut c, 1);
    let explanation = c.block_on(node.explain());
    assert!(matches!(explanation.host[..], [HostFinding::Stopped { .. }]), "{explanation}");
}

#[test]
fn a_queue_that_is_more_than_half_full_is_explained() {
    let (mut c, node) = led(with_queues(nodes(1), |queues| queues.pending_max = 2));
    c.apply_by_hand(1);
    c.propose(1, "slow");
    assert_eq!(c.block_on(node.explain()).host, []);
    c.propose(1, "next");
    let filled = HostFinding::QueueFills { queue: "requests", length: 2, length_max: 2 };
    assert_eq!(c.block_on(node.explain()).host, [filled]);
}

/// A part of a host that has lost its connection to node 2.
struct Unconnected;

impl HostInsight for Unconnected {
    fn explain(&self, findings: &mut Vec<HostFinding>) {
        let last_error = Some("refused".to_owned());
        findings.push(HostFinding::PeerUnconnected { node: NodeId(2), last_error });
    }
}

#[test]
fn parts_of_the_host_add_what_they_find() {
    let (mut c, node) = led(nodes(1));
    node.add_insight(Arc::new(Unconnected));
    let explanation = c.block_on(node.explain());
    let text = explanation.to_string();
    assert!(text.ends_with("\n  peers: no connection to node 2: refused"), "{text}");
    let core = explanation.raft.findings.len();
    let of_host: Vec<_> = explanation.lines().skip(core).collect();
    assert_eq!(of_host, [("peers", "no connection to node 2: refused".to_owned())]);
}

/// A program with a command of its own.
struct OwnWords;

impl HostInsight for OwnWords {
    fn explain(&self, _findings: &mut Vec<HostFinding>) {}

    fn reword(&self, finding: &HostFinding) -> Option<String> {
        matches!(finding, HostFinding::Excluded(_)).then(|| "run `bank join`".to_owned())
    }
}

#[test]
fn advice_names_a_call_of_the_library_unless_the_program_rewords_it() {
    let (mut c, _) = led(nodes(1).spares(1));
    let spare = c.node_handle(2);
    let text = c.block_on(spare.explain()).to_string();
    assert!(text.contains("`add_member` with node 2") && !text.contains("raft-server"), "{text}");
    spare.add_insight(Arc::new(OwnWords));
    let explanation = c.block_on(spare.explain());
    assert!(explanation.to_string().ends_with("membership: run `bank join`"), "{explanation}");
    assert_eq!(explanation.lines().last().unwrap().1, spare.describe(&explanation.host[0]));
}

#[test]
fn a_silent_follower_is_an_event() {
    let (mut c, leader) = led(nodes_with_short_timeout(3));
    write_all(&mut c, ["a"]);
    let mut events = leader.events();
    shut_down(&mut c, 3);
    let event = c.block_on(events.next()).expect("the node runs");
    let StreamedEvent::Event(Event::FollowerSilent { follower, .. }) = event else {
        panic!("{event:?}")
    };
    assert_eq!(follower, NodeId(3));
}

#[test]
fn events_are_a_stream_until_the_node_stops() {
    let (mut c, node) = led(nodes(1));
    let mut events = node.events();
    c.step_down(1);
    let event = c.block_on(events.next()).expect("the node runs");
    let StreamedEvent::Event(Event::RoleChanged { role, .. }) = event else { panic!("{event:?}") };
    assert_eq!(role, RoleKind::Follower);
    shut_down(&mut c, 1);
    while c.block_on(events.next()).is_some() {}
}
