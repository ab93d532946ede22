//! The rows `idle` and `memory`: what groups cost while they sleep.

use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, elections_between};
use crate::options::Options;
use crate::statistics::maximum;
use crate::table::{Goal, Table};
use crate::usage::{Usage, growth};

/// The time in which hosts connect to each other, or end the work that they have.
const REST: Duration = Duration::from_secs(1);

pub(super) fn usage_without_groups(cluster: &Cluster<'_>) -> anyhow::Result<Vec<Usage>> {
    thread::sleep(REST);
    cluster.usage()
}

/// The hosts get no request during the measured time.
pub(super) fn cpu_and_elections(
    options: &Options,
    cluster: &mut Cluster<'_>,
    table: &mut Table,
) -> anyhow::Result<()> {
    let (groups, seconds) = (cluster.groups, options.idle_seconds);
    eprintln!("the groups stay idle for {seconds} s");
    let before = cluster.status()?;
    let (began, usage) = (Instant::now(), cluster.usage()?);
    thread::sleep(Duration::from_secs(seconds));
    let used = growth(&usage, &cluster.usage()?, |usage| usage.cpu_seconds);
    let elapsed = began.elapsed().as_secs_f64();
    let after = cluster.status()?;

    let percents: Vec<_> = used.iter().map(|cpu| 100.0 * cpu / elapsed).collect();
    let percent = maximum(percents.iter().copied());
    table.add(Goal {
        name: format!("idle: CPU time of a host with {groups} groups"),
        measured: format!("{percent:.2} % of a core"),
        goal: "at most 2 %",
        is_met: percent <= 2.0,
        details: format!("the highest of {percents:.2?}"),
    });
    let elections = elections_between(&before, &after);
    let leading: Vec<_> = after.iter().map(|host| host.leading).collect();
    let asleep: Vec<_> = after.iter().map(|host| host.asleep).collect();
    table.add(Goal {
        name: "idle: elections".into(),
        measured: format!("{elections} in {seconds} s"),
        goal: "none in 600 s",
        is_met: elections == 0,
        details: format!("at the end the hosts lead {leading:?} groups, and {asleep:?} sleep"),
    });
    Ok(())
}

/// Each figure is that of the host where it is highest.
pub(super) fn memory(
    cluster: &mut Cluster<'_>,
    without_groups: &[Usage],
    when: &str,
    table: &mut Table,
) -> anyhow::Result<()> {
    cluster.settle(REST)?;
    let (usage, groups) = (cluster.usage()?, cluster.groups as f64);
    let added = |figure| maximum(growth(without_groups, &usage, figure));
    let kib = added(|usage| usage.resident_kib) / groups;
    let (threads, descriptors) = (added(|usage| usage.threads), added(|usage| usage.descriptors));
    let mib = |hosts: &[Usage]| maximum(hosts.iter().map(|host| host.resident_kib / 1024.0));
    table.add(Goal {
        name: format!("memory: each of {groups} idle groups, {when}"),
        measured: format!("{kib:.1} KiB"),
        goal: "at most 16 KiB",
        is_met: kib <= 16.0,
        details: format!(
            "a host has {:.1} MiB resident, and {:.1} MiB without groups",
            mib(&usage),
            mib(without_groups)
        ),
    });
    table.add(Goal {
        name: format!("memory: threads and file descriptors of each, {when}"),
        measured: format!("{:.4} and {:.4}", threads / groups, descriptors / groups),
        goal: "none (below 0.01)",
        is_met: threads.max(descriptors) / groups < 0.01,
        details: format!("all groups together add {threads} threads and {descriptors} descriptors"),
    });
    Ok(())
}
