//! The rows `idle` and `memory`: what groups cost while they sleep.

use std::thread;
use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::statistics::maximum;
use bench_kit::{Footprint, row};

use crate::cluster::{Cluster, elections_between};
use crate::options::Options;

/// The time in which hosts connect to each other.
const REST: Duration = Duration::from_secs(1);
/// The core of a group that was in use is packed after 5 idle seconds.
const PACKING_TIME: Duration = Duration::from_secs(6);

pub(super) fn footprints_without_groups(cluster: &Cluster<'_>) -> anyhow::Result<Vec<Footprint>> {
    thread::sleep(REST);
    cluster.footprints()
}

/// The hosts get no request during the measured time.
pub(super) fn cpu_and_elections(
    options: &Options,
    cluster: &mut Cluster<'_>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (groups, seconds) = (cluster.groups, options.idle_seconds);
    eprintln!("the groups stay idle for {seconds} s");
    let before = cluster.status()?;
    let percents: Vec<_> = cluster.busy_cores(seconds)?.iter().map(|cores| 100.0 * cores).collect();
    let after = cluster.status()?;

    let percent = maximum(percents.iter().copied());
    report.row(row![
        "what" => format!("idle: CPU time of a host with {groups} groups"),
        "measured" => format!("{percent:.2} % of a core"),
        "goal" => "at most 2 %",
        "met" => percent <= 2.0,
        "details" => format!("the highest of {percents:.2?}"),
    ]);
    let elections = elections_between(&before, &after);
    let leading: Vec<_> = after.iter().map(|host| host.leading).collect();
    let asleep: Vec<_> = after.iter().map(|host| host.asleep).collect();
    report.row(row![
        "what" => "idle: elections",
        "measured" => format!("{elections} in {seconds} s"),
        "goal" => "none in 600 s",
        "met" => elections == 0,
        "details" => format!("at the end the hosts lead {leading:?} groups, and {asleep:?} sleep"),
    ]);
    Ok(())
}

/// Each figure is that of the host where it is highest.
pub(super) fn memory(
    cluster: &mut Cluster<'_>,
    without_groups: &[Footprint],
    when: &str,
    report: &mut Report,
) -> anyhow::Result<()> {
    let kib = memory_kib(cluster, without_groups)?;
    let (now, groups) = (cluster.footprints()?, cluster.groups as f64);
    let added = |figure| added(&now, without_groups, figure);
    let (threads, descriptors) = (added(|host| host.threads), added(|host| host.descriptors));
    let mib = |hosts: &[Footprint]| {
        maximum(hosts.iter().map(|host| host.resident_bytes as f64 / f64::from(1 << 20)))
    };
    report.row(row![
        "what" => format!("memory: each of {groups} idle groups, {when}"),
        "measured" => format!("{kib:.1} KiB"),
        "goal" => "at most 16 KiB",
        "met" => kib <= 16.0,
        "details" => format!(
            "a host has {:.1} MiB resident, and {:.1} MiB without groups",
            mib(&now),
            mib(without_groups)
        ),
    ]);
    report.row(row![
        "what" => format!("memory: threads and file descriptors of each, {when}"),
        "measured" => format!("{:.4} and {:.4}", threads / groups, descriptors / groups),
        "goal" => "none (below 0.01)",
        "met" => threads.max(descriptors) / groups < 0.01,
        "details" => format!("all groups together add {threads} threads and {descriptors} descriptors"),
    ]);
    Ok(())
}

/// The resident memory of each group once all sleep, at the host where it is highest.
pub(super) fn memory_kib(
    cluster: &mut Cluster<'_>,
    without_groups: &[Footprint],
) -> anyhow::Result<f64> {
    cluster.settle(PACKING_TIME)?;
    let bytes = added(&cluster.footprints()?, without_groups, |host| host.resident_bytes);
    Ok(bytes / 1024.0 / cluster.groups as f64)
}

fn added(now: &[Footprint], before: &[Footprint], figure: fn(&Footprint) -> u64) -> f64 {
    maximum(now.iter().zip(before).map(|(now, before)| figure(now) as f64 - figure(before) as f64))
}
