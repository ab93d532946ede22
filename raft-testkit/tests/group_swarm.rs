//! Hosts of many groups in virtual time.

use raft_testkit::node_swarm::GroupSwarm;
use raft_testkit::trace::format::Format;

/// Enough runs that every kind of event happens.
const RUNS: u64 = 30;

#[test]
fn groups_keep_the_rules_whatever_fails() {
    let statistics = GroupSwarm::of_seeds(0..RUNS).run();
    assert_eq!(statistics.missing(), [""; 0], "{statistics}");
}

#[test]
fn equal_seeds_have_equal_runs() {
    let swarm = GroupSwarm::of_seeds(0..4);
    for seed in 0..4 {
        assert_eq!(swarm.digest(seed), swarm.digest(seed), "seed {seed}");
    }
    assert_ne!(swarm.digest(0), swarm.digest(1));
}

#[test]
fn each_group_has_a_trace_table_of_its_own() {
    let traces = GroupSwarm::of_seeds(0..0).traces(0);
    assert!(traces.len() >= 2);
    assert_ne!(traces[0].records, traces[1].records);
    assert!(Format::Markdown.render(&traces[1]).contains("Group 1 of many, seed 0"));
}
