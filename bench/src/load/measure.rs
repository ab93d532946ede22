//! One case: concurrent clients in a closed loop, each with one request at a time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use bench::background::Background;
use bench::cluster::Cluster;
use bench::meter::Used;
use bench::usage::MachineTime;
use bytes::Bytes;
use hdrhistogram::Histogram;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::Put;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The kind of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Puts.
    Writes,
    /// Linearizable reads of one key each.
    Reads,
}

/// One case.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) kind: Kind,
    pub(crate) clients: usize,
    pub(crate) warm_up: Duration,
    pub(crate) measured: Duration,
    pub(crate) value_bytes: usize,
    pub(crate) keys: u64,
    /// Whether small values are written meanwhile, at a fixed rate.
    pub(crate) has_writes_beside: bool,
}

/// The results of a case.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    pub(crate) kind: Kind,
    pub(crate) clients: usize,
    pub(crate) operations: u64,
    pub(crate) elapsed: Duration,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// That of the small writes beside the case.
    pub(crate) beside_p99: Option<Duration>,
    /// What all nodes used together.
    pub(crate) usage: Used,
    /// The most resident memory that a node has had so far.
    pub(crate) memory_bytes: u64,
    /// Processor time that the host of a virtual machine did not give to it.
    pub(crate) stolen_percent: f64,
}

/// The state that all clients of a case share.
struct Shared {
    kind: Kind,
    value: Bytes,
    keys: u64,
    /// The number of the next operation; it selects the key.
    next: AtomicU64,
    from: Instant,
    until: Instant,
    /// One for all: a histogram for each client would not fit into the caches of the processor.
    micros: Mutex<Histogram<u64>>,
}

/// Runs a case over these connections.
pub(crate) async fn run(
    case: &Case,
    connections: &[Client],
    cluster: &Cluster,
) -> anyhow::Result<Figures> {
    let from = Instant::now() + case.warm_up;
    let shared = Arc::new(Shared {
        kind: case.kind,
        value: Bytes::from(vec![b'v'; case.value_bytes]),
        keys: case.keys,
        next: AtomicU64::new(0),
        from,
        until: from + case.measured,
        micros: Mutex::new(Histogram::new(3)?),
    });
    let mut clients = JoinSet::new();
    for client in connections.iter().cycle().take(case.clients) {
        clients.spawn(send_requests(client.clone(), Arc::clone(&shared)));
    }
    let beside = case.has_writes_beside.then(|| Background::start(cluster)).transpose()?;
    tokio::time::sleep_until(from).await;
    beside.iter().for_each(Background::begin);
    let (meter, machine_before) = (cluster.meter()?, MachineTime::now()?);
    tokio::time::sleep_until(shared.until).await;
    let usage = meter.used()?;
    let stolen_percent = MachineTime::now()?.stolen_percent_since(machine_before);
    let beside_p99 = beside.map(|beside| beside.latencies().p99);
    let memory_bytes = cluster.peak_memory_bytes()?;
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    let latencies = shared.micros.lock().unwrap_or_else(PoisonError::into_inner);
    let quantile = |quantile| Duration::from_micros(latencies.value_at_quantile(quantile));
    Ok(Figures {
        kind: case.kind,
        clients: case.clients,
        operations: latencies.len(),
        elapsed: case.measured,
        p50: quantile(0.5),
        p99: quantile(0.99),
        beside_p99,
        usage,
        memory_bytes,
        stolen_percent,
    })
}

/// Writes each key once.
pub(crate) async fn fill(client: &Client, keys: u64, value_bytes: usize) -> anyhow::Result<()> {
    /// Concurrent writes.
    const WRITERS: usize = 256;
    let value = Bytes::from(vec![b'v'; value_bytes]);
    let mut writers = JoinSet::new();
    for first in 0..WRITERS {
        let (client, value) = (client.clone(), value.clone());
        writers.spawn(async move {
            for number in (0..keys).skip(first).step_by(WRITERS) {
                let put = Put { key: key(number), value: value.clone(), prev_kv: false };
                client.put(put).await.context("a write failed")?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }
    Ok(())
}

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key-{number:08}"))
}

/// Sends requests until the end of the case. Requests that complete in the measured time count.
async fn send_requests(client: Client, shared: Arc<Shared>) -> anyhow::Result<()> {
    loop {
        let key = key(shared.next.fetch_add(1, Ordering::Relaxed) % shared.keys);
        let begun = Instant::now();
        match shared.kind {
            Kind::Writes => {
                let put = Put { key, value: shared.value.clone(), prev_kv: false };
                client.put(put).await.context("a write failed")?;
            }
            Kind::Reads => {
                client.get(key).await.context("a read failed")?;
            }
        }
        let completed = Instant::now();
        if completed >= shared.until {
            return Ok(());
        }
        if completed >= shared.from {
            let micros = completed.duration_since(begun).as_micros();
            let mut latencies = shared.micros.lock().unwrap_or_else(PoisonError::into_inner);
            latencies.record(u64::try_from(micros)?)?;
        }
    }
}
