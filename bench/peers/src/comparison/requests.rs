//! The closed loop of `load` in the crate `bench`, over gRPC.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::ensure;
use peers_bench::client::Connection;
use peers_bench::latencies::Latencies;
use peers_bench::messages::{Put, Range};
use tokio::task::JoinSet;
use tokio::time::Instant;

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

    /// Runs a case: each client has one request at a time. Reads must follow writes.
    pub(crate) async fn run(&mut self, case: Case) -> anyhow::Result<Figures> {
        let from = Instant::now() + WARM_UP;
        let until = from + self.measured;
        let keys = if case.work == Work::Writes { KEYS } else { self.written };
        let (next, latencies) =
            (Rc::new(Cell::new(0)), Rc::new(RefCell::new(Latencies::default())));
        let mut clients = JoinSet::new();
        for connection in self.connections.iter().cycle().take(case.clients).cloned() {
            let (next, latencies) = (Rc::clone(&next), Rc::clone(&latencies));
            clients.spawn_local(async move {
                loop {
                    let number: usize = next.replace(next.get() + 1) % keys;
                    let begun = Instant::now();
                    request(&connection, case.work, number).await?;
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
        while let Some(ended) = clients.join_next().await {
            ended??;
        }
        self.written = self.written.max(next.get().min(keys));
        Figures::of(&latencies.borrow(), self.measured)
    }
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
