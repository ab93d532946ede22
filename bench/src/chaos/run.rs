//! One run: periods with faults, and a time without faults after each of them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use bench::machine_faults::MachineFaults;
use bench_kit::{Cluster, Location, Setup};
use fastrand::Rng;
use raft_server::kv::client::Retry;
use raft_server::loopback_proxy::LoopbackProxies;
use tokio::task::JoinSet;

use crate::clients::{self, RecordedClient};
use crate::etcd::{self, EtcdClients, Observations};
use crate::faults::Faults;
use crate::links::DisturbedLinks;
use crate::nodes::{Nodes, WITNESS, id_of};
use crate::operators::Operators;
use crate::record::{Call, Recorder};
use crate::recordings::Recordings;
use crate::recovery::{self, RecoveryTimes};
use crate::schedule::{FaultKind, Schedule};
use crate::timeline::{PastFault, Timeline};
use crate::verify::StoredVersions;

/// The members at first, and the nodes that can be added.
const MEMBERS: usize = 3;
const SPARES: usize = 3;
const CALL_TIME_MAX: Duration = Duration::from_secs(3);
/// The log keeps little, so that a node that was away for a second needs a snapshot.
const SMALL_LOG: &str = "compaction_kept_entries = 100\ncompaction_kept_bytes = \"32KiB\"\n\
                         compaction_follower_bytes = \"32KiB\"\n";
const JSON_LOGS: &str = "log_format = \"json\"\n";
const NO_HTTP: &str = "listen_http = \"off\"\n";
/// The recordings of a run of any length fit into one replay.
const SMALL_RING: &str = "recording_bytes = \"4MiB\"\n";

/// What runs differ in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameters {
    pub(crate) seed: u64,
    pub(crate) time: Duration,
    pub(crate) clients: usize,
    /// Whether the nodes run a typed service, which has no watches and no leases.
    pub(crate) is_typed: bool,
}

/// What is known after a run.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) calls: Vec<Call>,
    /// `None` for a typed service, or if the watchers or the holders of leases have not come to an end.
    pub(crate) etcd: Option<Observations>,
    pub(crate) faults: Vec<PastFault>,
    pub(crate) recovery: RecoveryTimes,
    /// Why the run has ended early, if it has.
    pub(crate) failure: Option<anyhow::Error>,
    /// What the members have, if they have agreed at the end and have stopped.
    pub(crate) data: Option<Data>,
    pub(crate) snapshots_received: usize,
    /// The directories with the recordings of all processes.
    pub(crate) recordings: Vec<PathBuf>,
}

/// The writes that have taken effect.
#[derive(Debug)]
pub(crate) enum Data {
    /// Those of the full members of a key-value server.
    Directories(Vec<PathBuf>),
    /// As a typed service has answered.
    Versions(StoredVersions),
}

/// Runs a cluster in a directory, with this program or that of this build, and perhaps that of an earlier release.
pub(crate) async fn run(
    parameters: Parameters,
    server: Option<PathBuf>,
    earlier: Option<PathBuf>,
    directory: &Path,
) -> anyhow::Result<Finished> {
    let Parameters { seed, time, clients, is_typed } = parameters;
    let begun = Instant::now();
    let links = Arc::new(DisturbedLinks::new(seed));
    let machines = MachineFaults::compile(directory, MEMBERS + SPARES)
        .inspect_err(|error| println!("without faults of machines: {error:#}"))
        .ok();
    let cluster = configure(server, directory, is_typed)?;
    let _proxies = LoopbackProxies::start_with(&cluster.routes(), Arc::clone(&links) as _).await?;

    let recorder = Arc::new(Recorder::new(begun));
    let mut full_members = cluster.endpoints();
    full_members.remove(WITNESS);
    let recorded = |retry| {
        let client = cluster.client_with(full_members.clone(), retry, CALL_TIME_MAX);
        RecordedClient { client, is_typed, recorder: Arc::clone(&recorder) }
    };
    let retries = [Retry::ExactlyOnce, Retry::WhenSafe].into_iter().cycle().take(clients);
    let workload = retries.map(recorded).collect();
    let probe = recorded(Retry::ExactlyOnce);
    let operator = cluster.client_with(cluster.endpoints(), Retry::WhenSafe, CALL_TIME_MAX);
    let recordings = Recordings::new(directory.join("recordings"));
    let nodes = Arc::new(Nodes::start_members(cluster, machines.clone(), earlier, recordings)?);
    recovery::starts(&probe).await?;
    let operators = Arc::new(Operators::new(Arc::clone(&nodes), operator));
    let timeline = Arc::new(Timeline::new(begun, &directory.join("faults.log"))?);
    let faults = Faults { nodes, links, machines, operators, timeline };

    let etcd = if is_typed {
        None
    } else {
        Some(EtcdClients::start(Arc::clone(&faults.nodes), begun, seed).await?)
    };
    let workload = clients::workload(workload, &mut Rng::with_seed(seed))?;
    let mut recovery = RecoveryTimes::default();
    let periods = periods(&faults, &probe, parameters, begun + time, &mut recovery).await;
    let clients = workload.stop().await;
    let resumed = faults.end_all().await;
    let observed = match etcd {
        Some(etcd) => etcd.stop().await.map(Some),
        None => Ok(None),
    };
    let (etcd, etcd_ended) = observed.map_or_else(|error| (None, Err(error)), |it| (it, Ok(())));
    let stopped = stop(&faults.nodes, &probe).await;
    let (data, failure) = match (periods.and(clients).and(resumed).and(etcd_ended), stopped) {
        (Ok(()), Ok(data)) => (Some(data), None),
        (Err(error), Ok(data)) => (Some(data), Some(error)),
        (Err(error), Err(_)) | (Ok(()), Err(error)) => (None, Some(error)),
    };
    let received = faults.nodes.count_in_logs("snapshot received").await;
    let recordings = faults.nodes.recordings();
    let (calls, faults) = (recorder.calls(), faults.timeline.past_faults());
    Ok(Finished {
        calls,
        etcd,
        faults,
        recovery,
        failure,
        data,
        snapshots_received: received,
        recordings,
    })
}

