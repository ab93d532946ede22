//! Many watchers on one node, each with a key of its own. Beside them a stalled one watches all keys.

use std::cell::RefCell;
use std::convert::Infallible;
use std::num::NonZero;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use peers_bench::client::{Connection, OPERATIONS_MAX, Watches};
use peers_bench::cluster::{Cluster, Node};
use peers_bench::latencies::Latencies;
use peers_bench::messages::{Put, Watch};
use peers_bench::pace::Pace;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::ledger::{KEYS, Ledger, Plan, key};

/// The connections of the watchers, and those of the writers.
const CONNECTIONS: usize = 16;
const WRITER_CONNECTIONS: usize = 4;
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
    pace: Pace,
    ledger: Ledger,
    revisions_of_writes: Vec<i64>,
    writes: Latencies,
    events: Latencies,
    last_event: Instant,
}

pub(crate) async fn run(args: WatcherArgs, cluster: &Cluster) -> anyhow::Result<()> {
    let WatcherArgs { watchers, streams, events_per_second, seconds, .. } = args;
    println!(
        "{watchers} watchers in {} streams and a stalled one; {events_per_second} events a second for \
         {seconds} s, {} in each write",
        streams.min(watchers),
        args.events_per_write,
    );
    let (plan, memory_before) = (args.plan()?, cluster.leader().memory_mib()?);
    let streams = create(plan.keys, streams.get(), cluster).await?;
    let all = Watch { key: KEYS.0.to_owned(), range_end: KEYS.1.to_owned(), ..Watch::default() };
    let stalled = cluster.leader().connect().await?.watch(vec![all]).await?;
    let memory_idle = cluster.leader().memory_mib()?;
    let writers = cluster.connect(WRITER_CONNECTIONS).await?;
    let per_second = events_per_second.get() as f64 / plan.events_per_write as f64;
    let run = Rc::new(RefCell::new(Run::new(plan, Pace { start: Instant::now(), per_second })));
    let mut receivers = JoinSet::new();
    for stream in streams {
        let run = Rc::clone(&run);
        receivers.spawn_local(async move { receive(stream, &run).await });
    }
    // The receivers continue to the end, so that they notice an event that is repeated late.
    let steps = async {
        write(&run, &writers).await?;
        await_events(&run).await;
        run.borrow().report()?;
        catch_up(stalled, &run).await
    };
    tokio::select! {
        Some(ended) = receivers.join_next() => match ended?? {},
        ended = steps => ended?,
    }
    let peaks = cluster.nodes().iter().map(Node::peak_memory_mib);
    let peaks: Vec<u64> = peaks.collect::<Result<_, _>>()?;
    println!(
        "  memory of their node: {memory_before} MiB before, {memory_idle} MiB with the watchers, at most {} MiB; \
         of the other nodes at most {} MiB",
        peaks[0],
        peaks[1..].iter().max().unwrap_or(&0),
    );
    let run = run.borrow();
    let lag = run.last_event.saturating_duration_since(run.pace.due(plan.writes));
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
    fn new(plan: Plan, pace: Pace) -> Self {
        Self {
            plan,
            pace,
            ledger: Ledger::new(plan),
            revisions_of_writes: vec![0; plan.writes],
            writes: Latencies::default(),
            events: Latencies::default(),
            last_event: pace.start,
        }
    }

    /// Prints the figures of the current watchers, and checks that they have all events.
    fn report(&self) -> anyhow::Result<()> {
        let (count, time) = (self.events.count(), self.last_event - self.pace.start);
        println!("  writes: {}", self.writes);
        println!("  events: {}", self.events);
        println!(
            "  {count} events in {time:.1?}: {:.0} a second",
            count as f64 / time.as_secs_f64()
        );
        self.ledger.check_complete(&self.revisions_of_writes)
    }
}

/// Creates the watchers. The id of each is one more than the number of its key.
async fn create(
    watchers: usize,
    streams: usize,
    cluster: &Cluster,
) -> anyhow::Result<Vec<Watches>> {
    let (connections, begun) = (cluster.connect(CONNECTIONS).await?, Instant::now());
    let mut created = Vec::new();
    for (first, connection) in (0..streams.min(watchers)).zip(connections.iter().cycle()) {
        let watch = |it| Watch { key: key(it), watch_id: it as u64 + 1, ..Watch::default() };
        created
            .push(connection.watch((first..watchers).step_by(streams).map(watch).collect()).await?);
    }
    println!("  created in {:.1?}", begun.elapsed());
    Ok(created)
}

async fn write(run: &Rc<RefCell<Run>>, connections: &[Connection]) -> anyhow::Result<()> {
    let Run { plan, pace, .. } = *run.borrow();
    let request = |write: usize| {
        let (run, connection) = (Rc::clone(run), connections[write % connections.len()].clone());
        (write < plan.writes).then_some(async move {
            let events = write * plan.events_per_write..(write + 1) * plan.events_per_write;
            let puts = events.map(|event| Put::numbered(key(plan.key_of(event)), event));
            let revision = connection.put_all(puts.collect()).await?;
            let mut run = run.borrow_mut();
            run.revisions_of_writes[write] = revision;
            run.writes.record(pace.due(write).elapsed())
        })
    };
    pace.run(request).await
}

/// Checks the events of a stream, until one is wrong or the stream fails.
async fn receive(mut stream: Watches, run: &RefCell<Run>) -> anyhow::Result<Infallible> {
    loop {
        let response = stream.next().await?;
        let (run, id) = (&mut *run.borrow_mut(), response.watch_id);
        for event in response.events {
            let event = run.ledger.record(&event.kv.unwrap_or_default())?;
            ensure!(
                id == run.plan.key_of(event) as u64 + 1,
                "watch {id} has event {event} of another"
            );
            run.last_event = Instant::now();
            run.events.record(run.last_event - run.pace.due(run.plan.write_of(event)))?;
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
    let (mut ledger, mut revision, begun) = (Ledger::new(run.borrow().plan), 0, Instant::now());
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
    ledger.check_complete(&run.borrow().revisions_of_writes).context("the stalled watcher")?;
    println!("  the stalled watcher has read all events in {:.1?}", begun.elapsed());
    Ok(())
}
