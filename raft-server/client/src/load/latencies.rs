//! A distribution of latencies.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;

/// The longest latency that is told apart, in microseconds: two days.
const LATENCY_MAX: u64 = 2 * 86_400 * 1_000_000;

/// A distribution of latencies, with three significant digits.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Latencies {
    /// Adds a latency `count` times.
    pub fn record(&mut self, latency: Duration, count: u64) {
        if count > 0 {
            let microseconds = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            self.0.saturating_record_n(microseconds, count);
        }
    }

    /// The number of latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The latency that this percentage of the requests does not exceed.
    pub fn percentile(&self, percent: f64) -> Duration {
        Duration::from_micros(self.0.value_at_percentile(percent))
    }

    /// The longest latency.
    pub fn slowest(&self) -> Duration {
        Duration::from_micros(self.0.max())
    }

    /// Each latency in microseconds, as often as it was recorded.
    pub fn microseconds(&self) -> impl Iterator<Item = u64> {
        let steps = self.0.iter_recorded();
        steps.flat_map(|step| (0..step.count_at_value()).map(move |_| step.value_iterated_to()))
    }
}

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new_with_max(LATENCY_MAX, 3).expect("the bounds are valid"))
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, longest] = [50.0, 99.0, 100.0].map(|it| milliseconds(self.percentile(it)));
        write!(f, "p50 {p50:.1} ms, p99 {p99:.1} ms, longest {longest:.1} ms")
    }
}

/// A latency in milliseconds, exact to a microsecond.
pub fn milliseconds(latency: Duration) -> f64 {
    latency.as_micros() as f64 / 1000.0
}
