//! Rates and percentiles between two overviews of a node.

use std::time::Duration;

use serde::Serialize;

use super::node::{Histogram, NodeOverview};

/// What a node did between two overviews. A figure is absent if one of them lacks its counter, and a time if
/// nothing was measured.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Figures {
    pub commits_per_second: Option<f64>,
    pub reads_per_second: Option<f64>,
    /// Part of the figures of the cluster.
    #[serde(skip)]
    pub(crate) write_times: Option<Histogram>,
    pub sync_time: Option<Percentiles>,
}

/// Two percentiles of durations, interpolated within their buckets.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Percentiles {
    pub p50_milliseconds: f64,
    pub p99_milliseconds: f64,
}

impl Figures {
    /// None if the node has restarted meanwhile: its counters began again.
    pub(super) fn between(earlier: &NodeOverview, later: &NodeOverview, elapsed: Duration) -> Self {
        let has_restarted = later.uptime_seconds < earlier.uptime_seconds
            || later.uptime_seconds.is_some_and(|uptime| uptime < elapsed.as_secs());
        let elapsed =
            earlier.host.as_ref().zip(later.host.as_ref()).map_or(elapsed, |(earlier, later)| {
                Duration::from_millis(
                    later.counted_at_milliseconds.saturating_sub(earlier.counted_at_milliseconds),
                )
            });
        if has_restarted || elapsed.is_zero() {
            return Self::default();
        }
        let rate = |earlier: Option<u64>, later: Option<u64>| {
            Some(later?.saturating_sub(earlier?) as f64 / elapsed.as_secs_f64())
        };
        let added = |earlier: &Option<Histogram>, later: &Option<Histogram>| {
            combined(later.as_ref()?, earlier.as_ref()?, u64::checked_sub)
        };
        let commits = |it: &NodeOverview| {
            Some(it.host.as_ref().map_or(it.log.commit_index, |host| host.writes))
        };
        Self {
            commits_per_second: rate(commits(earlier), commits(later)),
            reads_per_second: rate(earlier.reads, later.reads),
            write_times: added(&earlier.write_times, &later.write_times),
            sync_time: Percentiles::of(&added(&earlier.sync_times, &later.sync_times)),
        }
    }
}

impl Percentiles {
    /// Of the durations of all histograms that have the buckets of the first one.
    pub(super) fn of<'a>(histograms: impl IntoIterator<Item = &'a Histogram>) -> Option<Self> {
        let sum = |sum: Histogram, next| combined(&sum, &next, u64::checked_add).unwrap_or(sum);
        let all = histograms.into_iter().cloned().reduce(sum)?;
        let counts: Vec<_> = all.counts.iter().map(|&count| count as f64).collect();
        Some(Self {
            p50_milliseconds: percentile(&all.bounds_microseconds, &counts, 0.5)? / 1000.0,
            p99_milliseconds: percentile(&all.bounds_microseconds, &counts, 0.99)? / 1000.0,
        })
    }
}

/// Combines the counts of two histograms, if they have the same buckets.
fn combined(
    left: &Histogram,
    right: &Histogram,
    combine: fn(u64, u64) -> Option<u64>,
) -> Option<Histogram> {
    let bounds_microseconds = left.bounds_microseconds.clone();
    let pairs = left.counts.iter().zip(&right.counts);
    let counts = pairs.map(|(&left, &right)| combine(left, right)).collect::<Option<_>>()?;
    (bounds_microseconds == right.bounds_microseconds)
        .then_some(Histogram { bounds_microseconds, counts })
}

/// The duration that this part of all does not exceed; the last bound if it is beyond that.
fn percentile(bounds: &[u64], counts: &[f64], part: f64) -> Option<f64> {
    let mut rank = counts.iter().sum::<f64>() * part;
    let mut lower = 0.0;
    for (bucket, &count) in counts.iter().enumerate() {
        let upper = bounds.get(bucket).map_or(lower, |&bound| bound as f64);
        if count > 0.0 && rank <= count {
            return Some(lower + (upper - lower) * rank / count);
        }
        rank -= count;
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(uptime: u64, commit_index: u64, counts: [u64; 3]) -> NodeOverview {
        let times = Histogram { bounds_microseconds: vec![1000, 2000], counts: counts.to_vec() };
        let mut overview = NodeOverview::default();
        (overview.uptime_seconds, overview.sync_times) = (Some(uptime), Some(times));
        overview.log.commit_index = commit_index;
        overview
    }

    fn figures(earlier: &NodeOverview, later: &NodeOverview) -> Figures {
        Figures::between(earlier, later, Duration::from_secs(2))
    }

    #[test]
    fn figures_cover_only_the_time_between_two_overviews() {
        let found = figures(&node(10, 100, [900, 0, 0]), &node(12, 300, [900, 80, 20]));
        assert_eq!((found.commits_per_second, found.reads_per_second), (Some(100.0), None));
        let expected = Percentiles { p50_milliseconds: 1.625, p99_milliseconds: 2.0 };
        assert_eq!(found.sync_time, Some(expected));
        let idle = figures(&node(10, 100, [9, 0, 0]), &node(12, 100, [9, 0, 0]));
        assert_eq!((idle.commits_per_second, idle.sync_time), (Some(0.0), None));
    }

    #[test]
    fn restart_gives_no_figures() {
        let found = figures(&node(10, 100, [1, 0, 0]), &node(1, 300, [5, 0, 0]));
        assert_eq!(found, Figures::default());
    }
}
