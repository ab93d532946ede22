//! The runs and their faults.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_core::NodeId;
use raft_server_groups::shards::Activity;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::hosts::{FOUNDERS, Hosts};
use super::{aftermath, earlier_cluster, requests};
use crate::node_swarm::groups::runner::GroupFailure;
use crate::node_swarm::groups::setup::Setup;
use crate::node_swarm::groups::statistics::GroupStatistics;
use crate::node_swarm::plan::Fault;
use crate::node_swarm::run::paused_runtime;
use crate::node_swarm::shared::Shared;
use crate::node_swarm::snapshot_plans::{port_fault, snapshot_fault};
use crate::seeds::lowest_failure;

/// More than any run takes.
const RUN_MAX: Duration = Duration::from_secs(600);

/// Random runs of three to five hosts whose [shards](raft_server_groups::shards) split, merge and move, in virtual time.
///
/// Operators begin and abort operations at once, while clients read and write. Hosts have the faults of machines and of
/// the network, crash before and after the writes of their engines, and one may lose its disk, also under a clock that is early.
/// In some runs a machine of an earlier cluster has the same keys. The rules:
///
/// - Each key has one owner, and a linearizable history.
/// - Members agree on their shard, and only faults stop them.
/// - Moves keep the number of voters, at every step.
/// - After the faults all operations end, and each host has exactly the shards that name it, with all their writes.
#[derive(Clone, Debug)]
pub struct ShardSwarm {
    seeds: Range<u64>,
}

impl ShardSwarm {
    /// One run for each of these seeds.
    #[must_use]
    pub const fn of_seeds(seeds: Range<u64>) -> Self {
        Self { seeds }
    }

    /// Runs the seeds until one fails. Returns the statistics, and the lowest seed that failed, without traces.
    #[must_use]
    pub fn search(&self) -> (GroupStatistics, Option<GroupFailure>) {
        let results = Mutex::new((GroupStatistics::default(), BTreeMap::new()));
        let failed = lowest_failure(&self.seeds, |seed| {
            let (statistics, failure) = paused_runtime().block_on(run(seed));
            let (total, failures) = &mut *results.lock().unwrap_or_else(PoisonError::into_inner);
            total.merge(&statistics);
            failure.map(|failure| failures.insert(seed, failure)).is_none()
        });
        let (total, mut failures) = results.into_inner().unwrap_or_else(PoisonError::into_inner);
        (total, failed.and_then(|seed| failures.remove(&seed)))
    }
}

async fn run(seed: u64) -> (GroupStatistics, Option<GroupFailure>) {
    let world = Arc::new(Shared::new(seed));
    let hosts = Arc::new(Hosts::new(&world, Setup::draw(seed, &world)));
    tokio::select! {
        biased;
        () = aftermath::watch(&hosts) => {}
        () = run_on(&hosts) => aftermath::check_histories(&hosts),
        () = sleep(RUN_MAX) => world.violate("runs end", "this one does not"),
    }
    let mut statistics = hosts.ledger.state().statistics.clone();
    let (counts, seconds) = (world.statistics(), world.elapsed().as_secs());
    for (kind, count) in
        [("runs", 1), ("seconds", seconds), ("messages", counts.messages), ("cuts", counts.cuts)]
    {
        statistics.add(kind, count);
    }
    let failure = world.violation().map(|violation| GroupFailure {
        seed,
        group: None,
        violation,
        events: world.events(),
        traces: Vec::new(),
    });
    // Hosts and their stores refer to each other.
    hosts.machines.ids().into_iter().for_each(|node| hosts.crash(node, RUN_MAX));
    (statistics, failure)
}

async fn run_on(hosts: &Arc<Hosts>) {
    let world = &hosts.world;
    if let Some(node) = hosts.outsider() {
        tokio::spawn(earlier_cluster::run(Arc::clone(hosts), node));
    }
    for node in hosts.ids() {
        tokio::spawn(Arc::clone(hosts).keep_running(node));
        tokio::spawn(requests::maintain(Arc::clone(hosts), node));
    }
    for node in FOUNDERS {
        while requests::append(hosts, node, 0, 0).await.is_none() {
            sleep(Duration::from_millis(100)).await;
        }
    }
    let (mut callers, mut faults) = (JoinSet::new(), JoinSet::new());
    for _ in 0..3 {
        callers.spawn(requests::client(Arc::clone(hosts)));
        callers.spawn(requests::operator(Arc::clone(hosts)));
    }
    let (until, pause_max) =
        (world.elapsed() + world.millis(10_000..30_000), 1_000 + world.below(4_000));
    while world.elapsed() < until {
        sleep(world.millis(0..pause_max)).await;
        faults.spawn(cause_fault(Arc::clone(hosts), hosts.any()));
    }
    faults.join_all().await;
    world.end_faults();
    hosts.machines.repair();
    callers.join_all().await;
    aftermath::settle(hosts).await;
    aftermath::time_split(hosts).await;
}

async fn cause_fault(hosts: Arc<Hosts>, node: NodeId) {
    let world = &hosts.world;
    let fault = match world.below(10) {
        0 => world.random(port_fault),
        1 => world.random(snapshot_fault),
        _ => world.random(|prng| Fault::random(prng, node, hosts.setup.hosts)),
    };
    let Some(fault) = hosts.machines.cause(node, fault).await else { return };
    let Some((host, shards)) = hosts.running(node) else { return };
    if let Fault::LoseDisks { .. } | Fault::Replace { .. } = fault {
        // Every shard survives the loss of one disk, at any moment.
        if hosts.ids().all(|it| hosts.place(it).lost_disks == 0) {
            hosts.ledger.count("lost disks");
            hosts.wipe(node);
        }
    } else if let Fault::ShutDown { .. } = fault {
        host.shutdown().await;
    } else if let Fault::Crash { down_millis } = fault {
        hosts.ledger.count("crashes");
        hosts.crash(node, Duration::from_millis(down_millis));
    } else {
        // In place of the faults of single nodes: a crash in the middle of a merge, which lasts only a moment.
        for _ in 0..500 {
            sleep(Duration::from_millis(4)).await;
            if shards.list().iter().any(|it| matches!(it.activity(), Some(Activity::Frozen(_)))) {
                sleep(world.millis(0..10)).await;
                world.log(format_args!("host {node} crashes in a merge"));
                return hosts.crash(node, world.millis(0..5_000));
            }
        }
    }
}
