//! Many watchers on one node, each with a key of its own. Beside them a stalled one watches all keys.

use std::cell::RefCell;
use std::convert::Infallible;
use std::num::NonZero;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::load::{Latencies, Load, Rate, Request, Schedule};
use bench_kit::report::Report;
use bench_kit::row;
use peers_bench::client::{Connection, OPERATIONS_MAX, Watches, numbered, watch_all};
use peers_bench::cluster::Cluster;
use raft_server_etcd_client::messages::WatchCreateRequest as Watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::ledger::{KEYS, Ledger, Plan, key};

/// The connections of the watchers, and those of the writers.
const CONNECTIONS: usize = 16;
const WRITER_CONNECTIONS: usize = 4;
/// Writes in flight at most. Further ones begin late.
const WRITERS: usize = 512;
/// Events that are missing after so long without any event count as lost.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The rate counts as reached if the last event is at most so late.
const LAG_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct WatcherArgs {
    /// Watchers, each with a key of its own
    #[arg(long, default_value = "100000")]
    watchers: NonZero<usize>,
    /// Streams that they share, over 16 connections
    #[arg(long, default_value = "1000")]
    streams: NonZero<usize>,
    /// Events a second
    #[arg(long, default_value = "10000")]
    events_per_second: NonZero<usize>,
    /// Keys that each write sets, at most 128; several are one transaction
    #[arg(long, default_value = "10")]
    events_per_write: NonZero<usize>,
    /// Time of the writes
    #[arg(long, default_value = "20")]
    seconds: NonZero<usize>,
}

/// What the writers and the watchers share.
struct Run {
    plan: Plan,
    start: Instant,
    rate: Rate,
    ledger: Ledger,
    revisions_of_writes: Vec<i64>,
    writes: Latencies,
    events: Latencies,
    last_event: Instant,
}

pub(crate) async fn run(
    args: WatcherArgs,
    cluster: &Cluster,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (plan, leader) = (args.plan()?, cluster.leader);
    let memory_before = cluster.footprint(leader)?.resident_bytes;
    let streams = create(plan.keys, args.streams.get(), cluster).await?;
    let all = Watch { key: KEYS.0.into(), range_end: KEYS.1.into(), ..Watch::default() };
    let stalled = cluster.connect_to(leader).await?.watch(vec![all]).await?;
    let memory_idle = cluster.footprint(leader)?.resident_bytes;
    let writers = cluster.connect(WRITER_CONNECTIONS).await?;
    let per_second = u32::try_from(args.events_per_second.get().div_ceil(plan.events_per_write))?;
    let rate = Rate::PerSecond(per_second.try_into()?);
    let load = Load::start(Schedule { rate, ..Schedule::counted(WRITERS, plan.writes as u64) })?;
    let run = Rc::new(RefCell::new(Run::new(plan, load.started(), rate)));
    let mut receivers = JoinSet::new();
    for stream in streams {
        let run = Rc::clone(&run);
        receivers.spawn_local(async move { receive(stream, &run).await });
    }
    // The receivers continue to the end, so that they notice an event that is repeated late.
    let steps = async {
        load.run(&writers, async |connection, request| write(&run, connection, request).await)
            .await?;
        await_events(&run).await;
        run.borrow().ledger.check_complete(&run.borrow().revisions_of_writes)?;
        catch_up(stalled, &run).await
    };
    tokio::select! {
        Some(ended) = receivers.join_next() => match ended?? {},
        ended = steps => ended?,
    }
    let run = run.borrow();
    report.table(format!("{} watchers and a stalled one, on the leader", args.watchers));
    report.row(row![
        "events/s" => run.events.count() as f64 / (run.last_event - run.start).as_secs_f64(),
        "writes" => run.writes.to_string(),
        "events" => run.events.to_string(),
        "MiB before" => memory_before >> 20,
        "MiB with the watchers" => memory_idle >> 20,
        "peak MiB" => cluster.footprint(leader)?.peak_bytes >> 20,
    ]);
    let lag = run.last_event.saturating_duration_since(run.due(plan.writes));
    ensure!(lag <= LAG_MAX, "the rate is not reached: the last event is {lag:.1?} late");
    Ok(())
}

