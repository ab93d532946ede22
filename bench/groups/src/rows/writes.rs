//! The rows `active` and `dragonboat`: clients that write in a closed loop, on a new cluster in each turn.

use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::ensure;

use crate::cluster::{Cluster, System, elections_between};
use crate::control::{Request, Status, Writes};
use crate::options::Options;
use crate::statistics::{median, percentile};
use crate::table::{Goal, Table};
use crate::usage::growth;

const CLIENTS: u64 = 256;
const QUIET_TIME: Duration = Duration::from_millis(300);
const WARM_UP: Duration = Duration::from_secs(1);

/// The figures of one turn, or those of several: medians, and the sums of errors and elections.
struct Figures {
    system: String,
    per_second: f64,
    p50_millis: f64,
    p99_millis: f64,
    /// Of the three hosts together, with the clients.
    cpu_micros_each: f64,
    /// Of the three hosts together; NaN if the system does not count them.
    syncs_each: f64,
    errors: u64,
    elections: u64,
}

pub(super) fn beside_one_group(options: &Options, table: &mut Table) -> anyhow::Result<()> {
    let groups = options.active_groups;
    let [many, one] = alternate(options, [(System::Awake, groups), (System::Awake, 1)])?;
    let percent = 100.0 * many.per_second / one.per_second;
    table.add(Goal {
        name: format!("active: writes of {CLIENTS} clients to {groups} groups"),
        measured: format!("{percent:.0} % of one group"),
        goal: "at least 70 %",
        is_met: percent >= 70.0,
        details: format!("{groups} groups: {many}. One group: {one}"),
    });
    table.add(Goal {
        name: "active: syncs of the log, summed over the three hosts".into(),
        measured: format!("{:.3} a write", many.syncs_each),
        goal: "at most 0.2",
        is_met: many.syncs_each <= 0.2,
        details: format!("one group: {:.3}", one.syncs_each),
    });
    Ok(())
}

pub(super) fn beside_dragonboat(options: &Options, table: &mut Table) -> anyhow::Result<()> {
    let groups = options.dragonboat_groups;
    let [ours, theirs] =
        alternate(options, [(System::Awake, groups), (System::Dragonboat, groups)])?;
    let ratio = ours.per_second / theirs.per_second;
    table.add(Goal {
        name: format!("dragonboat: writes of {CLIENTS} clients to {groups} groups"),
        measured: format!("{ratio:.2} times those of dragonboat"),
        goal: "at least 1.5 times",
        is_met: ratio >= 1.5,
        details: format!("{}: {ours}. {}: {theirs}", ours.system, theirs.system),
    });
    Ok(())
}

fn alternate(options: &Options, cases: [(System, u64); 2]) -> anyhow::Result<[Figures; 2]> {
    let mut turns = [Vec::new(), Vec::new()];
    for _ in 0..options.turns {
        for ((system, groups), turns) in cases.into_iter().zip(&mut turns) {
            let figures = turn(options, system, groups)?;
            eprintln!("{}, groups: {groups}: {figures}", figures.system);
            turns.push(figures);
        }
    }
    Ok(turns.map(|turns| Figures::of_turns(&turns)))
}

fn turn(options: &Options, system: System, groups: u64) -> anyhow::Result<Figures> {
    let mut cluster = Cluster::start(options, system)?;
    cluster.create(groups)?;
    let before = cluster.settle(QUIET_TIME)?;
    for (host, clients) in cluster.hosts.iter_mut().zip(divide_clients(&before, groups)) {
        host.ask::<()>(Request::StartClients { clients })?;
    }
    thread::sleep(WARM_UP);
    cluster.ask_all::<()>(Request::Measure)?;
    let (began, usage) = (Instant::now(), cluster.usage()?);
    thread::sleep(Duration::from_secs(options.seconds));
    let used = growth(&usage, &cluster.usage()?, |usage| usage.cpu_seconds);
    let cores = used.iter().sum::<f64>() / began.elapsed().as_secs_f64();
    let hosts: Vec<Writes> = cluster.ask_all(Request::StopClients)?;

    for error in hosts.iter().filter_map(|host| host.last_error.as_ref()) {
        eprintln!("a write has failed: {error}");
    }
    let latencies = hosts.iter().flat_map(|host| &host.latencies_micros);
    let millis = latencies.map(|&micros| micros as f64 / 1e3);
    let writes = millis.clone().count();
    ensure!(writes > 0, "no write was acknowledged by {}", cluster.description);
    let per_second = hosts.iter().map(|it| it.latencies_micros.len() as f64 / it.seconds).sum();
    let syncs: Option<u64> = hosts.iter().map(|host| host.syncs).sum();
    Ok(Figures {
        system: cluster.description.clone(),
        per_second,
        p50_millis: percentile(millis.clone(), 50),
        p99_millis: percentile(millis, 99),
        cpu_micros_each: 1e6 * cores / per_second,
        syncs_each: syncs.map_or(f64::NAN, |syncs| syncs as f64 / writes as f64),
        errors: hosts.iter().map(|host| host.errors).sum(),
        elections: elections_between(&before, &cluster.status()?),
    })
}

/// The clients of each host, in proportion to the groups that it leads. Their sum is exact.
fn divide_clients(hosts: &[Status], groups: u64) -> impl Iterator<Item = u64> {
    hosts.iter().scan(0, move |led, host| {
        let assigned = CLIENTS * *led / groups;
        *led += host.leading;
        Some(CLIENTS * *led / groups - assigned)
    })
}

impl Figures {
    fn of_turns(turns: &[Self]) -> Self {
        let middle = |figure: fn(&Self) -> f64| median(turns.iter().map(figure));
        Self {
            system: turns.first().map(|turn| turn.system.clone()).unwrap_or_default(),
            per_second: middle(|turn| turn.per_second),
            p50_millis: middle(|turn| turn.p50_millis),
            p99_millis: middle(|turn| turn.p99_millis),
            cpu_micros_each: middle(|turn| turn.cpu_micros_each),
            syncs_each: middle(|turn| turn.syncs_each),
            errors: turns.iter().map(|turn| turn.errors).sum(),
            elections: turns.iter().map(|turn| turn.elections).sum(),
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { per_second, p50_millis, p99_millis, cpu_micros_each, errors, elections, .. } =
            self;
        write!(f, "{per_second:.0} writes/s, p50 {p50_millis:.1} ms, p99 {p99_millis:.1} ms, ")?;
        write!(f, "{cpu_micros_each:.1} µs of CPU a write, {errors} errors, {elections} elections")
    }
}
