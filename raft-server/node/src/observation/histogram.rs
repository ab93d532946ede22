//! Histograms of durations.

use std::time::Duration;

use super::count::Count;
use crate::clock::nanos;

/// Upper bounds of the buckets of a [`DurationHistogram`]: 50 µs, doubling up to 409.6 ms.
pub const DURATION_BUCKETS: [Duration; 14] = {
    let mut bounds = [Duration::ZERO; 14];
    let mut bucket = 0;
    while bucket < bounds.len() {
        bounds[bucket] = Duration::from_micros(50 << bucket);
        bucket += 1;
    }
    bounds
};

/// Upper bounds that divide the last bucket of a [`DurationHistogram`]: those of etcd from 512 ms to 8.192 s, so
/// that its alerts apply.
pub const LONG_DURATION_BUCKETS: [Duration; 5] = [
    Duration::from_millis(512),
    Duration::from_millis(1024),
    Duration::from_millis(2048),
    Duration::from_millis(4096),
    Duration::from_millis(8192),
];

/// The number of durations in each of [`LONG_DURATION_BUCKETS`], and beyond the last one.
pub type LongDurations = [u64; LONG_DURATION_BUCKETS.len() + 1];

/// How often an operation took how long.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
pub struct DurationHistogram {
    /// The number of durations at most as long as each bound of [`DURATION_BUCKETS`] and longer
    /// than the bound before. The last one counts durations longer than every bound.
    pub buckets: [u64; DURATION_BUCKETS.len() + 1],
    /// The sum of all durations.
    pub sum: Duration,
    /// The number of durations.
    pub count: u64,
}

/// Records durations into a [`DurationHistogram`], from any thread and without a lock.
#[derive(Debug, Default)]
pub struct DurationRecorder {
    buckets: [Count; DURATION_BUCKETS.len()],
    long: [Count; LONG_DURATION_BUCKETS.len() + 1],
    sum_nanos: Count,
}

impl DurationRecorder {
    /// Counts one duration.
    pub fn record(&self, duration: Duration) {
        self.record_times(duration, 1);
    }

    /// Counts a duration so many times.
    pub(crate) fn record_times(&self, duration: Duration, times: u64) {
        let place = |bounds: &[Duration]| bounds.partition_point(|bound| *bound < duration);
        let short = self.buckets.get(place(&DURATION_BUCKETS));
        short.unwrap_or_else(|| &self.long[place(&LONG_DURATION_BUCKETS)]).add(times);
        self.sum_nanos.add(nanos(duration).saturating_mul(times));
    }

    /// The durations so far, and the last bucket in parts.
    #[must_use]
    pub fn values(&self) -> (DurationHistogram, LongDurations) {
        let long = self.long.each_ref().map(Count::get);
        let beyond = long.iter().sum();
        let buckets =
            std::array::from_fn(|bucket| self.buckets.get(bucket).map_or(beyond, Count::get));
        let sum = Duration::from_nanos(self.sum_nanos.get());
        (DurationHistogram { buckets, sum, count: buckets.iter().sum() }, long)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        let recorder = DurationRecorder::default();
        recorder.record(DURATION_BUCKETS[0]);
        recorder.record(DURATION_BUCKETS[0] + Duration::from_nanos(1));
        recorder.record(Duration::from_secs(3600));
        recorder.record(Duration::from_secs(1));
        let (values, long) = recorder.values();
        assert_eq!(long, [0, 1, 0, 0, 0, 1]);
        assert_eq!(values.buckets[..2], [1, 1]);
        assert_eq!(values.buckets[DURATION_BUCKETS.len()], 2);
        assert_eq!(values.count, 4);
        assert!(values.sum > Duration::from_secs(3600));
    }
}
