//! One run.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::clients;
use super::failure::OperatorFailure;
use super::operator::Operator;
use super::site::{Setup, Site};
use crate::node_swarm::counts::Counts;
use crate::node_swarm::run::paused_runtime;
use crate::node_swarm::shared::Shared;

/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(900);

/// How a run ended.
pub(super) struct Outcome {
    pub(super) counts: Counts,
    pub(super) failure: Option<OperatorFailure>,
    /// Equal for equal runs.
    pub(super) digest: u64,
}

/// Runs a seed on a runtime of its own.
pub(super) fn run(seed: u64, is_in_world: bool) -> Outcome {
    paused_runtime().block_on(async {
        let shared = Arc::new(Shared::new(seed));
        let site = Arc::new(Site::new(&shared, Setup::draw(seed, &shared)));
        if timeout(RUN_MAX, operate(&site, is_in_world)).await.is_err() {
            shared.violate("runs end", "this one does not");
        }
        // Hosts and their stores refer to each other.
        site.machines.ids().into_iter().for_each(|node| site.machines.crash(node));
        let state = &mut *site.state();
        let (steps, mut counts) = (std::mem::take(&mut state.steps), state.counts.clone());
        counts.add("messages", shared.statistics().messages);
        counts.add("snapshots", shared.statistics().snapshots);
        let failure = |violation| OperatorFailure {
            seed,
            violation,
            steps,
            events: shared.events(),
            is_in_world,
        };
        Outcome { counts, failure: shared.violation().map(failure), digest: shared.final_digest() }
    })
}

async fn operate(site: &Arc<Site>, is_in_world: bool) {
    for member in site.members() {
        tokio::spawn(clients::run(Arc::clone(site), member));
    }
    let (shared, mut operator) = (&site.shared, Operator::new(site));
    operator.begin().await;
    for _ in 0..4 + shared.below(16) {
        if is_in_world {
            operator.let_faults_happen();
        }
        sleep(shared.millis(0..if shared.one_in(3) { 200 } else { 4_000 })).await;
        site.check_origins();
        site.check_copies();
        if shared.violation().is_some() {
            return;
        }
        operator.take_step().await;
    }
    operator.restart().await;
    operator.calm().await;
    operator.follow_advice().await;
    operator.calm().await;
    site.check_origins();
    site.check_copies();
}
