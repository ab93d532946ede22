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
use crate::node_swarm::world::AddedFaults;

/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(900);

/// How a run ended.
pub(in crate::node_swarm) struct Outcome {
    pub(in crate::node_swarm) counts: Counts,
    pub(in crate::node_swarm) failure: Option<OperatorFailure>,
    /// Equal for equal runs.
    pub(in crate::node_swarm) digest: u64,
}

/// Runs a seed on a runtime of its own.
pub(in crate::node_swarm) fn run(seed: u64, added: &AddedFaults) -> Outcome {
    paused_runtime().block_on(async {
        let shared = Arc::new(Shared::new(seed));
        let site = Arc::new(Site::new(&shared, Setup::draw(seed, &shared)));
        if timeout(RUN_MAX, operate(&site, added, seed)).await.is_err() {
            shared.violate("runs end", "this one does not");
        }
        site.machines.crash_all();
        let state = &mut *site.state();
        let (steps, mut counts) = (std::mem::take(&mut state.steps), state.counts.clone());
        counts.add("messages", shared.statistics().messages);
        counts.add("snapshots", shared.statistics().snapshots);
        let failure = |violation| OperatorFailure {
            seed,
            violation,
            steps,
            events: shared.events(),
            is_in_world: !matches!(added, AddedFaults::None),
        };
        Outcome { counts, failure: shared.violation().map(failure), digest: shared.final_digest() }
    })
}

async fn operate(site: &Arc<Site>, added: &AddedFaults, seed: u64) {
    for member in site.members() {
        tokio::spawn(clients::run(Arc::clone(site), member));
    }
    let (shared, mut operator) = (&site.shared, Operator::new(site));
    operator.begin().await;
    for _ in 0..4 + shared.below(16) {
        operator.let_faults_happen(added, seed);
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
