//! The closed loop of `load` in the crate `bench`, over gRPC.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use anyhow::ensure;
use peers_bench::client::{Connection, OPERATIONS_MAX};
use peers_bench::cluster::Cluster;
use peers_bench::latencies::Latencies;
use peers_bench::messages::{Put, Range};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::figures::Figures;
use crate::plan::{Case, KEYS, Work};

/// Runs a case of writes or reads.
pub(crate) async fn run(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    if !case.work.creates_keys() {
        let connection = cluster.leader().connect().await?;
        for first in (0..KEYS).step_by(OPERATIONS_MAX) {
            let numbers = (first..KEYS).take(OPERATIONS_MAX);
            connection.put_all(numbers.map(|it| Put::numbered(key(it), it)).collect()).await?;
        }
    }
    let connections = cluster.connect(case.connections()).await?;
    closed_loop(case, cluster, &connections, Instant::now()).await
}

/// Each client has one request at a time. Those count that complete in the measured time, which follows the warm-up.
pub(crate) async fn closed_loop(
    case: Case,
    cluster: &Cluster,
    connections: &[Connection],
    start: Instant,
) -> anyhow::Result<Figures> {
    let from = start + case.work.warm_up();
    let (until, next) = (from + case.measured, Rc::new(Cell::new(0)));
    let latencies = Rc::new(RefCell::new(Latencies::default()));
    let mut running = JoinSet::new();
    for connection in connections.iter().cycle().take(case.clients) {
        let connection = connection.clone();
        let (next, latencies) = (Rc::clone(&next), Rc::clone(&latencies));
        running.spawn_local(async move {
            loop {
                let begun = Instant::now();
                request(&connection, case.work, next.replace(next.get() + 1)).await?;
                let completed = Instant::now();
                if completed >= until {
                    return anyhow::Ok(());
                }
                if completed >= from {
                    latencies.borrow_mut().record(completed - begun)?;
                }
            }
        });
    }
    sleep_until(from).await;
    let meter = cluster.meter()?;
    sleep_until(until).await;
    let used = meter.used()?;
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    let latencies = latencies.borrow();
    Ok(Figures::of(&latencies, case.measured)?.using(used, latencies.count() as f64))
}

async fn request(connection: &Connection, work: Work, number: usize) -> anyhow::Result<()> {
    if work.creates_keys() {
        let put = Put { key: key(number), value: vec![b'v'; work.value_bytes()], lease: 0 };
        return connection.put(put).await.map(drop);
    }
    let (key, number) = (key(number % KEYS), number % KEYS);
    if work == Work::Writes {
        return connection.put(Put::numbered(key, number)).await.map(drop);
    }
    let response = connection.range(Range { key, ..Range::default() }).await?;
    let read = response.kvs.first().and_then(|kv| kv.number());
    ensure!(read == Some(number), "key {number} has the value {read:?}");
    Ok(())
}

fn key(number: usize) -> String {
    format!("key-{number:08}")
}
