//! Witnesses: guards, the size of their logs, and times. The scenario files have the single failures.

use raft_core::{
    Body, DeclineReason, FollowerProposals, FollowerReads, MemberInfo, Membership,
    MembershipChange, MembershipError, NodeId, Rpc, TimeoutNowResponse,
};
use raft_testkit::{Cluster, Crash, Timers, any, install_snapshot, leader_is};

use crate::steps::{leader, led_by_node_1, millis, propose, weight};

fn two_and_one() -> Cluster {
    Cluster::new(3).witness(3)
}

#[test]
fn witnesses_are_a_majority_in_neither_half_of_a_joint_membership() {
    let mut joint =
        Membership::of_voters([1, 2].map(NodeId)).with_witness(NodeId(3)).with_witness(NodeId(4));
    assert_eq!(joint.check(), Ok(()));
    joint.outgoing = [1, 3, 4].map(NodeId).into();
    assert_eq!(joint.check(), Err(MembershipError::WitnessMajority));

    let mut c = led_by_node_1(Cluster::new(4).witness(3).witness(4));
    c.wipe(2);
    for change in [c.remove(1, 2), c.demote(1, 2), c.replace(1, 2), c.set_members(1, &[3], &[1])] {
        c.expect(change).is_refused_because("witnesses alone");
    }
}

#[test]
fn a_member_keeps_its_kind() {
    let mut c = led_by_node_1(two_and_one());
    for (node, info) in [(3, MemberInfo::default()), (2, MemberInfo::default().into_witness())] {
        let (voters, nodes) = ([1, 2, 3].map(NodeId).into(), [(NodeId(node), info)].into());
        let change =
            c.change_membership(1, MembershipChange::Set { voters, learners: [].into(), nodes });
        c.expect(change).is_refused_because("cannot change between");
    }
    let change = c.set_priority(1, 3, 200);
    c.expect(change).is_refused_because("priority must be 0");
    let (peer_address, client_address) = ("c:1".to_owned(), "c:2".to_owned());
    c.change_membership(
        1,
        MembershipChange::UpdateAddresses { node: NodeId(3), peer_address, client_address },
    );
    let info = &c.status(1).membership.nodes[&NodeId(3)];
    assert_eq!((info.client_address.as_str(), info.admin_address()), ("(witness)c:2", "c:2"));
}

#[test]
fn the_only_full_copy_keeps_its_vote() {
    let mut c = led_by_node_1(two_and_one().keep(0));
    c.cut(1, 2);
    propose(&mut c, 1);
    for change in [c.remove(1, 1), c.demote(1, 1)] {
        c.expect(change).is_refused_because("only full copy");
    }
    c.heal();
    c.heartbeat(1);
    c.deliver_all();
    let change = c.remove(1, 1);
    c.deliver_all();
    c.expect(change).is_membership_changed();
}

#[test]
fn the_second_copy_does_not_leave_in_favour_of_a_member_that_needs_a_snapshot() {
    let mut c = led_by_node_1(two_and_one().spares(1).keep(0));
    c.cut(1, 4);
    c.add_learner(1, 4);
    propose(&mut c, 3);
    let change = c.set_members(1, &[1, 3, 4], &[]);
    c.expect(change).is_refused_because("only full copy");
}

#[test]
fn the_second_copy_does_not_leave_in_favour_of_a_member_that_is_down_since_an_earlier_term() {
    let mut c = led_by_node_1(Cluster::new(4).witness(3).timers(Timers::On));
    c.crash(4, Crash::LoseUnsynced);
    propose(&mut c, 3);
    c.transfer(1, 2);
    c.run_for(millis(2_000));
    let change = c.remove(2, 1);
    c.expect(change).is_refused_because("only full copy");
}

