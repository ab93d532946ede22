//! Carries out a plan that has chosen another runner.

use std::sync::Arc;

use raft_core::Prng;
use raft_server_node::typed::{InMemory, Upgrade};

use super::engines::{KEYS, Lists};
use super::holds::{self, Holds, LastingHolds};
use super::own_nodes::AddedFaults;
use super::plan::WorldPlan;
use super::run::{Outcome, run};
use super::setup::Runner;
use super::statistics::WorldStatistics;
use crate::node_swarm::disk_journal::workload_of;
use crate::node_swarm::plan::NodePlan;
use crate::node_swarm::service::{Request, ServiceFailure, ServiceTest};
use crate::node_swarm::statistics::NodeStatistics;
use crate::node_swarm::{groups, life_cycle, run as nodes};
use crate::swarm::Swarm;

/// The runner has the faults of its seed and its own rules, and the steps of the plan beside them.
pub(super) fn run_chosen(plan: &WorldPlan) -> Outcome {
    let (seed, added) = (plan.seed, AddedFaults::Of(Arc::new(plan.clone())));
    let (counts, violation, events) = match plan.runner {
        None | Some(Runner::Shards) => return run(plan),
        Some(Runner::Cores) => {
            let (statistics, failure) = Swarm::run_one(seed);
            (statistics.counts().collect(), failure.map(|it| it.report), Vec::new())
        }
        Some(Runner::Nodes) => {
            let ended = nodes::run(&added.to(NodePlan::of_seed(seed)), workload_of(seed), false);
            (ended.statistics.counts().collect(), ended.violation, ended.events)
        }
        Some(Runner::Groups) => {
            let (workloads, faults) = (Arc::new(workload_of), groups::Faults { plan: None, added });
            let ended = groups::run(seed, &(workloads as _), &faults, false);
            let violation = ended.violation.map(|(group, violation)| match group {
                Some(group) => format!("{violation} (in group {group})"),
                None => violation,
            });
            (ended.statistics, violation, ended.events)
        }
        Some(Runner::Operator) => {
            let ended = life_cycle::run(seed, &added);
            let failure = ended.failure.map(|it| (it.violation, [it.steps, it.events].concat()));
            let (violation, events) = failure.unzip();
            (ended.counts, violation, events.unwrap_or_default())
        }
        Some(Runner::Service) => {
            let (statistics, failure) = run_service(seed, added);
            let failure = failure.map(|it| {
                let cause =
                    it.cause.map(|cause| format!("; likely cause: {cause}")).unwrap_or_default();
                (format!("{}: {}{cause}", it.rule, it.observed), it.events)
            });
            let (violation, events) = failure.unzip();
            (statistics.counts().collect(), violation, events.unwrap_or_default())
        }
    };
    Outcome { statistics: WorldStatistics { counts, ..Default::default() }, violation, events }
}

/// Half of the seeds have a context, and half of those get it by an upgrade.
fn run_service(seed: u64, added: AddedFaults) -> (NodeStatistics, Option<ServiceFailure>) {
    match seed % 4 {
        0 => ServiceTest::new(|_| Ok(InMemory(Holds::default())), holds::request)
            .run_one(seed, added),
        2 => ServiceTest::new(
            |_| Ok(Upgrade::<_, Holds>::new(LastingHolds::default())),
            holds::request,
        )
        .upgrade_from(|_| Ok(InMemory(LastingHolds::default())))
        .run_one(seed, added),
        _ => ServiceTest::new(|_| Ok(InMemory(Lists::default())), request).run_one(seed, added),
    }
}

fn request(prng: &mut Prng) -> Request<(u8, u64, String), u8> {
    let key = u8::try_from(prng.below(KEYS.into())).unwrap_or(0);
    if prng.one_in(3) {
        Request::Query(key)
    } else {
        Request::Command((key, prng.next_u64(), String::new()))
    }
}
