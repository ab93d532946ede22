//! Whole nodes that have a history because the test asks.

use raft_testkit::{Cluster, Timers};

use super::{led_by_node_1, secs};

/// Tests name positions in the log, so the entry with the identity must be their choice.
#[test]
fn identity_takes_one_entry_and_only_on_request() {
    let mut without = led_by_node_1(Cluster::new(3));
    let mut with = led_by_node_1(Cluster::new(3).whole_nodes().with_history());
    assert_eq!(with.status(1).commit_index, without.status(1).commit_index.next());
    assert!(with.node_handle(1).history_now().id.is_some());
    assert_eq!(without.node_handle(1).history_now().id, None);
}

/// The others refuse it by then, so only the introductions that pass with a refusal can tell it.
#[test]
fn node_that_was_removed_long_ago_gets_the_proof_once_its_links_work() {
    let mut c = led_by_node_1(Cluster::new(3).timers(Timers::On).whole_nodes().with_history());
    c.run_for(secs(1));
    c.cut_off(3);
    c.remove(1, 3);
    c.run_for(secs(10));
    assert_eq!(c.node_handle(3).history_now().removal, None);
    c.heal();
    c.run_for(secs(5));
    let proof = c.node_handle(3).history_now().removal;
    assert_eq!(proof.map(|proof| proof.version), Some(c.status(1).membership_version));
}
