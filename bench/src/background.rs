//! Small writes at a fixed rate, whose latency shows what other work does to a cluster.
#![expect(clippy::missing_errors_doc, reason = "every failure ends the benchmark with its cause")]

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use raft_server::kv::client::{Client, Retry};
use raft_server::kv::state_machine::Put;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::cluster::Cluster;

/// The time between two writes: 200 a second.
const INTERVAL: Duration = Duration::from_millis(5);
/// The keys that are written in turn.
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 256;
/// What the histogram can hold: an hour.
const MICROS_MAX: u64 = 3_600_000_000;

/// Writes at a constant rate, whatever the responses take.
#[derive(Debug)]
pub struct Background {
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

#[derive(Debug)]
struct State {
    begun: Instant,
    micros: Histogram<u64>,
    /// When the writes without a response began.
    waiting: std::collections::BTreeMap<u64, Instant>,
}

/// The latencies of the writes during a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Latencies {
    /// Completed writes in one second.
    pub per_second: f64,
    /// The 99th percentile.
    pub p99: Duration,
    /// That of a write without a response included.
    pub longest: Duration,
}

impl Background {
    /// Starts the writes, on a connection of their own.
    pub fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let state = State {
            begun: Instant::now(),
            micros: Histogram::new_with_max(MICROS_MAX, 3)?,
            waiting: std::collections::BTreeMap::new(),
        };
        let state = Arc::new(Mutex::new(state));
        let client = cluster.client(Retry::WhenSafe)?;
        let task = tokio::spawn(write_all(client, Arc::clone(&state)));
        Ok(Self { state, task })
    }

    /// Begins a measurement. Writes without a response count from now on.
    pub fn begin(&self) {
        let now = Instant::now();
        let mut state = lock(&self.state);
        state.begun = now;
        state.micros.reset();
        state.waiting.values_mut().for_each(|begun| *begun = now);
    }

    /// The latencies since the measurement began.
    #[must_use]
    pub fn latencies(&self) -> Latencies {
        let state = lock(&self.state);
        let waiting = state.waiting.values().map(Instant::elapsed).max().unwrap_or_default();
        Latencies {
            per_second: state.micros.len() as f64 / state.begun.elapsed().as_secs_f64(),
            p99: Duration::from_micros(state.micros.value_at_quantile(0.99)),
            longest: Duration::from_micros(state.micros.max()).max(waiting),
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Each write is a task of its own, so that a slow one delays no other.
async fn write_all(client: Client, state: Arc<Mutex<State>>) {
    let mut writes = JoinSet::new();
    let mut interval = interval(INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for number in 0.. {
        interval.tick().await;
        while writes.try_join_next().is_some() {}
        lock(&state).waiting.insert(number, Instant::now());
        writes.spawn(write(client.clone(), Arc::clone(&state), number));
    }
}

/// Writes until that succeeds: the same value again has the same effect.
async fn write(client: Client, state: Arc<Mutex<State>>, number: u64) {
    let key = Bytes::from(format!("background/{:05}", number % KEYS));
    let put = Put { key, value: Bytes::from(vec![b'b'; VALUE_BYTES]), prev_kv: false };
    while client.put(put.clone()).await.is_err() {
        sleep(Duration::from_millis(10)).await;
    }
    let mut state = lock(&state);
    if let Some(begun) = state.waiting.remove(&number) {
        let micros = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
        state.micros.saturating_record(micros);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
