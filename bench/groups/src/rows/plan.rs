//! The order of the measurements.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bench_kit::report::Report;

use super::{failover, idle, restart, writes};
use crate::cluster::{Cluster, System};
use crate::options::{Options, Row};

type Measurement = fn(&Options, &mut Report) -> anyhow::Result<()>;

/// Hosts begin to spread leaders when they have been connected for five election timeouts.
const SPREADING_DELAY: Duration = Duration::from_secs(6);

/// Measures the chosen rows and prints the table. A measurement that fails does not prevent those with other clusters.
pub(crate) fn measure(options: &Options) -> anyhow::Result<()> {
    let measurements: [(&[Row], Measurement); 4] = [
        (&[Row::Active], writes::beside_one_group),
        (&[Row::Floor], writes::beside_bare_cores),
        (&[Row::Dragonboat], writes::beside_dragonboat),
        (&[Row::Idle, Row::Memory, Row::Restart, Row::Failover], sleeping_groups),
    ];
    let (mut report, mut failures) = (Report::default(), 0);
    report.table("Three hosts of many groups");
    for (rows, measurement) in measurements {
        if rows.iter().any(|&row| options.has(row))
            && let Err(error) = measurement(options, &mut report)
        {
            eprintln!("a measurement has failed: {error:#}");
            failures += 1;
        }
    }
    report.write("groups", None)?;
    ensure!(failures == 0, "rows are missing: {failures} of the measurements failed");
    Ok(())
}

/// The rows that share one cluster. Only the last one writes, so the state machines of the others are empty.
fn sleeping_groups(options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(options, System::Sleeping)?;
    let without_groups = idle::footprints_without_groups(&cluster)?;
    let began = Instant::now();
    cluster.create(options.idle_groups)?;
    eprintln!("{} groups are created after {:.1?}", cluster.groups, began.elapsed());
    cluster.settle(Duration::ZERO)?;
    eprintln!("they sleep after {:.1?}", began.elapsed());
    if options.has(Row::Idle) {
        cluster.settle(SPREADING_DELAY)?;
    }
    if options.has(Row::Memory) {
        idle::memory(&mut cluster, &without_groups, "after their creation", report)?;
    }
    if options.has(Row::Idle) {
        idle::cpu_and_elections(options, &mut cluster, report)?;
    }
    if options.has(Row::Restart) {
        restart::measure(options, &mut cluster, report)?;
    } else if options.has(Row::Memory) {
        cluster.restart(System::Sleeping)?;
    }
    if options.has(Row::Memory) {
        idle::memory(&mut cluster, &without_groups, "after a restart", report)?;
    }
    if options.has(Row::Failover) {
        cluster.restart(System::SleepingWithoutSpreading)?;
        failover::measure(options, &mut cluster, report)?;
    }
    Ok(())
}
