//! Proposals that followers forward to their leader.

use std::time::Duration;

use raft_core::{Body, ClusterSettings, Entry, FollowerProposals, Propose};
use raft_testkit::{
    Cluster, CommandOutcome, Crash, RequestHandle, Timers, append, append_response, heartbeat,
    propose, propose_response, timeout_now,
};

use crate::steps::led_by_node_1;

/// How long a follower waits for a response before it repeats its message.
const REPEATED_AFTER: Duration = Duration::from_millis(150);

fn cluster() -> Cluster {
    Cluster::new(3).follower_proposals(FollowerProposals::Forward)
}

/// Lets time pass after which node 2 repeats its message, while it has contact with its leader 1.
fn repeat(c: &mut Cluster) {
    c.heartbeat(1);
    c.deliver(append().to(2));
    c.advance(REPEATED_AFTER);
    c.tick(2);
}

/// The messages with commands that are on their way.
fn forwarded(c: &Cluster) -> Vec<Propose> {
    let bodies = c.messages(&propose()).into_iter().map(|message| message.body().clone());
    bodies.map(|body| if let Body::Propose(propose) = body { propose } else { panic!() }).collect()
}

fn outputs(c: &mut Cluster, requests: &[RequestHandle]) -> Vec<String> {
    let output = |outcome| {
        if let CommandOutcome::Applied(output) = outcome { output } else { format!("{outcome:?}") }
    };
    requests.iter().map(|&request| output(c.collect(request))).collect()
}

#[test]
fn follower_redirects_proposals_unless_it_is_configured_to_forward_them() {
    let mut c = Cluster::new(3);
    c.elect(1);
    let command = c.propose(2, "add 1");
    c.expect(command).is_redirected_to(1);
}

#[test]
fn follower_without_a_leader_refuses_proposals() {
    let mut c = cluster();
    let command = c.propose(2, "add 1");
    c.expect(command).is_to_be_retried();
}

#[test]
fn output_is_that_of_the_state_machine_of_the_follower() {
    let mut c = cluster();
    c.elect(1);
    c.apply_by_hand(2);
    let requests = [c.propose(2, "add 1"), c.propose(1, "add 2"), c.propose(2, "add 3")];
    c.deliver_all();
    c.expect(requests[0]).is_pending();
    c.apply_at_once(2);
    c.deliver_all();
    // The leader appended its own command before the first message arrived.
    assert_eq!(outputs(&mut c, &requests), ["3", "2", "6"]);
}

#[test]
fn proposals_that_arrive_while_a_message_is_in_flight_share_the_next_ones_within_the_limits() {
    let mut c = cluster().config(|settings| {
        settings.limits.append_entries_max = 3;
        settings.limits.append_bytes_max = 500;
    });
    c.elect(1);
    let mut requests = vec![c.propose(2, "add 1")];
    requests.extend((0..4).map(|_| c.propose(2, "add 1")));
    requests.push(c.propose(2, format!("add {:0400}", 1)));
    requests.push(c.propose(2, "add 1"));
    let mut counts = Vec::new();
    while let [message] = &forwarded(&c)[..] {
        counts.push(message.commands.len());
        c.deliver(propose());
        c.deliver(propose_response());
    }
    assert_eq!(counts, [1, 3, 1, 1, 1], "entries and bytes are limited");
    c.deliver_all();
    assert_eq!(outputs(&mut c, &requests), ["1", "2", "3", "4", "5", "6", "7"]);
}

/// The budget of the follower covers what is on its way and what is not applied.
#[test]
fn proposals_beyond_the_budget_of_the_follower_or_of_the_leader_are_refused_as_busy() {
    let limited = || {
        cluster().config(|settings| {
            settings.limits.unapplied_bytes_max = 500;
            settings.limits.command_bytes_max = 100;
        })
    };
    let busy = |c: &mut Cluster, request| {
        let outcome = c.collect(request);
        matches!(outcome, CommandOutcome::Retry(reason) if reason.contains("too many commands"))
    };
    let mut c = limited();
    c.elect(1);
    let requests: Vec<_> = (0..6).map(|_| c.propose(2, "add 1")).collect();
    assert!(busy(&mut c, requests[5]), "six commands of 93 bytes");
    c.apply_by_hand(2);
    c.deliver_all();
    let next = c.propose(2, "add 1");
    assert!(busy(&mut c, next), "the five are not applied");
    c.apply_at_once(2);
    let next = c.propose(2, "add 1");
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[requests[4], next]), ["5", "6"]);

    let mut c = limited();
    c.elect(1);
    c.apply_by_hand(1);
    let requests: Vec<_> = (0..3).map(|_| c.propose(2, "add 1")).collect();
    let others: Vec<_> = (0..3).map(|_| c.propose(3, "add 1")).collect();
    c.deliver_all();
    let refused = requests.iter().chain(&others).filter(|&&request| busy(&mut c, request));
    assert_eq!(refused.count(), 1, "the leader counts the commands of both followers");
}

