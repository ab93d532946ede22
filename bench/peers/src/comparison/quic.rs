//! Measures the native protocol of `raft-server`.

use bench_kit::{Figures, Setup, Testbed};

use crate::case::{Case, KEYS, Work};

/// Returns the figures of each case. They differ only in their clients, and in whether they write or read.
pub(crate) async fn measure(
    setup: Setup,
    log_store: &str,
    cases: &[Case],
) -> anyhow::Result<Vec<Figures>> {
    let settings = format!("log_store = \"{log_store}\"\n");
    let (testbed, mut all) = (Testbed::start(Setup { settings, ..setup }).await?, Vec::new());
    for case @ &Case { work, clients, measured, .. } in cases {
        let native = bench_kit::Case {
            work: if work == Work::Reads {
                bench_kit::Work::Reads
            } else {
                bench_kit::Work::Writes
            },
            connections: case.connections(),
            keys: if work.creates_keys() { u64::MAX } else { KEYS as u64 },
            value_bytes: work.shape().value_bytes,
            warm_up: work.shape().warm_up,
            has_writes_beside: work == Work::LargeValues,
            ..bench_kit::Case::writes(clients, measured)
        };
        if all.is_empty() && !work.creates_keys() {
            testbed.fill(&native).await?;
        }
        all.push(testbed.measure(&native).await?);
    }
    Ok(all)
}
