//! One run.

use std::sync::Arc;
use std::time::Duration;

use raft_core::Prng;
use raft_server_client::{Client, Error, Retry};
use raft_server_protocol::commands::{DeleteRange, KeyRange};
use raft_testkit::history::History;
use raft_testkit::node_swarm::{Conditions, NodeStatistics, Shared};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::callers::{Caller, Run};
use super::cluster::Cluster;
use super::coverage::{Counts, Coverage};
use super::effects::{Effects, Observations};
use super::faults::{Fault, Faults, join};
use super::nodes::Nodes;
use super::processes::Case;
use super::virtual_time::in_virtual_time;
use super::{services, space};

/// In this time after the faults every client writes, and then all nodes have the same state.
pub(super) const RECOVERY_MAX: Duration = Duration::from_secs(10);
/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(600);
/// Calls that each client has in progress at a time: they share its connections and its sessions.
const CALLERS_OF_A_CLIENT: u64 = 2;

/// What a client does if the response to a write is lost: there is one client for each.
const CLIENTS: [Retry; 3] = [Retry::ExactlyOnce, Retry::ExactlyOnce, Retry::WhenSafe];

/// How a run ended.
#[derive(Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) statistics: NodeStatistics,
    /// Of all datagrams and events: equal runs have equal digests.
    pub(super) digest: u64,
    /// In the plan of the seed.
    pub(super) faults: usize,
    pub(super) violation: Option<String>,
    /// The last events, one line each.
    pub(super) events: Vec<String>,
    /// What was generated.
    pub(super) coverage: Counts,
}

impl Outcome {
    /// The rule that was violated.
    pub(super) fn rule(&self) -> Option<&str> {
        self.violation.as_deref()?.split(':').next()
    }
}

/// Runs a seed.
pub(super) fn run(case: &Case) -> Outcome {
    let stores = tempfile::tempdir().unwrap();
    in_virtual_time(case.seed, async {
        let shared = Arc::new(Shared::new(case.seed));
        // Not the random numbers that are drawn during the run: the faults do not depend on what happens.
        let mut prng = Prng::new(case.seed);
        let own = Fault::plan(&mut prng);
        let mut plan = if case.seed % 4 == 3 { Fault::of_world(case.seed) } else { own };
        let faults = plan.len();
        case.select(&mut plan);
        let mut coverage = Counts::new();
        let run = async {
            if case.has_services {
                coverage = services::run_in(&shared, (case.seed, &mut prng), plan, &stores).await;
            } else {
                run_in(&shared, (case.seed, &mut prng), plan, &stores, &mut coverage).await;
            }
        };
        if timeout(RUN_MAX, run).await.is_err() {
            shared.violate("runs end", "this one does not");
        }
        shared.count(|count| {
            count.runs += 1;
            count.seconds += shared.elapsed().as_secs();
        });
        Outcome {
            statistics: shared.statistics(),
            digest: shared.final_digest(),
            faults,
            violation: shared.violation(),
            events: shared.events(),
            coverage,
        }
    })
}

async fn run_in(
    shared: &Arc<Shared>,
    (seed, prng): (u64, &mut Prng),
    plan: Vec<Fault>,
    stores: &TempDir,
    coverage: &mut Counts,
) {
    let (conditions, forwards) = (Conditions::random(prng), prng.one_in(2));
    let configure = |nodes: &mut Nodes| {
        // Captured states are written to the disk of this machine, which takes real time.
        if prng.one_in(5) {
            nodes.keep_small_logs();
        }
        space::configure(&mut nodes.services, seed);
    };
    let cluster = Cluster::start(shared, stores, conditions, forwards, configure).await;
    let Cluster { network, nodes, .. } = &cluster;

    let run = Arc::new(Run {
        shared: Arc::clone(shared),
        history: History::default(),
        observations: Observations::default(),
        coverage: Coverage::default(),
        nodes: Arc::clone(nodes),
    });
    let client = |(number, retry)| (cluster.client_with(number, &nodes.ids(), retry), retry);
    let clients: Vec<_> = (1..).zip(CLIENTS).map(client).collect();
    let mut callers = JoinSet::new();
    let of_callers = (0..CALLERS_OF_A_CLIENT).flat_map(|_| clients.iter().cloned());
    for (number, client) in (1..).zip(of_callers) {
        let prng = Prng::new(prng.next_u64());
        callers.spawn(Caller::new(Arc::clone(&run), client, number, prng).run());
    }
    let (client, prng) = (clients[0].clone(), Prng::new(prng.next_u64()));
    callers.spawn(Caller::new(Arc::clone(&run), client, 0, prng).run_any());
    Faults::new(&cluster).cause(plan).await;

    shared.end_faults();
    network.set_conditions(Conditions::GOOD);
    if timeout(RECOVERY_MAX, join(shared, &mut callers)).await.is_err() {
        return shared.violate("every client writes soon after the faults", "one does not");
    }
    if timeout(RECOVERY_MAX, nodes.agree()).await.is_err() {
        return shared.violate("nodes agree soon after the faults", &nodes.revisions());
    }
    *coverage = run.coverage.counts();
    let effects = match Effects::of(nodes.log()) {
        Ok(effects) => effects,
        Err(difference) => return shared.violate("outputs are those of the model", &difference),
    };
    let contradictions = run.history.contradictions(effects.numbers(), |number| number);
    if let Some(contradiction) = contradictions.first() {
        shared.violate("histories are linearizable", &contradiction.to_string());
    }
    if let Err(contradiction) = run.observations.check(&effects) {
        shared.violate("histories are linearizable", &contradiction);
    }
    drop(clients);
    space::require_freed(shared, nodes);
    nodes.fill_disks();
    let new = cluster.client_with(4, &nodes.ids(), Retry::ExactlyOnce);
    if let Err(error) = free_space(&new).await {
        shared.violate("clients free space on full disks", &error.to_string());
    }
}

/// Does what a refusal for lack of space advises.
async fn free_space(client: &Client) -> Result<(), Error> {
    let deleted = client.delete(DeleteRange { range: KeyRange::all(), prev_kv: false }).await?;
    // Without a new revision the store may be compacted already.
    if deleted.value.count > 0 {
        client.compact(deleted.revision).await?;
    }
    Ok(())
}
