//! Percentiles of measured times.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;

/// Measured times, with three significant digits.
#[derive(Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new(3).expect("a histogram may have three digits"))
    }
}

impl Latencies {
    /// Adds a time.
    pub fn record(&mut self, time: Duration) -> anyhow::Result<()> {
        Ok(self.0.record(u64::try_from(time.as_micros())?)?)
    }

    /// The number of times.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The time that this share of all does not exceed, in milliseconds.
    pub fn quantile_ms(&self, share: f64) -> f64 {
        self.0.value_at_quantile(share) as f64 / 1e3
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, longest] = [0.5, 0.99, 1.0].map(|share| self.quantile_ms(share));
        write!(f, "p50 {p50:.1} ms, p99 {p99:.1} ms, longest {longest:.1} ms")
    }
}
