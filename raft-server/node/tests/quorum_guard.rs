//! Changes of the voters that would stop the cluster.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{Inbox, MembershipVersions, PeerAddress, Transport};
use raft_core::{
    Incarnation, LogIndex, MemberInfo, MembershipChange, MembershipRefusal, Message, NodeId,
    Priority, PromoteWhen, Refusal,
};
use raft_server_node::{ChangeMembershipError, NodeHandle};
use raft_testkit::{Cluster, Crash};
use raft_transport_mem::{Hub, MemTransport};

use super::cluster::{A_WHILE, WAIT_MAX, begin, led, nodes, shut_down, write_all};
use super::threaded::{Ports, three, within};

const fn removal(node: u64) -> MembershipChange {
    MembershipChange::Remove { node: NodeId(node) }
}

/// The voters that have not responded, and the node that has asked them.
fn risk(outcome: Result<LogIndex, ChangeMembershipError>) -> (Vec<u64>, u64) {
    let Err(ChangeMembershipError::QuorumAtRisk(risk)) = outcome else { panic!("{outcome:?}") };
    (risk.silent.iter().map(|node| node.get()).collect(), risk.checked_by.get())
}

/// Node 3 has responded a moment before.
#[test]
fn no_change_takes_the_vote_that_the_quorum_needs() {
    let (mut c, leader) = led(nodes(3));
    c.run_for(A_WHILE);
    c.crash(3, Crash::KeepAll);
    let (node, version) = (NodeId(2), c.status(1).membership_version);
    let (voters, learners) = ([1, 3].map(NodeId).into(), [node].into());
    for change in [
        removal(1),
        removal(2),
        MembershipChange::Demote { node },
        MembershipChange::Replace { node, incarnation: Incarnation(9) },
        MembershipChange::Set { voters, learners, nodes: BTreeMap::new() },
    ] {
        assert_eq!(risk(c.block_on(leader.change_membership(change.clone(), None))), (vec![3], 1));
        let follower = c.node_handle(2);
        let forwarded = follower.change_membership_within(change, None, WAIT_MAX);
        assert_eq!(risk(c.block_on(forwarded)), (vec![3], 1));
    }
    let refused = c.block_on(leader.remove_member(node, WAIT_MAX)).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "without the vote of node 2 the cluster would stop: it needs 2 of the other 2 voters, and node 1 gets no \
         response from node 3; repair or remove that first"
    );
    assert_eq!(c.status(1).membership_version, version);
    write_all(&mut c, ["a"]);
    for node in [3, 2] {
        c.block_on(leader.change_membership(removal(node), None)).unwrap();
    }
}

#[test]
fn leader_keeps_its_vote_while_the_other_voters_could_elect_nobody() {
    for (from, to) in [(2, 3), (3, 2)] {
        let (mut c, leader) = led(nodes(3));
        c.run_for(A_WHILE);
        c.cut(from, to);
        assert_eq!(risk(c.block_on(leader.change_membership(removal(1), None))), (vec![2], 3));
        c.heal();
        c.block_on(leader.change_membership(removal(1), None)).unwrap();
    }
}

#[test]
fn leader_keeps_its_vote_while_the_only_other_candidate_is_down() {
    let (mut c, leader) = led(nodes(4));
    for node in [3, 4] {
        let never = MembershipChange::SetPriority { node: NodeId(node), priority: Priority::NEVER };
        c.block_on(leader.change_membership_within(never, None, WAIT_MAX)).unwrap();
    }
    c.crash(2, Crash::KeepAll);
    assert_eq!(risk(c.block_on(leader.change_membership(removal(1), None))), (vec![2], 1));
}

#[test]
fn leader_keeps_its_vote_if_the_change_itself_leaves_no_candidate_that_works() {
    let (mut c, leader) = led(nodes(4));
    c.crash(2, Crash::KeepAll);
    let never = MemberInfo { priority: Priority::NEVER, ..MemberInfo::default() };
    let nodes = [3, 4].map(|node| (NodeId(node), never.clone())).into();
    let (voters, learners) = ([2, 3, 4].map(NodeId).into(), [].into());
    let change = MembershipChange::Set { voters, learners, nodes };
    let version = c.status(1).membership_version;
    assert_eq!(risk(c.block_on(leader.change_membership(change, Some(version)))), (vec![2], 1));
}

/// The change would never be committed, and no other change is possible before that.
#[test]
fn voter_that_responds_and_stores_nothing_does_not_count() {
    let (mut c, leader) = led(nodes(3));
    c.disk_by_hand(3);
    write_all(&mut c, ["a"]);
    assert_eq!(risk(c.block_on(leader.change_membership(removal(2), None))), (vec![3], 1));
    let again = begin(&mut c, leader.change_membership(removal(2), None));
    c.disk_at_once(3);
    c.block_on(again).unwrap();
}

#[test]
fn forced_change_is_made_at_the_leader_and_at_a_follower() {
    for at in [1, 2] {
        let (mut c, _) = led(nodes(3));
        c.crash(3, Crash::KeepAll);
        let (node, demotion) = (c.node_handle(at), MembershipChange::Demote { node: NodeId(2) });
        let forced = begin(&mut c, node.force_membership_change_within(demotion, None, WAIT_MAX));
        c.run_for(A_WHILE);
        assert!(c.status(1).membership.learners.contains(&NodeId(2)));
        c.restart(3);
        c.block_on(forced).unwrap();
    }
}

#[test]
fn guard_needs_no_heartbeat() {
    let (mut c, leader) = led(Cluster::new(3).whole_nodes());
    c.block_on(leader.change_membership(removal(2), None)).unwrap();
}

