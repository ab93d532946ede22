//! Measures the test kit: events a second in one thread, with five nodes and all rules checked, and how much
//! faster than real time whole nodes run.
//!
//! `testkit-bench`

use std::time::Instant;

use bench_kit::report::Report;
use bench_kit::{process_cpu, row};
use raft_testkit::Cluster;
use raft_testkit::node_swarm::NodeSwarm;

const COMMANDS: u64 = 100_000;
/// Random runs of whole nodes.
const SEEDS: u64 = 500;

fn main() -> anyhow::Result<()> {
    let mut report = Report::default();
    measure_cluster(&mut report);
    let before = process_cpu();
    let simulated = NodeSwarm::of_seeds(0..SEEDS).run().seconds;
    let cpu = (process_cpu() - before).as_secs_f64();
    report.table("Random runs of whole nodes");
    report.row(row!["simulated s" => simulated, "CPU s" => cpu, "ratio" => simulated as f64 / cpu]);
    report.write("testkit", None)
}

fn measure_cluster(report: &mut Report) {
    report.table("Five cores with all rules checked");
    for (name, traced) in [("untraced", false), ("traced", true)] {
        let mut cluster = Cluster::new(5).scenario("throughput");
        if !traced {
            cluster = cluster.untraced();
        }
        cluster.elect(1);
        let commands = if traced { COMMANDS / 10 } else { COMMANDS };
        let begin = Instant::now();
        for number in 0..commands {
            cluster.propose(1, "add 1");
            cluster.deliver_all();
            if number % 64 == 0 {
                cluster.heartbeat(1);
            }
        }
        cluster.deliver_all();
        let seconds = begin.elapsed().as_secs_f64();
        report.row(row!["run" => name, "events/s" => cluster.events() as f64 / seconds]);
        assert_eq!(cluster.machine(1).total().unsigned_abs(), commands);
    }
}
