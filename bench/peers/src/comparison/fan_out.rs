//! The time from the sending of a write until the last watcher of its key has the event.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::load::{Latencies, Load, Rate, Request, Schedule};
use bench_kit::{Figures, Meter};
use peers_bench::client::{Connection, Watches, number_of, numbered, watch_all};
use peers_bench::cluster::Cluster;
use raft_server_etcd_client::messages::WatchCreateRequest;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::case::{Case, Work};

const EVENT_TIME_MAX: Duration = Duration::from_secs(30);

/// The write whose event is on its way.
#[derive(Default)]
struct Round {
    number: Cell<usize>,
    /// The watchers that lack the event.
    missing: Cell<usize>,
    completed: Notify,
    /// Of the earlier writes.
    latencies: RefCell<Latencies>,
}

/// Runs a case. The next write is sent when all watchers have the event of the last one.
pub(crate) async fn run(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let key = format!("watched by {:?}", case.work);
    let streams = if case.work == Work::OwnStreams { case.clients } else { case.connections() };
    let (connections, round) =
        (cluster.connect(case.connections()).await?, Rc::new(Round::default()));
    let watch = WatchCreateRequest { key: key.clone().into(), ..Default::default() };
    let stream = |first: usize| vec![watch.clone(); (case.clients - first).div_ceil(streams)];
    let mut receivers = JoinSet::new();
    for watches in watch_all(&connections, (0..streams.min(case.clients)).map(stream)).await? {
        receivers.spawn_local(receive(watches, Rc::clone(&round)));
    }
    let writer = cluster.connect(1).await?;
    let write_for = async |duration_max: Duration| {
        let load = Load::start(Schedule { duration_max, ..Schedule::endless(1, Rate::Unlimited) })?;
        let send = async |to: &Connection, _: Request| write(to, &key, case.clients, &round).await;
        load.run(&writer, send).await?;
        anyhow::Ok(Figures::of(&round.latencies.take(), load.started().elapsed()))
    };
    let measured = async {
        write_for(case.work.shape().warm_up).await?;
        let meter = Meter::start(&cluster.processes)?;
        write_for(case.measured).await?.using(meter.used()?)
    };
    tokio::select! {
        Some(ended) = receivers.join_next() => match ended?? {},
        figures = measured => figures,
    }
}

/// Writes the key, and waits until so many watchers have the event.
async fn write(to: &Connection, key: &str, watchers: usize, round: &Round) -> anyhow::Result<()> {
    round.number.set(round.number.get() + 1);
    round.missing.set(watchers);
    let begun = Instant::now();
    let received = async {
        let completed = timeout(EVENT_TIME_MAX, round.completed.notified()).await;
        completed.with_context(|| format!("{} watchers lack an event", round.missing.get()))?;
        round.latencies.borrow_mut().record(begun.elapsed(), 1);
        anyhow::Ok(())
    };
    tokio::try_join!(received, to.put(numbered(key, round.number.get()))).map(drop)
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