#[test]
fn learner_that_has_just_failed_is_not_promoted() {
    let (mut c, leader) = led(nodes(1).spares(1));
    c.add_learner(1, 2);
    c.run_for(A_WHILE);
    c.crash(2, Crash::KeepAll);
    let promotion = MembershipChange::Promote { node: NodeId(2), when: PromoteWhen::Now };
    let refused = c.block_on(leader.change_membership(promotion, None));
    let Err(ChangeMembershipError::Refused(Refusal::Membership(refusal))) = refused else {
        panic!("{refused:?}")
    };
    assert!(matches!(refusal, MembershipRefusal::Lagging { .. }), "{refusal}");
    write_all(&mut c, ["a"]);
}

/// Until it has stored its addition it knows only of its removal, and its host may delete it.
#[test]
fn member_that_is_added_again_is_not_promoted_before_it_has_stored_that() {
    let (mut c, leader) = led(nodes(3));
    c.block_on(leader.change_membership(removal(3), None)).unwrap();
    c.run_for(A_WHILE);
    c.disk_by_hand(3);
    let (node, info) = (NodeId(3), MemberInfo::default());
    c.block_on(leader.change_membership(MembershipChange::AddLearner { node, info }, None))
        .unwrap();
    c.run_for(A_WHILE);
    let promotion = || MembershipChange::Promote { node, when: PromoteWhen::Now };
    let early = c.block_on(leader.change_membership(promotion(), None)).unwrap_err();
    assert!(early.to_string().contains("is behind"), "{early}");
    c.disk_at_once(3);
    c.run_for(A_WHILE);
    c.block_on(leader.change_membership(promotion(), None)).unwrap();
}

#[test]
fn change_that_waits_ends_with_its_caller_its_leadership_or_its_node() {
    let (mut c, leader) = led(nodes(3));
    c.cut_off(3);
    drop(begin(&mut c, leader.change_membership_within(removal(2), None, WAIT_MAX)));
    c.run_for(A_WHILE);
    c.heal();
    c.run_for(3 * A_WHILE);
    assert!(c.status(1).membership.contains(NodeId(2)));

    c.cut_off(3);
    let deposed = begin(&mut c, leader.change_membership(removal(2), None));
    c.step_down(1);
    assert_eq!(c.block_on(deposed), Err(Refusal::NoLeader.into()));
    c.elect(1);
    let stopped = begin(&mut c, leader.change_membership(removal(2), None));
    shut_down(&mut c, 1);
    assert_eq!(c.block_on(stopped), Err(ChangeMembershipError::Stopped));
}

/// A transport as it was written for release 0.1.0.
struct WithoutHostMessages(MemTransport);

impl Transport for WithoutHostMessages {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, message: Message) {
        self.0.send(message);
    }

    fn set_peers(&self, peers: &[PeerAddress], version: Option<LogIndex>) {
        self.0.set_peers(peers, version);
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

/// Node 1 leads again, with another transport.
async fn with_leader_over<T: Transport>(
    connect: impl FnOnce(Hub, Arc<dyn Inbox>) -> T + Send + 'static,
) -> [(NodeHandle, Ports); 3] {
    let hub = Hub::new();
    let [(first, ports), second, third] = three(&hub, |_| {}).await;
    within(first.leading()).await.unwrap();
    first.shutdown().await;
    let builder = ports.builder(&hub, 1, 3).connect(move |inbox| Ok(connect(hub, inbox)));
    let first = builder.start().await.unwrap();
    // The others withhold their votes until they have missed the leader for a heartbeat.
    within(async {
        loop {
            first.campaign().await;
            if tokio::time::timeout(A_WHILE, first.leading()).await.is_ok() {
                return;
            }
        }
    })
    .await;
    [(first, ports), second, third]
}

#[tokio::test]
async fn responses_to_heartbeats_count_where_there_are_no_host_messages() {
    let connect = |hub: Hub, inbox| WithoutHostMessages(hub.join(NodeId(1), inbox));
    let [(leader, _), _second, (third, _)] = with_leader_over(connect).await;
    third.shutdown().await;
    assert_eq!(risk(within(leader.change_membership(removal(2), None)).await), (vec![3], 1));
    leader.remove_member(NodeId(3), WAIT_MAX).await.unwrap();
}

/// As in release 0.1.2: it knows no request after the first two kinds, and makes a change without a check.
struct EarlierRelease(Arc<dyn Inbox>);

impl Inbox for EarlierRelease {
    raft_core::without! { bootstrap_fingerprint introduction deliver_introduction }

    fn deliver(&self, message: Message) {
        self.0.deliver(message);
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.0.peer_unreachable(peer);
    }

    fn deliver_from_host(&self, from: NodeId, payload: Bytes) {
        // After the tag, the id of 8 bytes, the term, and the incarnation of 6 bytes.
        const KIND: usize = 16;
        let mut payload = payload.to_vec();
        if payload[0] == 0 {
            payload[KIND] = if payload[KIND] == 1 { 3 } else { 99 };
        }
        self.0.deliver_from_host(from, payload.into());
    }
}

#[tokio::test]
async fn follower_guards_a_change_for_a_leader_of_an_earlier_release() {
    let connect = |hub: Hub, inbox| hub.join(NodeId(1), Arc::new(EarlierRelease(inbox)));
    let [_leader, (second, _), (third, _)] = with_leader_over(connect).await;
    third.shutdown().await;
    let refused = second.change_membership_within(removal(1), None, WAIT_MAX).await;
    assert_eq!(risk(refused), (vec![3], 2));
    second.change_membership_within(removal(3), None, WAIT_MAX).await.unwrap();
    second.force_membership_change_within(removal(2), None, WAIT_MAX).await.unwrap();
}
