//! The calls that add, replace and remove a member, and promotions that wait.

use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{MembershipChange, MembershipRefusal, NodeId, PromoteWhen, Refusal};
use raft_server_node::ChangeMembershipError;
use raft_testkit::Crash;

use super::cluster::{
    A_WHILE, Nodes, WAIT_MAX, converges, led, nodes, nodes_with_short_timeout, write_all,
};

const FOURTH: NodeId = NodeId(4);
const SLOW_CONNECTION: Duration = Duration::from_secs(2);

fn refused(refusal: MembershipRefusal) -> Result<(), ChangeMembershipError> {
    Err(Refusal::Membership(refusal).into())
}

fn voters(c: &Nodes, at: u64) -> Vec<u64> {
    c.status(at).membership.voters.iter().map(|voter| voter.get()).collect()
}

#[test]
fn member_is_added_replaced_and_removed_and_each_call_may_be_repeated() {
    let (mut c, _) = led(nodes(3).spares(1));
    write_all(&mut c, ["a"]);
    let follower = c.node_handle(2);
    let add = |address| follower.add_member(PeerAddress::new(FOURTH, address), WAIT_MAX);
    for _ in 0..2 {
        c.block_on(add("four")).unwrap();
        assert_eq!(voters(&c, 1), [1, 2, 3, 4]);
    }
    assert_eq!(c.block_on(add("five")), refused(MembershipRefusal::AlreadyAMember(FOURTH)));

    c.wipe(4);
    let incarnation = c.node_handle(4).identity().incarnation;
    for _ in 0..2 {
        c.block_on(follower.replace_member(FOURTH, incarnation, WAIT_MAX)).unwrap();
        assert_eq!(voters(&c, 1), [1, 2, 3, 4]);
        assert_eq!(c.status(1).membership.incarnation(FOURTH), Some(incarnation));
    }
    converges(&mut c, 4);

    for node in [4, 4, 2, 2] {
        c.block_on(follower.remove_member(NodeId(node), WAIT_MAX)).unwrap();
        c.run_for(A_WHILE);
    }
    assert_eq!(voters(&c, 1), [1, 3]);
}

#[test]
fn call_does_not_trust_the_membership_of_a_node_that_lags() {
    let (mut c, leader) = led(nodes(3).spares(1));
    c.cut_off(2);
    c.block_on(leader.add_member(PeerAddress::new(FOURTH, ""), WAIT_MAX)).unwrap();
    let lagging = c.node_handle(2);
    c.heal();
    c.block_on(lagging.remove_member(FOURTH, WAIT_MAX)).unwrap();
    assert_eq!(voters(&c, 1), [1, 2, 3]);
}

#[test]
fn addition_waits_for_a_slow_node_and_outlasts_its_leader() {
    let (mut c, _) = led(nodes_with_short_timeout(3).spares(1));
    c.run_for(A_WHILE);
    c.cut_off(4);
    // The leader makes the first change, and its response is lost.
    c.cut(1, 2);
    let follower = c.node_handle(2);
    let added =
        c.spawn(async move { follower.add_member(PeerAddress::new(FOURTH, ""), WAIT_MAX).await });
    c.run_for(A_WHILE);
    c.crash(1, Crash::KeepAll);
    c.run_for(SLOW_CONNECTION);
    assert!(!added.is_finished());
    c.heal();
    assert_eq!(c.block_on(added), Ok(()));
    assert_eq!(voters(&c, 4), [1, 2, 3, 4]);
}

#[test]
fn removal_of_its_learner_ends_an_addition() {
    let (mut c, leader) = led(nodes(3).spares(1));
    c.cut_off(4);
    let adding = leader.clone();
    let added =
        c.spawn(async move { adding.add_member(PeerAddress::new(FOURTH, ""), WAIT_MAX).await });
    c.run_for(A_WHILE);
    c.block_on(leader.remove_member(FOURTH, WAIT_MAX)).unwrap();
    assert_eq!(c.block_on(added), refused(MembershipRefusal::NotAMember(FOURTH)));
}

/// The leader pins the incarnation of the learner when it connects, which is another version.
#[test]
fn promotion_waits_for_its_learner_until_its_time_is_over() {
    for names_version in [false, true] {
        let (mut c, leader) = led(nodes_with_short_timeout(3).spares(1));
        c.cut_off(4);
        let addition = MembershipChange::AddLearner { node: FOURTH, info: <_>::default() };
        let version =
            c.block_on(leader.change_membership_within(addition, None, WAIT_MAX)).unwrap();
        let promote = |time_max| {
            let promotion = MembershipChange::Promote { node: FOURTH, when: PromoteWhen::CaughtUp };
            let leader = leader.clone();
            let if_version = names_version.then_some(version);
            async move { leader.change_membership_within(promotion, if_version, time_max).await }
        };
        let late = c.block_on(promote(SLOW_CONNECTION)).unwrap_err().to_string();
        assert!(late.contains("it stays a learner") && !late.contains("that waits"), "{late}");
        let promoted = c.spawn(promote(WAIT_MAX));
        c.run_for(SLOW_CONNECTION);
        c.heal();
        c.block_on(promoted).unwrap();
    }
}

#[test]
fn change_as_read_is_refused_after_a_change_of_the_members() {
    let (mut c, leader) = led(nodes(3));
    let read = c.status(1).clone();
    let demotion = |node| MembershipChange::Demote { node: NodeId(node) };
    let version =
        c.block_on(leader.change_membership_as_read(demotion(3), &read, WAIT_MAX)).unwrap();
    let second = c.block_on(leader.change_membership_as_read(demotion(2), &read, WAIT_MAX));
    let expected = read.if_version();
    assert_eq!(second.map(drop), refused(MembershipRefusal::VersionDiffers { expected, version }));
}
