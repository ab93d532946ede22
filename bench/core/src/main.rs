//! Commits a fixed number of batches, for a profiler or a count of instructions.
//!
//! `core-commits COMMITS BATCH`

use std::process::ExitCode;

use bench_core::Cluster;

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).map(|text| text.parse::<u64>()).collect();
    let [Ok(commits), Ok(batch)] = arguments[..] else {
        eprintln!("usage: core-commits COMMITS BATCH");
        return ExitCode::FAILURE;
    };
    let mut cluster = Cluster::elected();
    for _ in 0..commits {
        cluster.commit(batch);
    }
    ExitCode::SUCCESS
}
