//! One run.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::plan::WorldPlan;
use super::state::World;
use super::statistics::WorldStatistics;
use super::{
    aftermath, clients, disaster, faults, founding, managed, orders, progress, stalled_repair,
    truth,
};
use crate::node_swarm::run::paused_runtime;
use crate::node_swarm::shared::Shared;

/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(2_000);
const FOUNDING_TIME_MAX: Duration = Duration::from_secs(120);

/// How a run ended.
pub(super) struct Outcome {
    pub(super) statistics: WorldStatistics,
    pub(super) violation: Option<String>,
    pub(super) events: Vec<String>,
}

/// Carries out a plan on a runtime of its own.
pub(super) fn run(plan: &WorldPlan) -> Outcome {
    paused_runtime().block_on(async {
        let shared = Arc::new(Shared::new(plan.seed));
        let world = Arc::new(World::new(&shared, &plan.setup));
        if timeout(FOUNDING_TIME_MAX, founding::begin(&world)).await.is_err() {
            shared.violate("founders begin a cluster", "these do not");
        }
        tokio::select! {
            biased;
            () = truth::watch(&world) => {}
            () = truth::watch_reports(&world), if !plan.setup.is_mild => {}
            () = carry_out(&world, plan) => {}
            () = sleep(RUN_MAX) => shared.violate("runs end", "this one does not"),
        }
        world.ledger().check_histories();
        let (mut statistics, counts) =
            (world.ledger().state().statistics.clone(), shared.statistics());
        for (kind, count) in [
            ("runs", 1),
            ("seconds", shared.elapsed().as_secs()),
            ("messages", counts.messages),
            ("cuts", counts.cuts),
        ] {
            statistics.counts.add(kind, count);
        }
        let outcome =
            Outcome { statistics, violation: shared.violation(), events: shared.events() };
        world.machines.crash_all();
        outcome
    })
}

async fn carry_out(world: &Arc<World>, plan: &WorldPlan) {
    for _ in 0..if plan.setup.is_overloaded { 40 } else { 3 } {
        tokio::spawn(world.task(clients::client(Arc::clone(world))));
    }
    if plan.setup.has_leases {
        tokio::spawn(world.task(clients::read_at_deposed_leaders(Arc::clone(world))));
    }
    if plan.setup.is_managed {
        tokio::spawn(world.task(managed::operate(Arc::clone(world))));
    }
    for node in world.machines.ids() {
        tokio::spawn(world.task(orders::maintain(Arc::clone(world), node)));
    }
    let (begun, mut steps) = (Instant::now(), JoinSet::new());
    let (timed, lasting) =
        plan.steps.split_at(plan.steps.partition_point(|it| it.at_millis < plan.millis));
    for step in timed {
        sleep_until(begun + Duration::from_millis(step.at_millis)).await;
        steps.spawn(world.task(faults::take(Arc::clone(world), *step)));
        for node in world.machines.ids().into_iter().filter(|_| plan.asks_after(step)) {
            steps.spawn(world.task(truth::ask_after_fault(Arc::clone(world), node, step.key)));
        }
    }
    sleep_until(begun + Duration::from_millis(plan.millis)).await;
    if plan.setup.is_mild {
        steps.join_all().await;
        world.shared.end_faults();
    } else {
        // A fault whose task ends early stays.
        steps.shutdown().await;
        world.shared.end_faults();
        progress::check(world, plan, lasting).await;
    }
    match aftermath::settle(world).await {
        Some(()) if plan.setup.is_mild => _ = aftermath::time_split(world).await,
        Some(()) if plan.setup.has_disaster => _ = disaster::strike(world).await,
        Some(()) if plan.setup.repairs_itself => _ = stalled_repair::provoke(world).await,
        Some(()) | None => {}
    }
}
