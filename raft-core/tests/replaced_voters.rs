//! A voter that has lost its disk is replaced by its next incarnation, while other voters change.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{FirstElection, Incarnation, MemberInfo, MembershipChange, NodeId};
use raft_testkit::{Cluster, Crash, any, append, append_response, pre_vote};

fn ids(of: &[u64]) -> BTreeSet<NodeId> {
    of.iter().copied().map(NodeId).collect()
}

/// These voters and learners; `named` states incarnations.
fn set(voters: &[u64], learners: &[u64], named: &[(u64, u64)]) -> MembershipChange {
    let info = |incarnation| MemberInfo {
        incarnation: Some(Incarnation(incarnation)),
        ..MemberInfo::default()
    };
    let nodes = named.iter().map(|&(node, incarnation)| (NodeId(node), info(incarnation)));
    MembershipChange::Set {
        voters: ids(voters),
        learners: ids(learners),
        nodes: nodes.collect::<BTreeMap<_, _>>(),
    }
}

/// Node 3 has lost its disk; node 4 is to vote in its place.
fn replace_3_by_4() -> MembershipChange {
    set(&[1, 2, 4], &[3], &[(3, 2), (4, 1)])
}

/// Nodes 1 and 3 commit a command while leader 2 is paused. Node 3 loses its disk, and node 2 continues
/// without a link to node 1.
fn supersede_leader_and_wipe_voter(c: &mut Cluster) {
    c.elect(2);
    c.deliver_all();
    c.block(2);
    c.elect_with(1, &[3]);
    let write = c.propose(1, "add 7");
    c.deliver_all();
    c.expect(write).is_applied_with("7");
    c.wipe(3);
    c.drop(any().to(2));
    c.cut(1, 2);
    c.cut(2, 1);
    c.unblock(2);
}

#[test]
fn wiped_voters_leave_before_the_other_voters_change() {
    let mut c = Cluster::new(5).spares(2).scenario("a change of voters replaces a wiped one").described(
        "Two voters have lost their disks and become learners, and two other nodes vote in their place. \
         One request does it in steps: no configuration counts a new incarnation for an earlier one.",
    );
    c.elect(1);
    c.deliver_all();
    c.wipe(4);
    c.wipe(5);
    let named = [(4, 2), (5, 2), (6, 1), (7, 1)];
    c.section("the wiped voters leave, one after the other").tests(&["membership_change/joint"]);
    let change = c.change_membership(1, set(&[1, 2, 3, 6, 7], &[4, 5], &named));
    c.expect_members(1, "1 2 3 5 learners 4");
    for node in [2, 3] {
        c.deliver(append().to(node));
        c.deliver(append_response().from(node));
    }
    c.expect_members(1, "1 2 3 learners 4 5");
    c.section("the new voters enter");
    c.deliver_all();
    c.expect(change).is_membership_changed();
    c.expect_members(1, "1 2 3 6 7 learners 4 5");
    let membership = &c.status(1).membership;
    assert_eq!([4, 5].map(|node| membership.incarnation(NodeId(node))), [Some(Incarnation(2)); 2]);
}

/// Node 2 was paused, and does not know that it leads no more. With the vote of the next incarnation of
/// node 3 in the place of the earlier one, it would commit other entries than node 1 has.
#[test]
fn superseded_leader_commits_nothing_with_the_successor_of_a_voter() {
    let mut c = Cluster::new(3).spares(1);
    supersede_leader_and_wipe_voter(&mut c);
    let change = c.change_membership(2, replace_3_by_4());
    let other = c.propose(2, "add 1");
    c.deliver_all();
    c.heartbeat(2);
    c.deliver_all();
    c.expect(change).is_pending();
    c.expect(other).is_pending();
}

/// The next leader does not know what was requested: the membership stays at the step that was made.
#[test]
fn change_can_be_requested_again_after_a_leader_failed_between_its_steps() {
    let mut c = Cluster::new(3).spares(1);
    c.elect(1);
    c.deliver_all();
    c.wipe(3);
    let change = c.change_membership(1, replace_3_by_4());
    c.deliver(append().to(2));
    c.crash(1, Crash::LoseUnsynced);
    c.expect(change).is_unknown();
    c.restart(1);
    c.elect(2);
    c.deliver_all();
    c.expect_members(2, "1 2 learners 3");
    let again = c.change_membership(2, replace_3_by_4());
    c.deliver_all();
    c.expect(again).is_membership_changed();
    c.expect_members(2, "1 2 4 learners 3");
}

/// The leader pins what it has met with its next heartbeat. A request does not pin another incarnation
/// of a voter before that.
#[test]
fn voter_keeps_the_incarnation_that_the_leader_has_met() {
    let mut c = unpinned_founders();
    c.elect(1);
    c.deliver_all();
    assert_eq!(c.status(1).membership.incarnation(NodeId(3)), None);
    let change = c.change_membership(1, set(&[1, 2, 3], &[], &[(3, 2)]));
    c.expect(change).is_refused();
    let same = c.change_membership(1, set(&[1, 2, 3], &[], &[(3, 1)]));
    c.deliver_all();
    c.expect(same).is_membership_changed();
}

/// A first leader that a majority elects pins them only with a heartbeat.
fn unpinned_founders() -> Cluster {
    let cluster = Cluster::new(3).bootstrap_each_start();
    cluster.config(|settings| settings.first_election = FirstElection::Majority)
}

/// The same without a change of the membership, before any leader has pinned an incarnation.
#[test]
fn successor_of_a_voter_does_not_count_although_no_incarnation_is_pinned() {
    let mut c = unpinned_founders();
    supersede_leader_and_wipe_voter(&mut c);
    c.campaign(3);
    c.deliver(pre_vote().from(3).to(2));
    let other = c.propose(2, "add 1");
    for _ in 0..3 {
        c.deliver_all();
        c.heartbeat(2);
    }
    c.expect(other).is_pending();
    assert_eq!(c.status(2).membership.incarnation(NodeId(3)), Some(Incarnation(1)));
}
