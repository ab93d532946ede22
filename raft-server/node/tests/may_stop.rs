//! Whether a member may be stopped now.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::{MembershipChange, NodeId, Priority};
use raft_server_node::StopAnswer::{self, CannotTell, No, Yes};
use raft_server_node::{HostFinding, HostInsight, ProblemKind, StopVerdict};
use raft_testkit::Crash;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{A_WHILE, Nodes, begin, led, nodes, write_all};
use crate::problems::led_site;
use crate::site::{LONG, Site};

/// Asks at each of these members.
async fn expect(site: &Site, askers: &[u64], node: u64, answer: StopAnswer, reason: &str) {
    for at in askers {
        let verdict = site.nodes[at].may_stop(NodeId(node)).await;
        assert!(verdict.answer == answer && verdict.reason.contains(reason), "at {at}: {verdict}");
    }
}

fn ask(c: &mut Nodes, node: u64) -> StopVerdict {
    let leader = c.node_handle(1);
    c.block_on(leader.may_stop(NodeId(node)))
}

#[tokio::test(start_paused = true)]
async fn member_that_was_stopped_a_moment_ago_holds_up_the_next_until_it_is_back() {
    let mut site = led_site(&[1, 2, 3], None).await;
    for node in 1..=3 {
        expect(&site, &[1, 2, 3], node, Yes, "").await;
    }
    expect(&site, &[1, 2], 33, CannotTell, "not a member").await;
    site.stop(&[3]).await;
    for node in [2, 1] {
        expect(&site, &[1, 2], node, No, "needs 2 of 3 voters; node 3 does not respond").await;
    }
    expect(&site, &[1, 2], 3, Yes, "nodes 1 and 2").await;
    let asker = site.nodes[&2].clone();
    assert_eq!(StopVerdict::until_yes(LONG, || asker.may_stop(NodeId(2))).await.answer, No);
    let waiting = StopVerdict::until_yes(3 * LONG, || asker.may_stop(NodeId(2)));
    let back = async {
        sleep(LONG).await;
        site.start(3, |it| it).await;
    };
    assert!(tokio::join!(waiting, back).0.is_yes());
}

#[tokio::test(start_paused = true)]
async fn five_voters_spare_two() {
    let mut site = led_site(&[1, 2, 3, 4, 5], None).await;
    site.stop(&[5]).await;
    expect(&site, &[1, 4], 1, Yes, "nodes 2, 3 and 4").await;
    site.stop(&[4]).await;
    expect(&site, &[1, 3], 3, No, "needs 3 of 5").await;
}

/// Nothing passes between two followers, so no member has noticed the cut.
#[tokio::test(start_paused = true)]
async fn leader_is_needed_while_its_followers_do_not_reach_each_other() {
    let site = led_site(&[1, 2, 3], None).await;
    site.hub.cut(NodeId(2), NodeId(3));
    expect(&site, &[1], 1, No, "does not reach node 3").await;
    expect(&site, &[2, 3], 1, No, "").await;
    expect(&site, &[1, 3], 2, Yes, "").await;
}

/// For an election timeout the leader does not miss the responses of node 3, which still hears it.
#[tokio::test(start_paused = true)]
async fn link_that_has_just_failed_in_one_direction_counts_as_failed() {
    for (from, to, node) in [(3, 1, 2), (1, 3, 2), (3, 2, 1), (2, 3, 1)] {
        for asker in 1..=3 {
            let site = led_site(&[1, 2, 3], None).await;
            site.hub.cut_one_way(NodeId(from), NodeId(to));
            let verdict = site.nodes[&asker].may_stop(NodeId(node)).await;
            assert!(!verdict.is_yes(), "from {from} to {to}, at {asker}: {verdict}");
        }
    }
}