#[test]
fn the_log_of_a_witness_stays_within_the_budget() {
    let mut c = led_by_node_1(
        two_and_one().keep(0).config(|it| it.compaction.follower_bytes_max = 10 * weight()),
    );
    c.crash(2, Crash::LoseUnsynced);
    propose(&mut c, 9);
    c.compact(3);
    c.expect_base(3, 1);
    assert!(!c.explain(1).to_string().contains("one full copy"));
    propose(&mut c, 20);
    c.expect_base(3, 20);
    assert!(c.explain(1).to_string().contains("one full copy"));
}

/// The witness may have shed its log under the earlier leader, and does not tell the new one.
#[test]
fn a_member_that_is_down_since_an_earlier_term_is_no_full_copy() {
    let mut c = led_by_node_1(two_and_one().timers(Timers::On));
    let is_alone = |c: &Cluster| c.explain(1).to_string().contains("one full copy");
    c.crash(2, Crash::LoseUnsynced);
    propose(&mut c, 3);
    c.run_for(millis(2_000));
    assert!(!is_alone(&c));
    c.crash(1, Crash::LoseUnsynced);
    c.restart(1);
    c.run_for(millis(5_000));
    assert!(leader(&c) == Some(1) && is_alone(&c));
    c.restart(2);
    c.run_for(millis(1_000));
    assert!(!is_alone(&c));
}

#[test]
fn a_lost_position_is_sent_again() {
    let mut c = led_by_node_1(two_and_one().keep(0).timers(Timers::On));
    c.crash(3, Crash::LoseUnsynced);
    propose(&mut c, 3);
    c.take_snapshot(1);
    c.lose(install_snapshot());
    c.restart(3);
    c.run_for(millis(200));
    c.expect_last(3, 1, 1);
    c.lose_nothing();
    c.run_for(millis(1_000));
    c.expect_converged();
}

#[test]
fn a_leading_witness_serves_no_forwarded_request() {
    let c = two_and_one()
        .follower_proposals(FollowerProposals::Forward)
        .follower_reads(FollowerReads::ReadIndex);
    let mut c = led_by_node_1(c.pre_vote(false));
    c.lose(raft_testkit::timeout_now());
    c.campaign(3);
    c.deliver_all();
    let requests = [c.propose(2, "add 1"), c.read(2), c.read(3), c.remove(3, 1)];
    c.deliver_all();
    requests.into_iter().for_each(|request| c.expect(request).is_refused());
}

/// Node 1 reaches only node 2, which would refuse its vote while it has a leader.
#[test]
fn a_witness_that_cannot_help_steps_down_and_stays_down() {
    let mut c = led_by_node_1(two_and_one().keep(0).timers(Timers::On));
    c.cut(1, 2);
    propose(&mut c, 1);
    c.crash(1, Crash::LoseUnsynced);
    c.restart(2);
    c.campaign(3);
    c.deliver_until(leader_is(3));
    c.run_for(millis(10_000));
    c.expect_follower(3, 2);
    c.heal();
    c.cut(1, 3);
    c.cut(3, 1);
    c.restart(1);
    c.run_until(millis(2_000), |c| c.machine(2).total() == 1);
}

/// Each request of the survivor raises the term of the witness, which cannot campaign before that is durable.
#[test]
fn a_witness_informs_a_survivor_without_pre_vote() {
    let mut c = led_by_node_1(two_and_one().pre_vote(false).timers(Timers::On));
    c.cut(1, 2);
    propose(&mut c, 1);
    c.disk_takes(3, millis(5));
    c.crash(1, Crash::LoseUnsynced);
    c.run_until(millis(3_000), |c| c.machine(2).total() == 1);
}

#[test]
fn a_witness_informs_a_survivor_that_lacks_its_own_promotion() {
    let mut c = led_by_node_1(Cluster::new(2).spares(1).witness(2).timers(Timers::On));
    c.add_learner(1, 3);
    c.run_for(millis(100));
    c.cut(1, 3);
    let promotion = c.promote(1, 3);
    c.deliver_all();
    c.expect(promotion).is_membership_changed();
    c.crash(1, Crash::LoseUnsynced);
    c.run_until(millis(1_000), |c| leader(c) == Some(3));
}