#[test]
fn command_that_only_the_leader_finds_too_large_does_not_affect_the_others() {
    let mut c = cluster();
    c.elect(1);
    let command_bytes_max = Some(100);
    c.update_settings(1, ClusterSettings { command_bytes_max, ..ClusterSettings::NONE });
    c.lose(append().to(2));
    let first = c.propose(2, "add 1");
    let requests =
        [c.propose(2, "add 2"), c.propose(2, format!("add {:0200}", 3)), c.propose(2, "add 4")];
    c.deliver_all();
    c.expect(requests[1]).is_refused();
    c.lose_nothing();
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[first, requests[0], requests[2]]), ["1", "3", "7"]);
}

#[test]
fn message_without_a_response_is_repeated_and_its_outcome_is_unknown_in_the_end() {
    let mut c = cluster();
    c.elect(1);
    let command = c.propose(2, "add 1");
    let waiting = c.propose(2, "add 2");
    for _ in 0..4 {
        c.expect(command).is_pending();
        assert_eq!(forwarded(&c).len(), 1);
        c.drop(propose());
        repeat(&mut c);
    }
    c.expect(command).is_unknown();
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[waiting]), ["2"]);
}

/// Has two seconds to arrive.
fn large_command() -> String {
    format!("add {:064000}", 1)
}

fn command_counts(c: &Cluster) -> Vec<usize> {
    forwarded(c).iter().map(|message| message.commands.len()).collect()
}

/// Each copy would occupy a slow connection for as long as the first one.
#[test]
fn large_message_is_repeated_without_its_commands_and_has_time_to_arrive() {
    let mut c = led_by_node_1(cluster());
    let command = c.propose(2, large_command());
    for _ in 0..7 {
        repeat(&mut c);
    }
    assert_eq!(command_counts(&c), [1, 0, 0, 0, 0, 0, 0, 0]);
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[command]), ["1"]);
    c.expect_last(1, 2, 1);
}

#[test]
fn large_message_that_the_leader_lacks_is_sent_again_and_appended_once() {
    let mut c = led_by_node_1(cluster());
    let command = c.propose(2, large_command());
    repeat(&mut c);
    c.deliver(propose().nth(1));
    c.deliver(propose_response());
    assert_eq!(command_counts(&c), [1, 1], "the late message and the new one");
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[command]), ["1"]);
    c.expect_last(1, 2, 1);
}

#[test]
fn outcome_of_a_large_message_without_a_response_is_unknown_in_the_end() {
    let mut c = led_by_node_1(cluster());
    c.lose(propose());
    let command = c.propose(2, large_command());
    for _ in 0..18 {
        c.expect(command).is_pending();
        repeat(&mut c);
    }
    c.expect(command).is_unknown();
}

/// The deadline of the node covers the message: no other one is needed.
#[test]
fn lost_message_is_repeated_without_traffic() {
    let mut c = cluster().timers(Timers::On);
    c.campaign(1);
    c.run_for(Duration::from_millis(100));
    c.lose(propose());
    let command = c.propose(2, "add 1");
    c.run_for(Duration::from_millis(100));
    c.lose_nothing();
    c.run_for(Duration::from_millis(150));
    c.expect(command).is_applied();
}

/// Commits the next entry. Returns the number of heartbeats that announce it to nodes 2 and 3.
fn announcements(c: &mut Cluster) -> [usize; 2] {
    c.deliver(append());
    c.deliver(append_response());
    [2, 3].map(|node| c.messages(&heartbeat().to(node)).len())
}

/// The other nodes receive the commit index with the next append.
#[test]
fn commit_is_announced_to_the_node_whose_callers_wait_for_it() {
    let mut c = cluster().window(1, 1);
    c.elect(1);
    c.deliver_all();
    c.propose(2, "add 1");
    c.propose(2, "add 1");
    c.deliver(propose());
    c.deliver(propose_response());
    c.deliver(propose());
    assert_eq!(announcements(&mut c), [1, 0]);
    assert_eq!(announcements(&mut c), [1, 0]);
    c.deliver_all();
    c.propose(1, "add 1");
    assert_eq!(announcements(&mut c), [0, 0], "node 2 waits no longer");
}

/// The leader cannot know whether the second message is from after the restart before a round has
/// begun that only a restarted node can have received.
#[test]
fn message_of_a_restarted_follower_waits_for_the_next_round() {
    let mut c = cluster();
    c.elect(1);
    c.propose(2, "add 1");
    c.send(propose());
    c.duplicate(propose().nth(0));
    c.hold(propose().nth(0));
    c.deliver_all();
    c.crash(2, Crash::LoseUnsynced);
    c.restart(2);
    c.propose(1, "add 2");
    c.deliver_all();
    let command = c.propose(2, "add 4");
    c.deliver_all();
    c.expect(command).is_pending();
    repeat(&mut c);
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[command]), ["7"]);
    c.release(propose());
    c.deliver_all();
    assert_eq!(c.machine(1).total(), 7, "the message from before the restart arrives last");
}