/// If the leader is killed, the longest log may be with one of the two, and neither gets three votes.
#[tokio::test(start_paused = true)]
async fn leader_stays_while_two_of_the_three_other_voters_are_not_linked() {
    for (from, to) in [(2, 3), (3, 4), (4, 2)] {
        let site = led_site(&[1, 2, 3, 4], None).await;
        site.hub.cut_one_way(NodeId(from), NodeId(to));
        expect(&site, &[1], 1, No, "would have to lead, and does not reach").await;
        expect(&site, &[1], 9 - from - to, Yes, "").await;
    }
    let site = led_site(&[1, 2, 3, 4, 5], None).await;
    site.hub.cut_one_way(NodeId(2), NodeId(3));
    expect(&site, &[1, 4], 1, Yes, "nodes 2, 4 and 5").await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_is_cut_off_cannot_tell_and_neither_can_a_cluster_without_one() {
    let mut site = led_site(&[1, 2, 3], None).await;
    site.part(&[1]);
    expect(&site, &[1], 2, CannotTell, "no quorum confirms").await;
    sleep(LONG).await;
    expect(&site, &[2, 3], 1, Yes, "").await;
    site.stop(&[2]).await;
    sleep(LONG).await;
    expect(&site, &[1, 3], 2, CannotTell, "knows a leader").await;
}

#[tokio::test(start_paused = true)]
async fn cluster_of_one_or_two_spares_only_a_learner() {
    let mut site = led_site(&[1, 2], None).await;
    expect(&site, &[1, 2], 2, No, "needs 2 of 2").await;
    site.change(1, MembershipChange::Demote { node: NodeId(2) }).await;
    expect(&site, &[1, 2], 1, No, "needs 1 of 1").await;
    expect(&site, &[1, 2], 2, Yes, "does not vote").await;
    site.stop(&[2]).await;
    expect(&site, &[1], 2, Yes, "does not vote").await;
}

#[tokio::test(start_paused = true)]
async fn split_of_two_sites_leaves_neither_the_witness_nor_the_last_full_copy_to_spare() {
    let site = led_site(&[1, 2, 3], Some(3)).await;
    for node in 1..=3 {
        expect(&site, &[1, 2, 3], node, Yes, "").await;
    }
    site.hub.cut(NodeId(1), NodeId(2));
    expect(&site, &[3, 1], 3, No, "node 2").await;
    sleep(LONG).await;
    expect(&site, &[1, 3], 1, No, "last full copy").await;
    expect(&site, &[1, 3], 2, Yes, "").await;
}

#[tokio::test(start_paused = true)]
async fn voter_on_an_empty_disk_does_not_count() {
    let mut site = led_site(&[1, 2, 3], None).await;
    site.wipe(&[3]).await;
    site.start(3, |it| it).await;
    expect(&site, &[1, 2], 2, No, "node 3").await;
    sleep(LONG).await;
    expect(&site, &[1, 2], 2, No, "node 3 has lost its data").await;
    expect(&site, &[1], 3, Yes, "").await;
}

#[tokio::test(start_paused = true)]
async fn voter_that_is_about_to_stop_does_not_count() {
    let site = led_site(&[1, 2, 3], None).await;
    site.nodes[&3].hand_over().await.unwrap();
    expect(&site, &[1, 2], 2, No, "node 3: it is about to stop").await;
}

#[tokio::test(start_paused = true)]
async fn voter_whose_insight_panics_keeps_running_and_does_not_count() {
    struct Faulty;
    impl HostInsight for Faulty {
        fn explain(&self, _: &mut Vec<HostFinding>) {
            panic!("a fault of the program");
        }
    }
    let site = led_site(&[1, 2, 3], None).await;
    site.nodes[&3].add_insight(Arc::new(Faulty));
    expect(&site, &[1], 2, No, "node 3 does not respond").await;
    assert!(site.nodes[&3].status().await.stopped.is_none());
}

#[tokio::test(start_paused = true)]
async fn leader_is_needed_if_no_other_voter_campaigns() {
    let site = led_site(&[1, 2, 3], None).await;
    for node in [2, 3].map(NodeId) {
        site.change(1, MembershipChange::SetPriority { node, priority: Priority::NEVER }).await;
    }
    expect(&site, &[1, 2], 1, No, "no other voter would campaign").await;
    expect(&site, &[1, 2], 2, Yes, "").await;
}

#[tokio::test(start_paused = true)]
async fn members_without_host_messages_cannot_tell() {
    let mut site = Site::default();
    site.has_plain_transport = true;
    site.found(&[1, 2, 3], &[1, 2, 3]).await;
    sleep(LONG).await;
    let verdict = site.nodes[&1].may_stop(NodeId(2)).await;
    assert!(verdict.answer == CannotTell && verdict.has_earlier_release, "{verdict}");
}

#[test]
fn voter_whose_log_lags_or_whose_state_machine_hangs_does_not_count() {
    let stalling =
        |settings: &mut raft_core::Settings| *settings = raft_server_node::Node::settings();
    let (mut c, _) = led(nodes(3).config(stalling));
    c.apply_by_hand(3);
    write_all(&mut c, ["a"]);
    c.run_for(LONG);
    let verdict = ask(&mut c, 2);
    assert!(verdict.answer == No && verdict.reason.contains("node 3: "), "{verdict}");

    let (mut c, _) = led(nodes(3).config(stalling));
    write_all(&mut c, ["a"]);
    c.run_for(A_WHILE);
    c.disk_by_hand(3);
    write_all(&mut c, ["b"]);
    c.run_for(c.status(1).settings.election_timeout_min + A_WHILE);
    let verdict = ask(&mut c, 2);
    assert!(
        verdict.answer == No && verdict.reason.contains("node 3 has not caught up"),
        "{verdict}"
    );
}

#[test]
fn voter_whose_disk_hangs_in_an_idle_cluster_does_not_count() {
    for (hanging, node, asker) in [(3, 2, 1), (3, 1, 3), (1, 2, 3), (1, 3, 1)] {
        let (mut c, _) = led(nodes(3).config(|it| *it = raft_server_node::Node::settings()));
        write_all(&mut c, ["a"]);
        c.run_for(LONG);
        let (asked, last) = (c.node_handle(asker), c.status(1).last_log);
        c.disk_by_hand(hanging);
        let verdict = c.block_on(asked.may_stop(NodeId(node)));
        let reasons = [&format!("node {hanging}: "), "completes no write"];
        let has_reasons = reasons.iter().all(|it| verdict.reason.contains(it));
        assert!(verdict.answer == No && has_reasons, "at {asker}: {verdict}");
        assert!(c.block_on(asked.may_stop(NodeId(hanging))).is_yes());
        assert_eq!(c.status(1).last_log, last);
        c.run_for(c.status(hanging).settings.stall_timeout());
        let stalled = c.node_handle(hanging);
        assert_eq!(c.block_on(stalled.own_problems())[0].kind, ProblemKind::DiskStalled);
    }
}

#[tokio::test(start_paused = true)]
async fn question_costs_each_remaining_voter_one_write_and_problems_cost_none() {
    let site = led_site(&[1, 2, 3], None).await;
    let writes = async || {
        let all = join_all(site.nodes.values().map(|it| it.status())).await;
        Vec::from_iter(all.iter().map(|it| it.counters.persists))
    };
    let before = writes().await;
    assert_eq!(site.nodes[&2].problems().await, []);
    expect(&site, &[2], 3, Yes, "").await;
    sleep(LONG).await;
    assert_eq!(writes().await, [before[0] + 1, before[1] + 1, before[2]]);

    let began = Instant::now();
    for _ in 0..9 {
        expect(&site, &[2], 3, Yes, "").await;
    }
    assert!(began.elapsed() >= Duration::from_secs(2), "questions in a loop keep the disks busy");
}

#[test]
fn yes_does_not_wait_for_a_disk_that_it_does_not_need() {
    let (mut c, leader) = led(nodes(5));
    write_all(&mut c, ["a"]);
    c.run_for(LONG);
    c.disk_by_hand(5);
    let verdict = c
        .block_on(async move { timeout(Duration::from_secs(1), leader.may_stop(NodeId(4))).await })
        .unwrap();
    assert!(verdict.is_yes() && verdict.reason.contains("nodes 1, 2 and 3"), "{verdict}");
}

/// Node 3 is down and node 2 persists nothing, so the change stays joint.
#[test]
fn joint_membership_needs_a_majority_of_both_sides() {
    let (mut c, leader) = led(nodes(3).spares(2));
    for node in [4, 5] {
        c.add_learner(1, node);
        c.run_for(A_WHILE);
    }
    c.crash(3, Crash::KeepAll);
    c.disk_by_hand(2);
    let voters = BTreeSet::from([1, 4, 5].map(NodeId));
    let change = MembershipChange::Set { voters, learners: BTreeSet::new(), nodes: [].into() };
    let _changing = begin(&mut c, leader.change_membership(change, None));
    c.run_for(A_WHILE);
    assert!(c.status(1).membership.is_joint());
    let verdict = ask(&mut c, 2);
    assert!(
        verdict.answer == No && verdict.reason.contains("node 3 does not respond"),
        "{verdict}"
    );
    let verdict = ask(&mut c, 4);
    assert!(verdict.answer == No && verdict.reason.contains("node 2: its disk"), "{verdict}");
}

/// At no moment would a quorum have remained.
#[test]
fn voter_that_fails_while_the_answer_waits_for_a_disk_does_not_count() {
    let (mut c, leader) = led(nodes(4).config(|it| *it = raft_server_node::Node::settings()));
    write_all(&mut c, ["a"]);
    c.run_for(LONG);
    c.disk_by_hand(2);
    let mut verdict = Box::pin(leader.may_stop(NodeId(3)));
    let waited = c.block_on(async { timeout(LONG / 100, &mut verdict).await });
    assert!(waited.is_err());
    c.cut_off(4);
    c.disk_at_once(2);
    let verdict = c.block_on(verdict);
    assert!(!verdict.is_yes(), "{verdict}");
}

#[test]
fn disk_that_hangs_while_the_answer_waits_for_another_does_not_count() {
    let (mut c, leader) = led(nodes(3).config(|it| *it = raft_server_node::Node::settings()));
    write_all(&mut c, ["a"]);
    c.run_for(LONG);
    c.disk_by_hand(2);
    let mut verdict = Box::pin(leader.may_stop(NodeId(1)));
    assert!(c.block_on(async { timeout(5 * A_WHILE, &mut verdict).await }).is_err());
    c.disk_by_hand(3);
    c.disk_at_once(2);
    let verdict = c.block_on(verdict);
    assert!(verdict.answer == No && verdict.reason.contains("node 3: the disk"), "{verdict}");
}

/// Without node 4, the two voters that would remain are no quorum.
#[test]
fn leader_that_is_to_stop_is_asked_again_while_the_answer_waits_for_a_disk() {
    let settings = |it: &mut _| *it = raft_server_node::Node::settings();
    let (mut c, leader) = led(nodes(4).config(settings));
    let change = |c: &mut Nodes, change| {
        c.block_on(leader.change_membership_within(change, None, LONG)).unwrap();
    };
    change(&mut c, MembershipChange::Demote { node: NodeId(4) });
    c.run_for(LONG);
    c.disk_by_hand(2);
    let mut verdict = Box::pin(leader.may_stop(NodeId(1)));
    assert!(c.block_on(async { timeout(A_WHILE / 5, &mut verdict).await }).is_err());
    change(
        &mut c,
        MembershipChange::Promote { node: NodeId(4), when: raft_core::PromoteWhen::Now },
    );
    c.cut_off(4);
    c.disk_at_once(2);
    let verdict = c.block_on(verdict);
    assert!(verdict.answer == No && verdict.reason.contains("3 of 4"), "{verdict}");
}

/// Nodes 2, 3 and 4 remain. They are a quorum of five voters, but not of six.
#[test]
fn leader_that_is_unfit_is_asked_again_while_the_answer_waits_for_a_disk() {
    let (mut c, leader) = led(nodes(6).config(|it| *it = raft_server_node::Node::settings()));
    let change = |c: &mut Nodes, change| {
        c.block_on(leader.change_membership_within(change, None, LONG)).unwrap();
    };
    change(&mut c, MembershipChange::Demote { node: NodeId(6) });
    c.apply_by_hand(1);
    let _ = c.propose(1, "a");
    c.run_for(Duration::from_secs(2));
    c.disk_by_hand(2);
    let mut verdict = Box::pin(leader.may_stop(NodeId(5)));
    assert!(c.block_on(async { timeout(A_WHILE / 5, &mut verdict).await }).is_err());
    c.promote(1, 6);
    c.deliver_all();
    c.cut_off(6);
    c.disk_at_once(2);
    let verdict = c.block_on(verdict);
    assert!(verdict.answer == No && verdict.reason.contains("4 of 6"), "{verdict}");
}

/// Node 4 completes the first write and hangs at the second. Node 5 is late for the first.
#[test]
fn voter_that_was_too_slow_for_the_first_write_counts_with_the_second() {
    let (mut c, leader) = led(nodes(5).config(|it| *it = raft_server_node::Node::settings()));
    c.run_for(LONG);
    [4, 5].into_iter().for_each(|node| c.disk_by_hand(node));
    let mut verdict = Box::pin(leader.may_stop(NodeId(1)));
    assert!(c.block_on(async { timeout(2 * A_WHILE, &mut verdict).await }).is_err());
    c.disk_at_once(4);
    c.disk_by_hand(4);
    assert!(c.block_on(async { timeout(A_WHILE, &mut verdict).await }).is_err());
    c.disk_at_once(5);
    let verdict = c.block_on(verdict);
    assert!(verdict.is_yes() && verdict.reason.contains("2, 3 and 5"), "{verdict}");
}
