//! The closed loop of `load` in the crate `bench`, over gRPC.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::ensure;
use peers_bench::client::Connection;
use peers_bench::cluster::Cluster;
use peers_bench::latencies::Latencies;
use peers_bench::messages::{Put, Range};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::WARM_UP;
use crate::figures::{Case, Figures, Work};

const KEYS: usize = 100_000;

/// Writes and reads of one cluster.
pub(crate) struct Load {
    connections: Vec<Connection>,
    measured: Duration,
    /// The keys that earlier cases have written. Only these are read, so that every response has a value.
    written: usize,
}

impl Load {
    pub(crate) const fn new(connections: Vec<Connection>, measured: Duration) -> Self {
        Self { connections, measured, written: 0 }
    }

    /// Runs a case. Reads must follow writes.
    pub(crate) async fn run(&mut self, case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
        let from = Instant::now() + WARM_UP;
        let keys = if case.work == Work::Writes { KEYS } else { self.written };
        let next = Rc::new(Cell::new(0));
        let counter = Rc::clone(&next);
        let send = move |connection: Rc<Connection>| {
            let number = counter.replace(counter.get() + 1) % keys;
            async move { request(&connection, case.work, number).await }
        };
        let times = from..from + self.measured;
        let figures = closed_loop(cluster, &self.connections, case.clients, times, send).await?;
        self.written = self.written.max(next.get().min(keys));
        Ok(figures)
    }
}

/// Each client has one request at a time. Those that complete within `times` count.
pub(crate) async fn closed_loop<F: Future<Output = anyhow::Result<()>>>(
    cluster: &Cluster,
    connections: &[Connection],
    clients: usize,
    times: std::ops::Range<Instant>,
    send: impl Fn(Rc<Connection>) -> F + 'static,
) -> anyhow::Result<Figures> {
    let (from, until, send) = (times.start, times.end, Rc::new(send));
    let latencies = Rc::new(RefCell::new(Latencies::default()));
    let mut running = JoinSet::new();
    for connection in connections.iter().cycle().take(clients).cloned().map(Rc::new) {
        let (send, latencies) = (Rc::clone(&send), Rc::clone(&latencies));
        running.spawn_local(async move {
            loop {
                let begun = Instant::now();
                send(Rc::clone(&connection)).await?;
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
    let before = cluster.usage()?;
    sleep_until(until).await;
    let after = cluster.usage()?;
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    let latencies = latencies.borrow();
    let count = latencies.count() as f64;
    Ok(Figures {
        cpu_us: (after.cpu - before.cpu).as_secs_f64() * 1e6 / count,
        written_bytes: (after.written_bytes - before.written_bytes) as f64 / count,
        memory_mib: after.peak_memory_mib as f64,
        ..Figures::of(&latencies, until - from)?
    })
}

async fn request(connection: &Connection, work: Work, number: usize) -> anyhow::Result<()> {
    let key = format!("key-{number:08}");
    if work == Work::Writes {
        return connection.put(Put::numbered(key, number)).await.map(drop);
    }
    let response = connection.range(Range { key, ..Range::default() }).await?;
    let read = response.kvs.first().and_then(|kv| kv.number());
    ensure!(read == Some(number), "key {number} has the value {read:?}");
    Ok(())
}
