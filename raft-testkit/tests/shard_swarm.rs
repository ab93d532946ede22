//! Shards that split, merge and move, in virtual time.

use raft_testkit::node_swarm::ShardSwarm;

#[test]
fn each_key_has_one_owner_and_a_linearizable_history() {
    let (statistics, failure) = ShardSwarm::of_seeds(0..14).search();
    if let Some(failure) = failure {
        panic!("{failure}");
    }
    for kind in [
        "splits",
        "merges",
        "moves",
        "aborted merges",
        "aborted moves",
        "refused moves",
        "snapshots over merges",
        "faults of engines",
        "lost disks",
        "crashes",
        "cuts",
    ] {
        assert!(statistics.count(kind) > 0, "no {kind} in\n{statistics}");
    }
    // The others have had a split vote.
    let quick = statistics.count("timed splits within an election timeout");
    assert!(quick > 10 * statistics.count("slower timed splits"), "{statistics}");
}

#[test]
fn equal_seeds_have_equal_runs() {
    let swarm = ShardSwarm::of_seeds(0..tidy::usual_or_thorough(1, 3));
    assert_eq!(swarm.search(), swarm.search());
}
