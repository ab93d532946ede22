//! All schedules of small clusters keep the rules, and defects are found by shortest schedules.

use raft_core::{AppendOutcome, Body, Message, Rpc};
use raft_testkit::Cluster;
use raft_testkit::explore::{Exploration, Failure};
use raft_testkit::script::Scenario;

/// Explores all schedules of at most `depth` steps, which reach this many states. With
/// `RAFT_EXPLORE_DEPTH` the schedules have that many steps, and the number of states is printed.
///
/// A change of raft-core may change the number. If it falls, find the cause: a state that is not reached
/// any more may be one that a rule has to see.
fn explore(exploration: Exploration, depth: usize, states: usize) {
    if let Ok(depth) = std::env::var("RAFT_EXPLORE_DEPTH") {
        let depth = depth.parse().expect("RAFT_EXPLORE_DEPTH is a number");
        eprintln!("{:?}", exploration.depth(depth).run());
    } else {
        assert_eq!(exploration.depth(depth).run().states, states);
    }
}

/// Three voters without pre-votes, which would double the steps of an election.
fn three() -> Cluster {
    Cluster::new(3).pre_vote(false)
}

fn led_by_node_1(mut cluster: Cluster) -> Cluster {
    cluster.elect(1);
    cluster.deliver_all();
    cluster
}

/// This one is explored to its end.
#[test]
fn two_elections() {
    let explored = Exploration::of(three()).campaigns(2).run();
    assert!(explored.is_complete);
    assert_eq!((explored.states, explored.steps, explored.depth), (10_628, 23_415, 18));
}

#[test]
fn two_elections_with_pre_votes() {
    explore(Exploration::of(Cluster::new(3)).campaigns(2), 11, 10_450);
}

#[test]
fn two_elections_a_command_and_a_restart() {
    explore(Exploration::of(three()).campaigns(2).proposals(1).restarts(1), 10, 14_857);
}

#[test]
fn slow_disks_and_a_restart() {
    let mut c = three();
    (1..=3).for_each(|node| c.disk_by_hand(node));
    explore(Exploration::of(c).campaigns(1).proposals(1).restarts(1), 14, 2_785);
}

#[test]
fn a_repeated_message_and_another_leader() {
    let c = led_by_node_1(three());
    let exploration = Exploration::of(c).campaigns(1).proposals(1).heartbeats(1).duplicates(1);
    explore(exploration, 6, 3_940);
}

#[test]
fn a_membership_change_and_another_leader() {
    let c = led_by_node_1(three().spares(1));
    explore(Exploration::of(c).membership_changes(1).campaigns(1), 8, 8_118);
}

/// The leader releases each entry that both full members have.
fn two_and_a_witness() -> Cluster {
    led_by_node_1(three().witness(3).config(|it| it.compaction.kept_entries_max = 0))
}

#[test]
fn a_witness_a_command_and_another_leader() {
    explore(Exploration::of(two_and_a_witness()).proposals(1).campaigns(1).restarts(1), 8, 6_622);
}

#[test]
fn a_witness_without_a_budget_and_a_membership_change() {
    let c = led_by_node_1(three().witness(3).keep(0));
    explore(Exploration::of(c).proposals(1).membership_changes(1).campaigns(1), 6, 3_804);
}

/// This one is explored to its end.
#[test]
fn a_witness_hands_over_to_a_survivor_that_lags() {
    let mut c = two_and_a_witness();
    c.cut(1, 2);
    c.propose(1, "add 1");
    c.deliver_all();
    c.crash(1, raft_testkit::Crash::LoseUnsynced);
    let explored = Exploration::of(c).campaigns(2).restarts(1).run();
    assert_eq!((explored.is_complete, explored.states), (true, 1_446));
}

fn alter(message: &mut Message, change: impl FnOnce(&mut Body)) {
    let (term, mut body) = message.rpc.clone().into_parts();
    change(&mut body);
    message.rpc = Rpc::new(term, body).expect("an altered message is consistent");
}

fn failure_of(exploration: &Exploration, rule: &str) -> Failure {
    let failure = exploration.search().1.expect("a schedule that fails");
    assert!(failure.report.contains(rule), "{failure}");
    failure
}

#[test]
fn refused_votes_that_arrive_as_granted_are_found() {
    let grant = |message: &mut Message| {
        alter(message, |body| {
            if let Body::RequestVoteResponse(response) = body {
                response.granted = true;
            }
        });
    };
    let exploration = Exploration::of(three()).campaigns(2).altering(grant);
    let failure = failure_of(&exploration, "leaders are elected by a quorum");
    let schedule = [
        "campaign 1",
        "campaign 2",
        "deliver vote 1 -> 2 term 1",
        "deliver vote_resp 2 -> 1 term 1 granted",
    ];
    assert_eq!(failure.schedule, schedule);
}

#[test]
fn followers_that_acknowledge_an_entry_too_many_are_found() {
    let acknowledge_more = |message: &mut Message| {
        alter(message, |body| {
            if let Body::AppendEntriesResponse(response) = body
                && let AppendOutcome::Matched { match_index } = &mut response.outcome
            {
                *match_index = match_index.next();
            }
        });
    };
    let exploration = Exploration::of(three()).campaigns(1).proposals(1).altering(acknowledge_more);
    let failure = failure_of(&exploration, "leaders count what followers hold");
    let schedule = [
        "campaign 1",
        "deliver vote 1 -> 2 term 1",
        "deliver vote_resp 2 -> 1 term 1 granted",
        "deliver append 1 -> 2 term 1 entries 1",
        "propose 1: add 1",
        "deliver append_resp 2 -> 1 term 1 matched",
    ];
    assert_eq!(failure.schedule, schedule);
}

/// The steps can be copied into a scenario file, which then fails in the same way.
#[test]
fn a_lost_vote_is_found_and_its_schedule_is_a_scenario() {
    let lost_vote = "cluster 3 voters, pre_vote off
campaign 1
deliver vote 1 -> 2 ; deliver vote_resp 2 -> 1
drop append 1 -> *
set_term 2 1 # removes its vote
";
    let start = Scenario::parse(lost_vote).unwrap().run("lost_vote").unwrap();
    let failure = failure_of(&Exploration::of(start).campaigns(1), "election safety");
    let schedule =
        ["campaign 3", "deliver vote 3 -> 2 term 1", "deliver vote_resp 2 -> 3 term 1 granted"];
    assert_eq!(failure.schedule, schedule);
    let text = format!("{lost_vote}{}", schedule.join("\n"));
    let repeated = Scenario::parse(&text).unwrap().run("lost_vote_repeated").unwrap_err();
    assert!(repeated.report.contains("election safety"), "{repeated}");
}