/// Writes the configurations and the certificates.
fn configure(server: Option<PathBuf>, directory: &Path, is_typed: bool) -> anyhow::Result<Cluster> {
    let own = if is_typed { NO_HTTP } else { etcd::SETTINGS };
    let cluster = Cluster::new(Setup {
        settings: [SMALL_LOG, SMALL_RING, JSON_LOGS, own].concat(),
        has_etcd_port: !is_typed,
        nodes: MEMBERS as u64,
        spares: SPARES as u64,
        is_proxied: true,
        ..Location { server, dir: Some(directory.to_owned()) }.setup()?
    })?;
    let witness = id_of(WITNESS).get();
    let config = format!("witnesses = [{witness}]\n{}", cluster.config_text(witness));
    std::fs::write(cluster.config(witness), config)?;
    Ok(cluster)
}

/// Runs periods until the deadline. An error is something that no correct cluster does.
async fn periods(
    faults: &Faults,
    probe: &RecordedClient,
    parameters: Parameters,
    deadline: Instant,
    recovery: &mut RecoveryTimes,
) -> anyhow::Result<()> {
    let is_possible = |kind: &FaultKind| {
        (faults.machines.is_some() || !kind.is_of_machines())
            && (faults.nodes.has_earlier_release() || *kind != FaultKind::OtherRelease)
    };
    let kinds = FaultKind::ALL.into_iter().filter(is_possible).collect();
    let mut schedule = Schedule::new(parameters.seed, kinds);
    for number in 1.. {
        if Instant::now() >= deadline {
            break;
        }
        let planned = schedule.next_period();
        faults.timeline.note(&format!("period {number}"));
        let (mut changes, mut others) = (JoinSet::new(), JoinSet::new());
        for fault in &planned {
            let tasks = if fault.kind.changes_members() { &mut changes } else { &mut others };
            tasks.spawn(faults.clone().inject(*fault));
        }
        all_succeed(others).await?;
        faults.timeline.note("no faults but changes of the membership");
        let write = recovery::accepts_a_write(&faults.nodes, probe).await?;
        all_succeed(changes).await?;
        let agreement = recovery::agrees(&faults.nodes).await?;
        faults.timeline.note("all members agree");
        faults.nodes.expect_working_disks();
        *recovery = recovery.max(RecoveryTimes { write, agreement });
        println!(
            "period {number}: {} faults; then a write after {:.1} s, all {} members agree after {:.1} s",
            planned.len(),
            write.as_secs_f64(),
            faults.nodes.members().len(),
            agreement.as_secs_f64(),
        );
    }
    Ok(())
}

async fn all_succeed(mut tasks: JoinSet<anyhow::Result<()>>) -> anyhow::Result<()> {
    while let Some(ended) = tasks.join_next().await {
        ended.context("a fault has panicked")??;
    }
    Ok(())
}

/// Waits until all members agree, and stops them.
async fn stop(nodes: &Nodes, client: &RecordedClient) -> anyhow::Result<Data> {
    recovery::agrees(nodes).await?;
    let answer = if client.is_typed { Some(client.typed().read(&None).await?) } else { None };
    let mut data = Vec::new();
    for place in nodes.members() {
        data.extend(Some(nodes.stop(place).await?).filter(|_| place != WITNESS));
    }
    Ok(answer.map_or(Data::Directories(data), |it| Data::Versions(it.stored)))
}
