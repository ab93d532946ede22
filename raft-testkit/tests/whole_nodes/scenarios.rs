//! The scenario files with whole nodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use raft_testkit::node_swarm::{NodePlan, NodeSwarm};
use raft_testkit::script::Scenario;
use raft_testkit::{Cluster, Crash, Timers};

/// The files that need cores, each with the reason.
const FOR_CORES: &[(&str, &str)] = &[
    ("etcd_13741_membership_of_a_snapshot", "it compacts without a new snapshot"),
    ("snapshot_for_a_slow_follower", "it compacts without a snapshot"),
    ("snapshot_keeps_a_suffix", "it takes a snapshot of a state machine that is blocked"),
    ("snapshot_transfer_interrupted", "its leader does not end a transfer when it steps down"),
];

#[test]
fn scenario_files_pass_with_whole_nodes() {
    let mut failures = Vec::new();
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")).unwrap() {
        let path = file.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let text = fs::read_to_string(&path).unwrap();
        // The golden table is that of cores.
        let scenario = Scenario::parse(text.split("\ntrace\n").next().unwrap()).unwrap();
        let outcome = scenario.whole_nodes().run(&format!("{name}_with_whole_nodes"));
        match (outcome, FOR_CORES.iter().any(|(listed, _)| *listed == name)) {
            (Err(failure), false) => failures.push(format!("{name}: {failure}")),
            (Ok(_), true) => failures.push(format!("{name} passes: remove it from FOR_CORES")),
            (Ok(_), false) | (Err(_), true) => {}
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn examples_of_the_document_pass() {
    let mut c = Cluster::new(3).whole_nodes().keep(0).timers(Timers::On);
    c.elect(1);
    c.crash(3, Crash::LoseUnsynced);
    let leader = c.node_handle(1);
    c.block_on(leader.propose("add 1".into())).unwrap();
    c.block_on(leader.compact()).unwrap();
    c.damage_snapshot(1); // the one that node 3 needs
    c.restart(3);
    c.run_for(Duration::from_secs(2));
    assert_eq!(c.machine(3).total(), 1);

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/testing/whole-nodes.md");
    let document = fs::read_to_string(path).unwrap();
    let block = |fence| document.split(fence).nth(1).unwrap().split("```").next().unwrap();
    let shown: Vec<String> =
        block("```rust\n").lines().map(|line| format!("    {line}\n")).collect();
    assert!(include_str!("scenarios.rs").contains(&shown.concat()), "it shows another test");
    let plan = NodePlan::read(&mut block("```json\n").as_bytes()).unwrap();
    assert_eq!(NodeSwarm::of_seeds(0..0).carry_out(plan).unwrap().inputs.full_disk, 1);
    let text = block("```raft\n");
    Scenario::parse(text)
        .unwrap()
        .run("docs_whole_nodes")
        .unwrap_or_else(|failure| panic!("{failure}"));
}
