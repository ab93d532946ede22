//! Clients that write all the time, or read what they would write, each with one request at a time.
#![expect(clippy::missing_errors_doc, reason = "every failure ends the benchmark with its cause")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::Put;
use tokio::task::JoinSet;

const VALUE_BYTES: usize = 256;

/// Running writers. They write values of 256 bytes until this is stopped or dropped.
#[derive(Debug)]
pub struct Writers {
    recording: Arc<Mutex<Recording>>,
    tasks: JoinSet<anyhow::Result<()>>,
    is_stopped: Arc<AtomicBool>,
}

/// The latencies since a measurement began.
#[derive(Debug)]
struct Recording {
    begun: Instant,
    micros: Histogram<u64>,
}

/// The figures of one measurement.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// Writes in one second.
    pub per_second: f64,
    /// The median latency.
    pub p50_ms: f64,
    /// The 99th percentile of the latency.
    pub p99_ms: f64,
}

impl Writers {
    /// Starts `count` writers on these connections. They write `keys` different keys in turn.
    pub fn start(connections: &[Client], count: usize, keys: usize) -> anyhow::Result<Self> {
        let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
        Self::sending(connections, count, keys, Some(value))
    }

    /// As [`Writers::start`], but they read the keys.
    pub fn reading(connections: &[Client], count: usize, keys: usize) -> anyhow::Result<Self> {
        Self::sending(connections, count, keys, None)
    }

    fn sending(
        connections: &[Client],
        count: usize,
        keys: usize,
        value: Option<Bytes>,
    ) -> anyhow::Result<Self> {
        let recording = Recording { begun: Instant::now(), micros: Histogram::new(3)? };
        let recording = Arc::new(Mutex::new(recording));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for (first, client) in (0..count).zip(connections.iter().cycle()) {
            let (client, recording) = (client.clone(), Arc::clone(&recording));
            let (is_stopped, value) = (Arc::clone(&is_stopped), value.clone());
            tasks.spawn(async move {
                for number in (first..).step_by(count) {
                    if is_stopped.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = Bytes::from(format!("key-{:08}", number % keys));
                    let begun = Instant::now();
                    match value.clone() {
                        Some(value) => drop(client.put(Put { key, value, prev_kv: false }).await?),
                        None => drop(client.get(key).await?),
                    }
                    let micros = u64::try_from(begun.elapsed().as_micros())?;
                    lock(&recording).micros.record(micros)?;
                }
                Ok(())
            });
        }
        Ok(Self { recording, tasks, is_stopped })
    }

    /// Begins a measurement.
    pub fn begin(&self) {
        let mut recording = lock(&self.recording);
        recording.begun = Instant::now();
        recording.micros.reset();
    }

    /// The figures since the measurement began.
    #[must_use]
    pub fn figures(&self) -> Figures {
        let recording = lock(&self.recording);
        let millis = |quantile| recording.micros.value_at_quantile(quantile) as f64 / 1e3;
        Figures {
            per_second: recording.micros.len() as f64 / recording.begun.elapsed().as_secs_f64(),
            p50_ms: millis(0.5),
            p99_ms: millis(0.99),
        }
    }

    /// Measures for this time.
    pub async fn measure(&self, time: Duration) -> Figures {
        self.begin();
        tokio::time::sleep(time).await;
        self.figures()
    }

    /// Waits until a writer fails.
    pub async fn failure(&mut self) -> anyhow::Result<()> {
        match self.tasks.join_next().await {
            Some(ended) => ended?,
            None => Ok(()),
        }
    }

    /// Stops the writers. A write that failed is an error.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.is_stopped.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(())
    }
}

fn lock(recording: &Mutex<Recording>) -> MutexGuard<'_, Recording> {
    recording.lock().unwrap_or_else(PoisonError::into_inner)
}
