//! Counts work and memory, and compares them between two sizes.
//!
//! The nodes, their stores and the clients run on one thread, so the counters of that thread cover them all. They miss
//! the background threads of the store, and loops that neither allocate nor call RocksDB.

use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::task::Poll;

use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

/// The name of each measure, and the value below which differences are noise. `peak` is the most bytes held at a time.
/// `steps` are the keys that RocksDB compares or passes.
const MEASURES: [(&str, u64); 4] =
    [("allocations", 50), ("bytes", 8 << 10), ("peak", 8 << 10), ("steps", 100)];

/// The value of each of the [`MEASURES`].
pub(super) type Cost = [u64; 4];

/// How the cost of a case grows if all sizes do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Growth {
    /// At most with their logarithm.
    Constant,
    /// The steps are linear, and the rest is constant.
    Scan,
    /// With their sum.
    Linear,
    /// With the product of two. The case says why.
    Product,
}

impl Growth {
    /// By how much each measure may grow for ten times the sizes. Logarithms and capacities that double need the margin.
    /// The steps need more: they depend on random skip lists, and on when RocksDB flushes.
    const fn factors_max(self) -> [u64; 4] {
        match self {
            Self::Constant => [3, 3, 3, 5],
            Self::Scan => [3, 3, 3, 35],
            Self::Linear => [20, 20, 20, 55],
            Self::Product => [200; 4],
        }
    }
}

/// A case with its cost at both sizes.
pub(super) struct Comparison {
    pub(super) name: &'static str,
    pub(super) growth: Growth,
    pub(super) small: Cost,
    pub(super) large: Cost,
}

impl Comparison {
    /// The measures that grow more than the case states.
    pub(super) fn exceeded(&self) -> Vec<&'static str> {
        let exceeded = |(place, (name, noise)): (usize, (_, u64))| {
            let max = self.growth.factors_max()[place] * self.small[place].max(noise);
            (self.large[place] > max).then_some(name)
        };
        MEASURES.into_iter().enumerate().filter_map(exceeded).collect()
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({:?})", self.name, self.growth)?;
        for (place, (name, _)) in MEASURES.iter().enumerate() {
            write!(formatter, ", {name} {} to {}", self.small[place], self.large[place])?;
        }
        Ok(())
    }
}

/// Measures parts of a future, with all tasks that run meanwhile.
#[derive(Default)]
pub(super) struct Meter {
    is_requested: Cell<bool>,
    last: Cell<Cost>,
}

impl Meter {
    /// Runs a future in virtual time. Allocations are counted for a closure, so each reading leaves the runtime.
    pub(super) fn run(&self, future: impl Future<Output = ()>) {
        fastrand::seed(0);
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let (mut future, mut has_ended) = (Box::pin(future), false);
        while !has_ended {
            let part = poll_fn(|context| match future.as_mut().poll(context) {
                Poll::Pending if !self.is_requested.take() => Poll::Pending,
                polled => Poll::Ready(polled.is_ready()),
            });
            self.last.set(cost_of(|| has_ended = runtime.block_on(part)));
        }
    }

    /// The cost since the previous reading.
    pub(super) async fn read(&self) -> Cost {
        self.is_requested.set(true);
        tokio::task::yield_now().await;
        self.last.get()
    }
}

fn cost_of(work: impl FnOnce()) -> Cost {
    let mut store = PerfContext::default();
    store.reset();
    let heap = allocation_counter::measure(work);
    let steps = [
        PerfMetric::UserKeyComparisonCount,
        PerfMetric::InternalKeySkippedCount,
        PerfMetric::InternalDeleteSkippedCount,
    ];
    let steps = steps.into_iter().map(|metric| store.metric(metric)).sum();
    [heap.count_total, heap.bytes_total, heap.bytes_max, steps]
}
