//! Five scenario files, message by message. The trace of each is compared row by row with the recorded
//! rows of another Raft engine, which are in `data`.

mod compare;

use std::fs;
use std::path::Path;

use raft_testkit::{Cluster, script};

#[test]
fn a_command_step_by_step_has_the_recorded_rows() {
    run_and_compare("test_command_1");
}

#[test]
fn a_command_with_its_features_has_the_recorded_rows() {
    run_and_compare("test_feature_defs_3");
}

#[test]
fn a_command_succeeds_although_a_follower_cannot_apply_it() {
    run_and_compare("test_follower_explodes_in_command");
}

#[test]
fn votes_of_an_earlier_election_are_ignored() {
    run_and_compare("test_slow_voter");
}

#[test]
fn entries_of_an_isolated_leader_are_replaced() {
    let c = run_and_compare("test_follower_rewrite_1");
    assert_eq!(c.durable_commands(1), ["sub 1"]);
}

/// Runs a scenario file. Its trace is written in every format and compared with the recorded rows.
fn run_and_compare(name: &str) -> Cluster {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scenario = package.join(format!("scenarios/{name}.raft"));
    let c = script::run_file(&scenario).unwrap_or_else(|error| panic!("{error}"));
    c.save_trace();
    let rows = fs::read_to_string(package.join(format!("tests/seeds/data/{name}.json")));
    compare::assert_same_rows(&rows.expect("each scenario has recorded rows"), &c.trace());
    c
}
