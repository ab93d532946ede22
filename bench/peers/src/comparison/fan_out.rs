//! The time from the sending of a write until the last watcher of its key has the event.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bench_kit::load::Latencies;
use bench_kit::{Figures, Meter};
use peers_bench::client::{Watches, number_of, numbered};
use peers_bench::cluster::Cluster;
use raft_server_etcd_client::messages::WatchCreateRequest;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::plan::{Case, Work};

const EVENT_TIME_MAX: Duration = Duration::from_secs(30);

/// The write whose event is on its way.
#[derive(Default)]
struct Round {
    number: Cell<usize>,
    /// The watchers that lack the event.
    missing: Cell<usize>,
    completed: Notify,
}

/// Runs a case. The next write is sent when all watchers have the event of the last one.
pub(crate) async fn run(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let key = format!("watched by {:?}", case.work);
    let streams = if case.work == Work::OwnStreams { case.clients } else { case.connections() };
    let (connections, round) =
        (cluster.connect(case.connections()).await?, Rc::new(Round::default()));
    let mut receivers = JoinSet::new();
    for (first, connection) in (0..streams.min(case.clients)).zip(connections.iter().cycle()) {
        let watch = |_| WatchCreateRequest { key: key.clone().into(), ..Default::default() };
        let watches = connection.watch((first..case.clients).step_by(streams).map(watch).collect());
        receivers.spawn_local(receive(watches.await?, Rc::clone(&round)));
    }
    let (writer, mut latencies) = (cluster.connect_to(cluster.leader).await?, Latencies::default());
    let from = Instant::now() + case.work.warm_up();
    let (mut busy, mut meter) = (Duration::ZERO, None);
    while busy < case.measured {
        if meter.is_none() && Instant::now() >= from {
            meter = Some(Meter::start(&cluster.processes)?);
        }
        round.number.set(round.number.get() + 1);
        round.missing.set(case.clients);
        let begun = Instant::now();
        let received = async {
            let completed = timeout(EVENT_TIME_MAX, round.completed.notified()).await;
            completed.with_context(|| format!("{} watchers lack an event", round.missing.get()))?;
            anyhow::Ok(begun.elapsed())
        };
        let put = writer.put(numbered(&key, round.number.get()));
        let (time, _) = tokio::select! {
            Some(ended) = receivers.join_next() => match ended?? {},
            both = async { tokio::try_join!(received, put) } => both?,
        };
        if meter.is_some() {
            latencies.record(time, 1);
            busy += begun.elapsed();
        }
    }
    let used = meter.context("nothing was measured")?.used()?;
    Figures::of(&latencies, busy).using(used)
}

/// Counts the events of a stream, until one is wrong or the stream fails.
async fn receive(mut watches: Watches, round: Rc<Round>) -> anyhow::Result<Infallible> {
    loop {
        for event in watches.next().await?.events {
            let (number, expected) = (event.kv.as_ref().and_then(number_of), round.number.get());
            ensure!(number == Some(expected), "a watcher has event {number:?}, not {expected}");
            round.missing.set(round.missing.get().checked_sub(1).context("an event is repeated")?);
            if round.missing.get() == 0 {
                round.completed.notify_one();
            }
        }
    }
}
