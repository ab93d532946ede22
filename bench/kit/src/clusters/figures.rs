//! The results of a measurement.

use std::time::Duration;

use raft_server_client::load::{Latencies, milliseconds};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::statistics::median;

/// What was measured in one turn, or the medians of several. Amounts are for one request, summed over all nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the names of most fields say all")]
pub struct Figures {
    pub requests: f64,
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub longest_ms: f64,
    /// The p99 of small writes beside the load; `None` without them.
    pub beside_p99_ms: Option<f64>,
    pub cpu_us: f64,
    /// The CPU time of this process.
    pub generator_cpu_us: f64,
    /// The CPU time of all programs and the kernel.
    pub machine_cpu_us: f64,
    /// Voluntary context switches. Threads that have ended meanwhile do not count.
    pub switches: f64,
    /// Requests of all programs to the disk to make everything durable. The kernel joins concurrent ones, and sends
    /// none to a disk without a volatile cache.
    pub syncs: f64,
    /// Datagrams of UDP and segments of TCP that all programs have sent.
    pub packets: f64,
    /// The smaller of what the nodes have passed on to the disk, and what the disk has written.
    ///
    /// The first is too high if small writes follow large ones in a file: the kernel keeps it in large units then, and
    /// counts a whole one for each change. The second includes other programs.
    pub written_bytes: f64,
    /// The most resident memory that a node has had since its start.
    pub memory_mib: f64,
    /// The resident memory of the largest node after some idle time; `None` without that.
    pub idle_memory_mib: Option<f64>,
    /// The part of the processors' time that the host of a virtual machine has withheld.
    pub stolen_percent: f64,
    /// For each node, the name and the microseconds of CPU time of each thread.
    #[serde(skip)]
    pub threads: Vec<Vec<(String, f64)>>,
}

impl Figures {
    /// The figures of the requests that have completed in this time.
    pub fn of(latencies: &Latencies, time: Duration) -> Self {
        Self {
            requests: latencies.count() as f64,
            per_second: latencies.count() as f64 / time.as_secs_f64(),
            p50_ms: milliseconds(latencies.percentile(50.0)),
            p99_ms: milliseconds(latencies.percentile(99.0)),
            longest_ms: milliseconds(latencies.slowest()),
            ..Self::default()
        }
    }

    /// Adds the amounts that a meter has counted for all requests.
    pub fn using(self, mut used: Self) -> anyhow::Result<Self> {
        let Self { requests, per_second, p50_ms, p99_ms, longest_ms, beside_p99_ms, .. } = self;
        anyhow::ensure!(requests > 0.0, "no request has completed: raise --seconds");
        let times = [&mut used.cpu_us, &mut used.generator_cpu_us, &mut used.machine_cpu_us];
        let counts =
            [&mut used.switches, &mut used.syncs, &mut used.packets, &mut used.written_bytes];
        let threads = used.threads.iter_mut().flatten().map(|thread| &mut thread.1);
        times.into_iter().chain(counts).chain(threads).for_each(|amount| *amount /= requests);
        Ok(Self { requests, per_second, p50_ms, p99_ms, longest_ms, beside_p99_ms, ..used })
    }

    /// The median of each figure by itself, without threads.
    pub fn medians<'a>(turns: impl IntoIterator<Item = &'a Self>) -> Self {
        let turns: Vec<Value> = turns.into_iter().map(|turn| json!(turn)).collect();
        let mut medians = json!(Self::default());
        for (name, figure) in medians.as_object_mut().into_iter().flatten() {
            let middle = median(turns.iter().filter_map(|turn| turn[name].as_f64()));
            *figure = if middle.is_nan() { figure.take() } else { middle.into() };
        }
        serde_json::from_value(medians).expect("it has the fields of the figures")
    }
}