#[test]
fn writes_and_thrifty_reads_do_not_wait_for_a_far_witness() {
    let mut c = led_by_node_1(
        Cluster::new(3).witness(2).config(|it| it.thrifty_round_timeout = Some(millis(3))),
    );
    c.block(2);
    let write = c.propose(1, "add 1");
    c.deliver_all();
    c.expect(write).is_applied();
    for _ in 0..3 {
        let read = c.read(1);
        c.deliver(any().to(3));
        c.deliver(any().from(3));
        c.expect(read).is_read_ready();
    }
}

/// The median and the longest time in milliseconds until a full member leads. The first `lost` nodes fail. The last node has
/// their last write, and the others lack it. A write to a disk takes 3 ms.
fn failover(cluster: impl Fn() -> Cluster, lost: u64, is_reported: bool) -> [u64; 2] {
    let time = |seed| {
        let mut c = led_by_node_1(cluster().seed(seed).timers(Timers::On).untraced());
        let size = c.size() as u64;
        (lost + 1..size).for_each(|node| c.cut(1, node));
        propose(&mut c, 1);
        (1..=lost).for_each(|node| c.crash(node, Crash::LoseUnsynced));
        for node in lost + 1..=size {
            c.disk_takes(node, millis(3));
            if is_reported {
                c.peer_unreachable(node, 1);
            }
        }
        let serves = |_: &u64| {
            c.run_for(millis(1));
            leader(&c).is_some_and(|it| !c.status(it).membership.is_witness(NodeId(it)))
        };
        (1..5_000).find(serves).unwrap_or_else(|| panic!("seed {seed} has no leader"))
    };
    let mut times: Vec<u64> = (0..100).map(time).collect();
    times.sort_unstable();
    [times[50], times[99]]
}

#[test]
fn failover_to_a_survivor_that_lags_takes_at_most_twice_as_long() {
    for (size, lost, is_reported) in [(3, 1, false), (3, 1, true), (5, 2, false), (5, 2, true)] {
        let usual = failover(|| Cluster::new(size), lost, is_reported);
        let found = failover(|| Cluster::new(size).witness(size as u64), lost, is_reported);
        println!(
            "{size} voters, loss reported {is_reported}: {found:?} ms, without a witness {usual:?}"
        );
        assert!(found[0] <= 2 * usual[0] && found[1] <= 2 * usual[1]);
    }
}

/// A witness declines while its disk is low on space.
#[test]
fn witness_that_declines_keeps_what_a_follower_in_contact_lacks() {
    let mut c = led_by_node_1(
        two_and_one().keep(0).config(|it| it.compaction.follower_bytes_max = 10 * weight()),
    );
    c.cut(1, 2);
    c.heartbeat(1);
    c.send(any().to(3));
    c.alter(any().to(3), |message| {
        (message.from, message.to) = (message.to, message.from);
        let decline = TimeoutNowResponse { reason: DeclineReason::StorageStalled };
        message.rpc =
            Rpc::new(message.term(), Body::TimeoutNowResponse(decline)).expect("it has no entries");
    });
    c.deliver_all();
    propose(&mut c, 3);
    c.expect_base(3, 1);
}

/// A witness on a full disk takes no further entries, so those that it has may never be enough for a step.
#[test]
fn witness_that_requests_a_position_gets_one_for_a_few_entries() {
    let mut c = led_by_node_1(two_and_one());
    propose(&mut c, 3);
    c.heartbeat(1);
    c.deliver_all();
    c.expect_base(3, 0);
    c.heartbeat(1);
    c.send(any().to(3));
    c.alter(any().to(3), |message| {
        (message.from, message.to) = (message.to, message.from);
        let request = TimeoutNowResponse { reason: DeclineReason::NotVoter };
        message.rpc =
            Rpc::new(message.term(), Body::TimeoutNowResponse(request)).expect("it has no entries");
    });
    c.deliver_all();
    c.expect_base(3, 4);
}
