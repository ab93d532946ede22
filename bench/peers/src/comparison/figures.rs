//! The results of the cases, and their medians.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use peers_bench::latencies::Latencies;
use peers_bench::meter::Used;

use crate::plan::Case;

/// The figures of each case by turn. A turn that has failed is missing.
pub(crate) type Measured = BTreeMap<Case, BTreeMap<usize, Figures>>;

/// What was measured in one turn, or the medians of several. Amounts are those of all nodes for one request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Figures {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) cpu_us: f64,
    pub(crate) switches: f64,
    pub(crate) syncs: f64,
    pub(crate) packets: f64,
    pub(crate) written_bytes: f64,
    /// The most memory that a node has had.
    pub(crate) memory_mib: f64,
    /// That of the small writes beside large values; 0 without them.
    pub(crate) beside_p99_ms: f64,
}

/// The medians of the cases that both sides have.
#[derive(Debug)]
pub(crate) struct Rows(pub(crate) Vec<Row>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) case: Case,
    pub(crate) ours: Figures,
    pub(crate) etcd: Figures,
}

impl Figures {
    pub(crate) fn of(latencies: &Latencies, time: Duration) -> anyhow::Result<Self> {
        ensure!(latencies.count() > 0, "nothing has completed in {time:?}: raise --seconds");
        Ok(Self {
            per_second: latencies.count() as f64 / time.as_secs_f64(),
            p50_ms: latencies.quantile_ms(0.5),
            p99_ms: latencies.quantile_ms(0.99),
            ..Self::default()
        })
    }

    /// With what the nodes have used for so many requests.
    pub(crate) fn using(self, used: Used, requests: f64) -> Self {
        Self {
            cpu_us: used.cpu.as_secs_f64() * 1e6 / requests,
            switches: used.switches as f64 / requests,
            syncs: used.syncs as f64 / requests,
            packets: used.packets as f64 / requests,
            written_bytes: used.written_bytes as f64 / requests,
            ..self
        }
    }

    /// Each figure with its name in JSON.
    pub(crate) const fn named(self) -> [(&'static str, f64); 10] {
        [
            ("per_second", self.per_second),
            ("p50_ms", self.p50_ms),
            ("p99_ms", self.p99_ms),
            ("cpu_us", self.cpu_us),
            ("switches", self.switches),
            ("syncs", self.syncs),
            ("packets", self.packets),
            ("written_bytes", self.written_bytes),
            ("memory_mib", self.memory_mib),
            ("beside_p99_ms", self.beside_p99_ms),
        ]
    }

    fn medians(turns: &BTreeMap<usize, Self>) -> Self {
        let of =
            |field: fn(&Self) -> f64| median(&mut turns.values().map(field).collect::<Vec<_>>());
        Self {
            per_second: of(|figures| figures.per_second),
            p50_ms: of(|figures| figures.p50_ms),
            p99_ms: of(|figures| figures.p99_ms),
            cpu_us: of(|figures| figures.cpu_us),
            switches: of(|figures| figures.switches),
            syncs: of(|figures| figures.syncs),
            packets: of(|figures| figures.packets),
            written_bytes: of(|figures| figures.written_bytes),
            memory_mib: of(|figures| figures.memory_mib),
            beside_p99_ms: of(|figures| figures.beside_p99_ms),
        }
    }
}

impl Rows {
    pub(crate) fn of(ours: &Measured, etcd: &Measured) -> Self {
        let rows = ours.iter().filter_map(|(&case, ours)| {
            Some(Row {
                case,
                ours: Figures::medians(ours),
                etcd: Figures::medians(etcd.get(&case)?),
            })
        });
        Self(rows.collect())
    }
}

impl Row {
    /// Our requests a second, as a multiple of etcd's.
    pub(crate) fn times_the_rate(&self) -> f64 {
        self.ours.per_second / self.etcd.per_second
    }

    /// The CPU time of etcd, as a multiple of ours.
    pub(crate) fn times_less_cpu(&self) -> f64 {
        self.etcd.cpu_us / self.ours.cpu_us
    }
}

/// Sorts the values, of which there is at least one.
pub(crate) fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}
