//! Nodes whose state machine takes long to be restored to a snapshot.

use std::time::Duration;

use raft_core::{FollowerProposals, FollowerReads, NodeId, RoleKind};
use raft_testkit::{Cluster, Crash, RequestHandle, Timers, timeout_now, timeout_now_response};

use crate::steps::led_by_node_1;

/// Node 1 leads, and compacts entries that this node lacks. It gets a snapshot, to which its state machine
/// is not restored before `apply_at_once`.
fn restore_slowly(c: &mut Cluster, node: u64) {
    c.apply_by_hand(node);
    c.cut_off(node);
    c.propose(1, "add 1");
    c.deliver_all();
    c.take_snapshot(1);
    c.compact(1);
    c.heal();
    heartbeats(c, 5);
    assert_eq!(c.status(node).last_log, c.status(1).last_log, "its log keeps up");
    assert!(c.status(node).applied_index < c.status(node).first_index.previous());
}

fn heartbeats(c: &mut Cluster, count: usize) {
    for _ in 0..count {
        c.heartbeat(1);
        c.deliver_all();
    }
}

fn with_leader(cluster: Cluster) -> Cluster {
    led_by_node_1(cluster.keep(0))
}

/// Clients would wait for minutes, although other nodes serve them.
#[test]
fn restoring_node_refuses_requests_at_once() {
    let cluster = Cluster::new(3)
        .follower_reads(FollowerReads::ReadIndex)
        .follower_proposals(FollowerProposals::Forward);
    let mut c = with_leader(cluster);
    restore_slowly(&mut c, 3);
    let (write, read) = (c.propose(3, "add 2"), c.read(3));
    c.deliver_all();
    c.expect(write).is_redirected_to(1);
    c.expect(read).is_redirected_to(1);
    c.apply_at_once(3);
    heartbeats(&mut c, 2);
    c.expect_converged();
}

#[test]
fn leadership_is_not_transferred_to_a_restoring_node() {
    let mut c = with_leader(Cluster::new(3));
    restore_slowly(&mut c, 2);
    let to_restoring = c.transfer(1, 2);
    c.expect(to_restoring).is_refused();
    let to_any = c.transfer(1, None);
    c.deliver_all();
    c.expect(to_any).is_transferred_to(3);
}

/// A leader that does not know it, such as one of release 0.1.0, requests a campaign.
#[test]
fn restoring_node_declines_to_campaign() {
    let mut c = with_leader(Cluster::new(3));
    c.lose(timeout_now_response());
    restore_slowly(&mut c, 3);
    c.lose_nothing();
    let transferred = c.transfer(1, 3);
    assert_eq!(c.messages(&timeout_now().to(3)).len(), 1);
    c.deliver_all();
    c.expect(transferred).is_not_transferred();
    c.expect_leader(1, 1);
}

#[test]
fn restoring_learner_is_not_promoted() {
    let mut c = with_leader(Cluster::new(3).spares(1));
    let added = c.add_learner(1, 4);
    c.deliver_all();
    c.expect(added).is_membership_changed();
    restore_slowly(&mut c, 4);
    heartbeats(&mut c, 20);
    let early = c.promote(1, 4);
    c.expect(early).is_refused();
    c.apply_at_once(4);
    heartbeats(&mut c, 10);
    let promoted = c.promote(1, 4);
    c.deliver_all();
    c.expect(promoted).is_membership_changed();
}

/// Its log keeps up, and its state machine will.
#[test]
fn promotion_waits_for_a_restoring_learner() {
    let mut c = with_leader(Cluster::new(3).spares(1));
    let added = c.add_learner(1, 4);
    c.deliver_all();
    c.expect(added).is_membership_changed();
    restore_slowly(&mut c, 4);
    heartbeats(&mut c, 1);
    let promoted = c.promote_when_caught_up(1, 4);
    for _ in 0..20 {
        c.propose(1, "add 1");
        heartbeats(&mut c, 1);
    }
    c.expect(promoted).is_pending();
    c.apply_at_once(4);
    heartbeats(&mut c, 10);
    c.expect(promoted).is_membership_changed();
}

/// Node 4 is a learner whose restore does not end, and whose promotion waits.
fn with_waiting_promotion() -> (Cluster, RequestHandle) {
    let mut c = with_leader(Cluster::new(3).spares(2).timers(Timers::On).untraced());
    c.add_learner(1, 4);
    c.deliver_all();
    restore_slowly(&mut c, 4);
    heartbeats(&mut c, 1);
    let promoted = c.promote_when_caught_up(1, 4);
    (c, promoted)
}

#[test]
fn learner_whose_promotion_waits_can_be_removed() {
    let (mut c, promoted) = with_waiting_promotion();
    let removed = c.remove(1, 4);
    c.expect(promoted).is_refused();
    heartbeats(&mut c, 2);
    c.expect(removed).is_membership_changed();
}

/// A restore may take hours, and another member may have to be replaced meanwhile.
#[test]
fn promotion_that_waits_for_long_holds_up_no_other_change() {
    let (mut c, promoted) = with_waiting_promotion();
    let early = c.add_learner(1, 5);
    c.expect(early).is_refused();
    c.run_for(Duration::from_secs(5));
    let (repeated, added) = (c.promote_when_caught_up(1, 4), c.add_learner(1, 5));
    heartbeats(&mut c, 2);
    c.expect(repeated).is_refused();
    c.expect(added).is_membership_changed();
    c.expect(promoted).is_pending();
    c.apply_at_once(4);
    c.run_for(Duration::from_secs(2));
    c.expect(promoted).is_membership_changed();
    assert!(c.status(1).membership.contains(NodeId(5)), "the promotion keeps the other change");
}

/// It could serve nothing as the leader, and another node can lead.
#[test]
fn restoring_node_leaves_elections_to_others() {
    for seed in 0..20 {
        let mut c = with_leader(Cluster::new(3).seed(seed).timers(Timers::On).untraced());
        restore_slowly(&mut c, 3);
        c.crash(1, Crash::LoseUnsynced);
        c.run_for(Duration::from_secs(3));
        assert_eq!(c.status(2).role, RoleKind::Leader, "seed {seed}");
    }
}

/// Without a leader no change of the membership is possible, and nothing is replicated to a node that comes back.
#[test]
fn restoring_nodes_elect_one_of_them_if_no_other_is_left() {
    for seed in 0..20 {
        let mut c = with_leader(Cluster::new(3).seed(seed).timers(Timers::On).untraced());
        restore_slowly(&mut c, 2);
        restore_slowly(&mut c, 3);
        c.crash(1, Crash::LoseUnsynced);
        c.run_for(Duration::from_secs(30));
        assert!([2, 3].iter().any(|&node| c.status(node).role == RoleKind::Leader), "seed {seed}");
        // The first that can serve requests leads.
        c.apply_at_once(3);
        c.run_for(Duration::from_secs(10));
        assert_eq!(c.status(3).role, RoleKind::Leader, "seed {seed}");
    }
}
