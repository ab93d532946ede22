//! Heartbeats that do not wait behind entries.

use raft_core::{Body, LogIndex, Message, NodeId, ProgressKind};
use raft_testkit::{Cluster, Selector, any, append, append_response, heartbeat};

use crate::snapshots::cluster_with_compacted_log;
use crate::steps::{led_by_node_1, millis, propose};

fn urgent(c: Cluster) -> Cluster {
    c.config(|settings| settings.urgent_heartbeats = true)
}

/// A leader whose window holds one append, with two entries that its followers lack.
fn with_entries_in_flight() -> Cluster {
    let mut c = urgent(Cluster::new(3).window(1, 1));
    c.elect(1);
    c.deliver_all();
    c.propose(1, "add 1");
    c.propose(1, "add 2");
    c
}

/// Heartbeats to node 2 with this prev.
fn with_prev(index: u64) -> Selector {
    heartbeat().to(2).matching(move |message: &Message| {
        let Body::AppendEntries(append) = message.body() else { return false };
        append.prev().index == LogIndex(index)
    })
}

fn progress(c: &Cluster) -> (ProgressKind, usize) {
    let progress = &c.status(1).progress[&NodeId(2)];
    (progress.kind, progress.inflight_appends)
}

/// The follower has nothing that the heartbeat could contradict, and the leader must not take its
/// response for one to the entries, or to the heartbeat that waits behind them.
#[test]
fn urgent_heartbeat_overtakes_entries_without_an_effect_on_replication() {
    let mut c = with_entries_in_flight();
    c.heartbeat(1);
    c.heartbeat(1);
    assert_eq!(c.deliver(with_prev(1)), 2, "an urgent heartbeat of each round");
    assert_eq!(c.status(2).last_log.index, LogIndex(1));
    c.deliver(append_response().from(2));
    assert_eq!(progress(&c), (ProgressKind::Replicate, 1));

    // The others arrive in order. Their prev is an entry that the leader has not sent yet.
    c.deliver(append().to(2).entries(1));
    c.drop(append_response().from(2));
    c.deliver(with_prev(3));
    assert_eq!(c.deliver(append_response().from(2).matched(false)), 2);
    assert_eq!(progress(&c), (ProgressKind::Replicate, 1), "nothing is lost");
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.expect_converged();
}

/// Without entries in flight the usual heartbeats arrive at once.
#[test]
fn leader_sends_no_urgent_heartbeats_to_followers_that_have_everything() {
    let mut c = with_entries_in_flight();
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.heartbeat(1);
    assert_eq!(c.messages(&heartbeat().from(1)).len(), 2);
}

/// Node 2 has entry 1 of 4. A probe with entry 2 is on its way to it.
fn with_probe_in_flight() -> Cluster {
    let mut c = led_by_node_1(urgent(Cluster::new(3).window(1, 8)));
    c.lose(any().to(2));
    propose(&mut c, 3);
    c.lose_nothing();
    c.peer_unreachable(1, 2);
    c.heartbeat(1);
    c.deliver(with_prev(4));
    c.drop(heartbeat());
    c.deliver(append_response().from(2));
    assert_eq!((progress(&c).0, appends_with_entries(&c)), (ProgressKind::Probe, 1));
    c
}

fn appends_with_entries(c: &Cluster) -> usize {
    c.messages(&append().to(2).entries(1)).len()
}

#[test]
fn urgent_heartbeat_overtakes_a_probe_which_is_not_sent_again() {
    let mut c = with_probe_in_flight();
    c.cut_off(3);
    for _ in 0..20 {
        c.advance(millis(60));
        c.tick(1);
        assert_eq!(c.deliver(with_prev(1)), 1);
        c.deliver(append_response().from(2));
        assert_eq!((progress(&c).0, appends_with_entries(&c)), (ProgressKind::Probe, 1));
    }
    c.expect_leader(1, 1);
    c.deliver_all();
    c.expect_last(2, 4, 1);
}

/// Otherwise the leader would send one probe after the other, and never fill its window.
#[test]
fn rejection_that_precedes_the_acknowledgement_of_a_probe_causes_no_further_probe() {
    let mut c = with_probe_in_flight();
    c.disk_by_hand(2);
    c.heartbeat(1);
    c.deliver(append().to(2));
    c.deliver(append_response().from(2));
    assert_eq!(appends_with_entries(&c), 0);
    c.complete_all_persists(2);
    c.deliver(append_response().from(2));
    assert_eq!((progress(&c), appends_with_entries(&c)), ((ProgressKind::Replicate, 2), 2));
}

#[test]
fn lost_probe_is_sent_again() {
    let mut c = with_probe_in_flight();
    c.drop(append().to(2));
    c.heartbeat(1);
    c.deliver_all();
    c.expect_last(2, 4, 1);
}

/// The connection may still carry the entries that were sent before the snapshot became necessary.
#[test]
fn follower_whose_response_is_late_gets_urgent_heartbeats_without_entries_in_flight() {
    let mut c = cluster_with_compacted_log(urgent(Cluster::new(3)), 3);
    c.heartbeat(1);
    c.deliver(heartbeat());
    c.deliver(append_response());
    assert_eq!(c.status(1).progress[&NodeId(3)].kind, ProgressKind::Snapshot);
    let sent = [(); 2].map(|()| {
        c.advance(millis(60));
        c.tick(1);
        c.drop(heartbeat().to(3))
    });
    assert_eq!(sent, [1, 2]);
}

/// More heartbeats wait behind the entries than the leader remembers.
#[test]
fn rejection_of_a_forgotten_heartbeat_does_not_send_the_window_again() {
    let mut c = led_by_node_1(urgent(Cluster::new(3).window(1, 2).untraced()));
    for _ in 0..9 {
        c.propose(1, "add 1");
    }
    for _ in 0..600 {
        c.heartbeat(1);
    }
    c.deliver(append().to(2).entries(1));
    c.deliver(append_response().from(2));
    c.deliver(with_prev(10).nth(0));
    c.deliver(append_response().from(2));
    assert_eq!((progress(&c), appends_with_entries(&c)), ((ProgressKind::Replicate, 2), 2));
}