/// The rounds show it, since another one began after the leader had accepted the first message.
#[test]
fn message_of_a_restarted_follower_is_accepted_at_once_and_an_earlier_one_after_it_is_not() {
    let mut c = cluster();
    c.elect(1);
    c.propose(2, "add 1");
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.propose(2, "add 2");
    c.send(propose());
    c.duplicate(propose().nth(0));
    c.hold(propose().nth(0));
    c.deliver_all();
    c.restart(2);
    c.propose(1, "add 4");
    c.deliver_all();
    let command = c.propose(2, "add 8");
    c.deliver_all();
    assert_eq!(outputs(&mut c, &[command]), ["15"]);
    c.release(propose());
    c.deliver_all();
    assert_eq!(c.machine(1).total(), 15);
}

#[test]
fn entry_that_is_applied_before_the_response_arrives_has_an_unknown_output() {
    let mut c = cluster();
    c.elect(1);
    let command = c.propose(2, "add 1");
    c.deliver(propose());
    c.hold(propose_response());
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(c.machine(2).total(), 1);
    c.deliver(propose_response());
    c.expect(command).is_unknown();
}

#[test]
fn entry_that_a_snapshot_covers_has_an_unknown_output() {
    let mut c = cluster().keep(0);
    c.elect(1);
    let command = c.propose(2, "add 1");
    c.deliver(propose());
    c.deliver(propose_response());
    c.lose(append().to(2));
    c.deliver_all();
    c.take_snapshot(1);
    c.compact(1);
    c.lose_nothing();
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(c.machine(2).total(), 1);
    c.expect(command).is_unknown();
}

/// A node whose disk makes no progress applies nothing: its clients are served by another one.
#[test]
fn follower_with_a_stalled_disk_redirects_proposals() {
    let mut c = cluster().config(|settings| settings.storage_stall_timeout = None);
    c.elect(1);
    c.disk_by_hand(2);
    c.propose(1, "add 1");
    c.deliver_all();
    c.advance(Duration::from_millis(1_600));
    c.heartbeat(1);
    c.deliver_all();
    let command = c.propose(2, "add 1");
    c.expect(command).is_redirected_to(1);
}

#[test]
fn leader_appends_nothing_for_a_node_that_is_no_member() {
    let mut c = cluster();
    c.elect(1);
    c.lose(append().to(3));
    let removal = c.remove(1, 3);
    c.deliver_all();
    c.expect(removal).is_membership_changed();
    let command = c.propose(3, "add 1");
    c.deliver(propose());
    assert!(c.messages(&propose_response()).is_empty());
    c.expect(command).is_pending();
    assert_eq!(c.machine(1).total(), 0);
}

const COMMAND: &str = "add 1";

/// The smallest limits that permit the command.
fn cluster_for_one_command() -> Cluster {
    led_by_node_1(cluster().config(|settings| {
        let bytes = COMMAND.len() as u64;
        settings.limits.command_bytes_max = bytes;
        settings.limits.unapplied_bytes_max = bytes + Entry::COMMAND_OVERHEAD_BYTES;
    }))
}

#[test]
fn largest_command_is_forwarded_again_and_again() {
    let mut c = cluster_for_one_command();
    for _ in 0..2 {
        let command = c.propose(2, COMMAND);
        c.deliver_all();
        c.heartbeat(1);
        c.deliver_all();
        c.expect(command).is_applied();
    }
}

#[test]
fn refused_commands_leave_the_budget() {
    let mut c = cluster_for_one_command();
    c.lose(timeout_now());
    c.transfer(1, 3);
    let refused = c.propose(2, COMMAND);
    c.deliver_all();
    c.expect(refused).is_to_be_retried();
    for _ in 0..5 {
        c.heartbeat(1);
        c.deliver_all();
    }
    let command = c.propose(2, COMMAND);
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.expect(command).is_applied();
}

#[test]
fn command_that_only_the_leader_finds_too_large_leaves_the_budget() {
    let large = format!("add {:0200}", 3);
    let bytes = large.len() as u64;
    let mut c = cluster().config(move |settings| {
        settings.limits.command_bytes_max = bytes;
        settings.limits.unapplied_bytes_max = bytes + Entry::COMMAND_OVERHEAD_BYTES;
    });
    c.elect(1);
    let command_bytes_max = Some(100);
    c.update_settings(1, ClusterSettings { command_bytes_max, ..ClusterSettings::NONE });
    c.lose(append().to(2));
    let refused = c.propose(2, large);
    c.deliver_all();
    c.expect(refused).is_refused();
    c.lose_nothing();
    let command = c.propose(2, COMMAND);
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.expect(command).is_applied();
}

#[test]
fn lost_commands_leave_the_budget() {
    let mut c = cluster_for_one_command();
    c.lose(propose());
    let lost = c.propose(2, COMMAND);
    for _ in 0..4 {
        repeat(&mut c);
    }
    c.expect(lost).is_unknown();
    c.drop_all();
    c.lose_nothing();
    let command = c.propose(2, COMMAND);
    c.deliver_all();
    c.heartbeat(1);
    c.deliver_all();
    c.expect(command).is_applied();
}
