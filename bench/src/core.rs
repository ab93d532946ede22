//! Measures the algorithm alone: committed entries a second of three nodes in one thread, without
//! disk and network. 256-byte commands, proposed in batches of 1, 64 and 256.
//!
//! `core-bench [--rounds N] [--json FILE]`

use std::time::{Duration, Instant};

use bench_core::{Cluster, NODES};
use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{maximum, median, percentile};

/// Measurements of each batch without `--rounds`.
const ROUNDS: usize = 5;
const ROUND_TIME: Duration = Duration::from_millis(1000);

fn main() -> anyhow::Result<()> {
    let option = |name: &str| std::env::args().skip_while(|argument| argument != name).nth(1);
    let rounds = option("--rounds").map_or(Ok(ROUNDS), |rounds| rounds.parse())?;
    let mut report = Report::default();
    report.table(format!("Committed entries a second of {NODES} nodes of raft-core in one thread"));
    for batch in [1, 64, 256] {
        let rates: Vec<f64> = (0..rounds).map(|_| measure(batch)).collect();
        report.row(row![
            "batch" => batch,
            "least" => percentile(rates.clone(), 0),
            "median" => median(rates.clone()),
            "most" => maximum(rates),
        ]);
    }
    report.write("core", option("--json").map(Into::into))
}

/// Proposes batches for [`ROUND_TIME`] and returns the committed entries a second.
fn measure(batch: u64) -> f64 {
    let mut cluster = Cluster::elected();
    let (start, mut committed) = (Instant::now(), 0);
    while start.elapsed() < ROUND_TIME {
        for _ in 0..16 {
            cluster.commit(batch);
            committed += batch;
        }
    }
    committed as f64 / start.elapsed().as_secs_f64()
}
