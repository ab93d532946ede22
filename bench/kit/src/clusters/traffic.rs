//! Running clients, and the latencies of their requests.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use bytes::Bytes;
use raft_server_client::Client;
use raft_server_client::load::{Latencies, Load, Rate, Request, Schedule, milliseconds};
use raft_server_protocol::commands::Put;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::figures::Figures;
use super::meter::Meter;

/// A refusal may come at once, so a client without a pause would keep its thread.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(1);
const BACKGROUND_RATE: Rate = Rate::PerSecond(NonZero::new(200).expect("it is not zero"));
/// So many that a slow write delays no other during a stall of ten seconds.
const BACKGROUND_CLIENTS: usize = 2_000;

/// Clients that send requests until this is stopped or dropped.
#[derive(Debug)]
pub struct Traffic {
    load: Load,
    clients: JoinSet<anyhow::Result<()>>,
    /// One for all: a histogram for each client would not fit into the caches of the processor.
    window: Arc<Mutex<Window>>,
}

/// The requests that have completed since a measurement began.
#[derive(Clone, Debug)]
pub struct Window {
    /// When the measurement began.
    pub begun: Instant,
    /// The successful requests.
    pub latencies: Latencies,
    /// The failed requests.
    pub errors: u64,
    /// The last error since the start of the clients.
    pub last_error: Option<String>,
    /// At a fixed rate, when the requests without a response were due.
    waiting: BTreeSet<Instant>,
}

/// A request in flight.
pub trait Sent: Future<Output = anyhow::Result<()>> + Send + 'static {}

impl<F: Future<Output = anyhow::Result<()>> + Send + 'static> Sent for F {}

impl Traffic {
    /// Starts a closed loop, whose clients share the connections. `send` receives the number of a request.
    pub fn start<C: Clone + Send + Sync + 'static, F: Sent>(
        connections: &[C],
        clients: usize,
        send: impl Fn(Arc<C>, u64) -> F + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        Self::scheduled(connections, Schedule::endless(clients, Rate::Unlimited), send)
    }

    /// Starts 200 small writes a second, whose latency shows what other work does to a cluster. `write` receives a key,
    /// and is repeated until it succeeds.
    pub fn background<C: Clone + Send + Sync + 'static, F: Sent>(
        connection: C,
        write: fn(Arc<C>, String) -> F,
    ) -> anyhow::Result<Self> {
        let schedule = Schedule::endless(BACKGROUND_CLIENTS, BACKGROUND_RATE);
        Self::scheduled(&[connection], schedule, move |connection, number| async move {
            let key = format!("background/{:05}", number % 10_000);
            while write(Arc::clone(&connection), key.clone()).await.is_err() {
                sleep(10 * PAUSE_AFTER_ERROR).await;
            }
            Ok(())
        })
    }

    fn scheduled<C: Clone + Send + Sync + 'static, F: Sent>(
        connections: &[C],
        schedule: Schedule,
        send: impl Fn(Arc<C>, u64) -> F + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let (begun, latencies, waiting) = (Instant::now(), Latencies::default(), BTreeSet::new());
        let window =
            Arc::new(Mutex::new(Window { begun, latencies, errors: 0, last_error: None, waiting }));
        let (load, shared) = (Load::start(schedule)?, Arc::clone(&window));
        let clients = load.spawn(connections, move |connection, Request { number, due }| {
            if schedule.rate != Rate::Unlimited {
                lock(&shared).waiting.insert(due);
            }
            let (sent, window) = (send(connection, number), Arc::clone(&shared));
            async move {
                let result = sent.await;
                lock(&window).record(&result, due);
                if result.is_err() {
                    sleep(PAUSE_AFTER_ERROR).await;
                }
                Ok(())
            }
        });
        Ok(Self { load, clients, window })
    }

    /// Clients of the native protocol that write `keys` different keys in turn.
    pub fn writes(
        connections: &[Client],
        clients: usize,
        keys: u64,
        value_bytes: usize,
    ) -> anyhow::Result<Self> {
        let value = Bytes::from(vec![b'v'; value_bytes]);
        Self::start(connections, clients, move |client, number| {
            let value = value.clone();
            async move { put(&client, key(number % keys), value).await }
        })
    }

    /// As [`Traffic::writes`], but the clients read the keys, linearizably.
    pub fn reads(connections: &[Client], clients: usize, keys: u64) -> anyhow::Result<Self> {
        Self::start(connections, clients, move |client, number| async move {
            client.get(key(number % keys).into()).await.map(drop).context("a read failed")
        })
    }

    /// Begins a measurement.
    pub fn begin(&self) {
        let mut window = lock(&self.window);
        (window.begun, window.latencies, window.errors) = (Instant::now(), Latencies::default(), 0);
    }

    /// The requests since the measurement began.
    pub fn window(&self) -> Window {
        lock(&self.window).clone()
    }

    /// The figures since the measurement began. At a fixed rate the longest request may be one without a response.
    pub fn figures(&self) -> Figures {
        let window = lock(&self.window);
        let waited = window.waiting.first().map(|&due| due.max(window.begun).elapsed());
        let longest_ms = milliseconds(window.latencies.slowest().max(waited.unwrap_or_default()));
        Figures { longest_ms, ..Figures::of(&window.latencies, window.begun.elapsed()) }
    }

    /// Measures for this time.
    pub async fn measure(&self, time: Duration) -> Figures {
        self.begin();
        sleep(time).await;
        self.figures()
    }

    /// Measures after a warm-up, also what the nodes use and the writes `beside`. Then stops the clients.
    pub async fn finish(
        self,
        cluster: &Cluster,
        [warm_up, time]: [Duration; 2],
        beside: Option<Self>,
    ) -> anyhow::Result<Figures> {
        sleep(warm_up).await;
        let meter = Meter::start(cluster)?;
        beside.iter().for_each(Self::begin);
        let (figures, used) = (self.measure(time).await, meter.used());
        let beside_p99_ms = beside.map(|beside| beside.figures().p99_ms);
        self.stop().await?;
        Figures { beside_p99_ms, ..figures }.using(used?)
    }

    /// Stops the clients, and waits for their requests. Fails if any request has failed.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.load.stop();
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        self.window().last_error.map_or(Ok(()), |error| bail!(error))
    }
}

impl Window {
    fn record(&mut self, result: &anyhow::Result<()>, due: Instant) {
        // At a fixed rate a stall before the measurement has left many requests, which count from its beginning.
        let from = if self.waiting.remove(&due) { due.max(self.begun) } else { due };
        match result {
            Ok(()) => self.latencies.record(from.elapsed(), 1),
            Err(error) => {
                (self.errors, self.last_error) = (self.errors + 1, Some(format!("{error:#}")))
            }
        }
    }
}

/// Calls `send` once for each number below `requests`, as fast as so many clients can. Measures nothing.
pub async fn repeat<C>(
    connections: &[C],
    clients: usize,
    requests: usize,
    send: impl AsyncFn(&C, usize) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let load = Load::start(Schedule::counted(clients, requests as u64))?;
    let send =
        async |connection: &C, request: Request| send(connection, request.number.try_into()?).await;
    load.run(connections, send).await
}

/// Writes a key through the native protocol.
pub async fn put(client: &Client, key: String, value: Bytes) -> anyhow::Result<()> {
    let put = Put { key: key.into(), value, prev_kv: false };
    client.put(put).await.map(drop).context("a write failed")
}

pub(super) fn key(number: u64) -> String {
    format!("key-{number:08}")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
