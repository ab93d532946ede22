//! One run.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use raft_core::GroupId;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::group::Group;
use super::hosts::Hosts;
use super::setup::Setup;
use super::{aftermath, faults};
use crate::node_swarm::clients::Client;
use crate::node_swarm::counts::Counts;
use crate::node_swarm::members::Members;
use crate::node_swarm::plan::PlannedFault;
use crate::node_swarm::replayed;
use crate::node_swarm::run::paused_runtime;
use crate::node_swarm::shared::Shared;
use crate::node_swarm::workload::Workload;
use crate::node_swarm::world::AddedFaults;
use crate::trace::record::Trace;

/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(900);

/// Makes the workload of one group, for a number that differs between groups and runs.
pub(super) type Workloads = Arc<dyn Fn(u64) -> Arc<dyn Workload> + Send + Sync>;

/// Which faults a run has.
#[derive(Clone, Default)]
pub(in crate::node_swarm) struct Faults {
    /// Without a plan they are random.
    pub(in crate::node_swarm) plan: Option<Vec<PlannedFault>>,
    pub(in crate::node_swarm) added: AddedFaults,
}

/// How a run ended.
pub(in crate::node_swarm) struct Outcome {
    pub(in crate::node_swarm) statistics: Counts,
    /// With the group that it concerns, if it is one.
    pub(in crate::node_swarm) violation: Option<(Option<GroupId>, String)>,
    pub(in crate::node_swarm) events: Vec<String>,
    pub(in crate::node_swarm) digest: u64,
    /// By group. They have no records unless those were requested.
    pub(in crate::node_swarm) traces: Vec<Trace>,
}

/// Carries out the run of a seed on a runtime of its own.
pub(in crate::node_swarm) fn run(
    seed: u64,
    workloads: &Workloads,
    chosen: &Faults,
    traces: bool,
) -> Outcome {
    let runtime = paused_runtime();
    let (mut outcome, groups) = runtime.block_on(async {
        let world = Arc::new(Shared::new(seed));
        let setup = Setup::draw(seed, &world);
        world.log(format_args!("{setup:?}"));
        let group = |id| {
            let size = if id == 0 { setup.hosts } else { 3 + world.below(setup.hosts - 2) };
            Arc::new(Group::new(GroupId(id), size, seed, workloads(seed.wrapping_add(id)), traces))
        };
        let hosts = Arc::new(Hosts::new(&world, setup, (0..setup.groups).map(group).collect()));
        if timeout(RUN_MAX, run_on(&hosts, chosen)).await.is_err() {
            world.violate("runs end", "this one does not");
        }
        let outcome = outcome_of(&hosts);
        hosts.machines.crash_all();
        (outcome, hosts.groups.clone())
    });
    // This ends the cores.
    drop(runtime);
    for group in groups.iter().take_while(|_| outcome.violation.is_none()).collect::<Vec<_>>() {
        match replayed::replay(std::mem::take(&mut *group.observer.recordings()).into()) {
            Ok(replay) => outcome.statistics.add("replayed steps", replay.steps()),
            Err(how) => {
                outcome.violation =
                    Some((Some(group.id), format!("recordings are replayed exactly: {how}")))
            }
        }
    }
    outcome
}

async fn run_on(hosts: &Arc<Hosts>, chosen: &Faults) {
    let world = &hosts.world;
    for node in hosts.ids() {
        tokio::spawn(Arc::clone(hosts).keep_running(node));
    }
    for group in &hosts.groups {
        tokio::spawn(faults::compact_logs(hosts.members(group)));
        tokio::spawn(faults::replace_members(hosts.members(group)));
    }
    let clients: JoinSet<()> =
        hosts.groups.iter().map(|it| work_in_bursts(hosts.client(it))).collect();
    let added = chosen.added.cause(Arc::clone(hosts), |it| &it.machines, hosts.setup.seed);
    let added = JoinSet::from_iter(added);
    match &chosen.plan {
        Some(plan) => faults::carry_out(hosts, plan).await,
        None => faults::cause_faults(hosts, world.millis(5_000..25_000)).await,
    }
    added.join_all().await;
    world.end_faults();
    hosts.groups.iter().for_each(|group| group.shared.end_faults());
    hosts.machines.repair();
    clients.join_all().await;

    aftermath::recover(hosts).await;
    aftermath::fall_asleep(hosts).await;
    match world.below(3) {
        _ if violation_of(hosts).is_some() => return,
        0 => aftermath::stay_calm(hosts).await,
        1 => aftermath::lose_host(hosts).await,
        _ => aftermath::starve_none(hosts).await,
    }
    aftermath::find_leaders(hosts).await;
    aftermath::recover(hosts).await;
    hosts.groups.iter().for_each(|group| aftermath::check_history(group));
    for group in &hosts.groups {
        let members = hosts.members(group);
        for handle in members.ids().into_iter().filter_map(|node| members.handle(node)) {
            hosts.count("refusals over the budget", handle.status().await.counters.proposals_busy);
        }
    }
}

/// Between two bursts the group may fall asleep.
async fn work_in_bursts(client: Client) {
    let mut numbers = client.numbers();
    while !client.shared.faults_ended() {
        for _ in 0..client.shared.below(40) {
            client.pause().await;
            client.request(&mut numbers).await;
        }
        sleep(client.shared.millis(0..4_000)).await;
    }
}

/// That of a group comes first: what the hosts then do is a consequence.
fn violation_of(hosts: &Hosts) -> Option<(Option<GroupId>, String)> {
    let of_group = hosts.groups.iter().find_map(|it| Some((Some(it.id), it.shared.violation()?)));
    of_group.or_else(|| Some((None, hosts.world.violation()?)))
}

fn outcome_of(hosts: &Hosts) -> Outcome {
    let (world, mut counts) = (&hosts.world, hosts.world.statistics());
    hosts.groups.iter().for_each(|group| counts.merge(&group.shared.statistics()));
    for (kind, count) in [
        ("runs", 1),
        ("seconds", world.elapsed().as_secs()),
        ("groups", hosts.setup.groups),
        ("messages", counts.messages),
        ("writes", counts.writes),
        ("reads", counts.reads),
        ("snapshots", counts.snapshots),
        ("crashes in writes", counts.crashes_in_writes),
        ("disk failures", counts.disk_failures),
        ("pauses", counts.pauses),
        ("cuts", counts.cuts),
        ("stalled logs", counts.hung_disks),
        ("changes of clocks and network", counts.clock_changes),
    ] {
        hosts.count(kind, count);
    }
    let trace = |group: &Arc<Group>| {
        let (mut trace, seed, id) = (group.observer.trace(), hosts.setup.seed, group.id);
        trace.header.scenario = format!("group_swarm_seed_{seed}_group_{id}");
        trace.header.title = format!("Group {id} of many, seed {seed}");
        trace
    };
    Outcome {
        statistics: hosts.statistics.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        violation: violation_of(hosts),
        events: world.events(),
        digest: hosts
            .groups
            .iter()
            .fold(world.final_digest(), |all, it| all ^ it.shared.final_digest()),
        traces: hosts.groups.iter().map(trace).collect(),
    }
}
