//! `NodeHandle::change_membership` and `NodeHandle::membership`.

use std::time::Duration;

use raft_core::{Incarnation, MemberInfo, MembershipChange, NodeId, Participation, PromoteWhen};

use super::cluster::{A_WHILE, WAIT_MAX, led, nodes};

#[test]
fn a_change_of_the_membership_is_published_at_every_member() {
    let (mut c, leader) = led(nodes(3));
    assert_eq!(c.node_handle(3).membership().borrow().participation, Participation::Voter);
    let change = MembershipChange::Demote { node: NodeId(3) };
    let version = c.block_on(leader.change_membership(change, None)).expect("committed");
    c.run_for(A_WHILE);
    for node in 1..=3 {
        let known = c.node_handle(node).membership().borrow().clone();
        let participation = if node == 3 { Participation::Learner } else { Participation::Voter };
        assert_eq!((known.version, known.participation), (version, participation));
        assert!(known.membership.learners.contains(&NodeId(3)));
    }
}

fn addition(node: u64) -> MembershipChange {
    let info = MemberInfo { incarnation: Some(Incarnation(1)), ..MemberInfo::default() };
    MembershipChange::AddLearner { node: NodeId(node), info }
}

/// It never campaigns, and so stays in the term of the former leader, while its own configuration does not
/// name the next one. Its own election timeout is ten minutes.
#[test]
fn learner_accepts_an_unknown_leader_after_ten_election_timeouts_of_the_cluster() {
    const SHORT: Duration = Duration::from_millis(100);
    let (mut c, former) = led(nodes(1).spares(2));
    c.block_on(former.change_membership(addition(2), None)).expect("committed");
    let shorten = former.change_settings(|_, all| all.election_timeout_min = Some(SHORT), None);
    c.block_on(shorten).expect("committed");
    c.run_until(WAIT_MAX, |c| c.status(2).settings.election_timeout_min == SHORT);

    c.cut_off(2);
    // The voters do not replace their leaders.
    let restore = former.change_settings(|_, all| all.election_timeout_min = None, None);
    c.block_on(restore).expect("committed");
    let promotion = MembershipChange::Promote { node: NodeId(3), when: PromoteWhen::CaughtUp };
    for change in [addition(3), promotion] {
        c.block_on(former.change_membership(change, None)).expect("committed");
    }
    c.block_on(former.transfer_leadership(Some(NodeId(3)))).expect("transferred");
    c.partition(&[&[1], &[2, 3]]);
    let learner = c.node_handle(2);
    c.run_until(WAIT_MAX, |_| learner.leadership().leader == Some(NodeId(3)));
}