impl WatcherArgs {
    fn plan(self) -> anyhow::Result<Plan> {
        let (keys, events_per_write) = (self.watchers.get(), self.events_per_write.get());
        let most = keys.min(OPERATIONS_MAX);
        ensure!(events_per_write <= most, "--events-per-write must be at most {most}");
        let events = self.events_per_second.checked_mul(self.seconds).context("too many events")?;
        Ok(Plan { keys, writes: events.get().div_ceil(events_per_write), events_per_write })
    }
}

impl Run {
    fn new(plan: Plan, start: Instant, rate: Rate) -> Self {
        Self {
            plan,
            start,
            rate,
            ledger: Ledger::new(plan),
            revisions_of_writes: vec![0; plan.writes],
            writes: Latencies::default(),
            events: Latencies::default(),
            last_event: start,
        }
    }

    fn due(&self, write: usize) -> Instant {
        self.start + self.rate.due_at(write as u64).unwrap_or_default()
    }
}

/// Creates the watchers. The id of each is one more than the number of its key.
async fn create(
    watchers: usize,
    streams: usize,
    cluster: &Cluster,
) -> anyhow::Result<Vec<Watches>> {
    let watch =
        |it: usize| Watch { key: key(it).into(), watch_id: it as i64 + 1, ..Watch::default() };
    let stream = |first: usize| (first..watchers).step_by(streams).map(watch).collect();
    watch_all(&cluster.connect(CONNECTIONS).await?, (0..streams.min(watchers)).map(stream)).await
}

async fn write(
    run: &RefCell<Run>,
    connection: &Connection,
    request: Request,
) -> anyhow::Result<()> {
    let (plan, write) = (run.borrow().plan, usize::try_from(request.number)?);
    let events = write * plan.events_per_write..(write + 1) * plan.events_per_write;
    let puts = events.map(|event| numbered(key(plan.key_of(event)), event));
    let revision = connection.put_all(puts.collect()).await?;
    let mut run = run.borrow_mut();
    run.revisions_of_writes[write] = revision;
    run.writes.record(request.due.elapsed(), 1);
    Ok(())
}

/// Checks the events of a stream, until one is wrong or the stream fails.
async fn receive(mut stream: Watches, run: &RefCell<Run>) -> anyhow::Result<Infallible> {
    loop {
        let response = stream.next().await?;
        let (run, id) = (&mut *run.borrow_mut(), response.watch_id);
        for event in response.events {
            let event = run.ledger.record(&event.kv.unwrap_or_default())?;
            ensure!(
                id == run.plan.key_of(event) as i64 + 1,
                "watch {id} has event {event} of another"
            );
            run.last_event = Instant::now();
            run.events.record(run.last_event - run.due(run.plan.write_of(event)), 1);
        }
    }
}

/// Waits until the watchers have all events, or receive no more.
async fn await_events(run: &RefCell<Run>) {
    let begun = Instant::now();
    let waits =
        |run: &Run| run.ledger.missing() > 0 && run.last_event.max(begun).elapsed() < SILENCE_MAX;
    while waits(&run.borrow()) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads and checks all events of the stalled watcher.
async fn catch_up(mut stalled: Watches, run: &RefCell<Run>) -> anyhow::Result<()> {
    let (mut ledger, mut revision) = (Ledger::new(run.borrow().plan), 0);
    while ledger.missing() > 0 {
        let Ok(response) = timeout(SILENCE_MAX, stalled.next()).await else { break };
        for kv in response?.events.into_iter().map(|event| event.kv.unwrap_or_default()) {
            ledger.record(&kv).context("the stalled watcher")?;
            let before = std::mem::replace(&mut revision, kv.mod_revision);
            ensure!(
                before <= revision,
                "the stalled watcher has revision {revision} after {before}"
            );
        }
    }
    ledger.check_complete(&run.borrow().revisions_of_writes).context("the stalled watcher")
}
