//! The memory of processes with a small budget.

use bench_kit::Footprint;
use serde_json::json;

use super::nodes::{Nodes, bytes};

/// What the optimised program takes before its first request. The program of the tests has more code.
const IDLE_BYTES: u64 = 44 << 20;
const BUDGET_BYTES: u64 = 128 << 20;

#[test]
fn burst_of_large_puts_and_a_follower_that_catches_up_stay_within_the_budget() {
    let mut nodes = Nodes::started_for_burst(3, "memory_bytes = \"128MiB\"\n");
    let leader = nodes.leader();
    let (follower, value) = (leader % 3 + 1, bytes(&"v".repeat(1_000_000)));
    nodes.put(leader, "first", "v");
    let idle = Footprint::of(nodes.cluster.pid(leader)).unwrap().resident_bytes;
    nodes.cluster.kill(follower);
    std::thread::scope(|scope| {
        for key in 0..100 {
            let (nodes, put) = (&nodes, json!({ "key": bytes(&key.to_string()), "value": value }));
            scope.spawn(move || nodes.put_in_burst(leader, &put));
        }
    });
    nodes.start_until_open(follower);
    // The follower answers when it has applied this put, and so all earlier ones.
    nodes.put_in_burst(follower, &json!({ "key": bytes("last") }));
    for node in 1..=3 {
        let grown = Footprint::of(nodes.cluster.pid(node)).unwrap().peak_bytes - idle;
        assert!(IDLE_BYTES + grown < BUDGET_BYTES, "node {node} has grown by {} MiB", grown >> 20);
    }
}
