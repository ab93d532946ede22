//! The figures of ten seconds, for the charts of the dashboard.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The time between two points.
pub(super) const POINT_SECONDS: i64 = 10;
/// The points of an hour.
pub(super) const POINTS_MAX: usize = 360;

/// What a node or a cluster did since the point before. In JSON it is a [`Row`]: each overview has an hour of them.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Row", into = "Row")]
pub(crate) struct ChartPoint {
    /// A multiple of [`POINT_SECONDS`].
    pub(super) unix_seconds: i64,
    pub(super) is_of_leader: bool,
    pub(super) writes_per_second: Option<f64>,
    pub(super) reads_per_second: Option<f64>,
    /// The 99th percentile and the median.
    pub(super) write_milliseconds: Option<[f64; 2]>,
    /// The same for the syncs of a leader.
    pub(super) sync_milliseconds: Option<[f64; 2]>,
    /// The most and the least among the followers of a leader.
    pub(super) lag_entries: Option<[u64; 2]>,
}

/// The fields of a point, in their order. Other releases cannot read a longer row: add a field to the overview instead.
type Row =
    (i64, bool, Option<f64>, Option<f64>, Option<[f64; 2]>, Option<[f64; 2]>, Option<[u64; 2]>);

impl ChartPoint {
    /// The last points of a cluster, the oldest first, from those of its members.
    pub(super) fn of_cluster(of_members: impl IntoIterator<Item = Self>) -> Vec<Self> {
        Self::merged(of_members, Self::combined)
    }

    /// The same from the points of hosts. Each host counts only the writes of its callers.
    pub(super) fn of_hosts(points: Vec<Self>) -> Vec<Self> {
        Self::merged(points, |one, other| {
            let both = || [one, other].into_iter();
            let lags = both().filter_map(|it| it.lag_entries);
            Self {
                writes_per_second: both()
                    .filter_map(|it| it.writes_per_second)
                    .reduce(|sum, it| sum + it),
                sync_milliseconds: both()
                    .filter_map(|it| it.sync_milliseconds)
                    .max_by(|left, right| left[0].total_cmp(&right[0])),
                lag_entries: lags
                    .reduce(|left, right| [left[0].max(right[0]), left[1].min(right[1])]),
                ..one.combined(other)
            }
        })
    }

    fn merged(
        of_members: impl IntoIterator<Item = Self>,
        combine: fn(Self, Self) -> Self,
    ) -> Vec<Self> {
        let mut by_time = BTreeMap::<i64, Self>::new();
        for point in of_members {
            let entry = by_time.entry(point.unix_seconds);
            entry.and_modify(|known| *known = combine(*known, point)).or_insert(point);
        }
        let earlier = by_time.len().saturating_sub(POINTS_MAX);
        by_time.into_values().skip(earlier).collect()
    }

    /// Percentiles cannot be added, so the latency of writes is that of the slower member.
    fn combined(self, other: Self) -> Self {
        // A follower that catches up commits faster than the cluster, and a leader that is cut off slower.
        let rank = |point: Self| {
            let writes = point.writes_per_second.unwrap_or_default();
            (point.is_of_leader, if point.is_of_leader { writes } else { -writes })
        };
        let reads = self.reads_per_second.into_iter().chain(other.reads_per_second);
        let times = self.write_milliseconds.into_iter().chain(other.write_milliseconds);
        let preferred = if rank(other) > rank(self) { other } else { self };
        Self {
            reads_per_second: reads.reduce(|sum, reads| sum + reads),
            write_milliseconds: times.max_by(|left, right| left[0].total_cmp(&right[0])),
            ..preferred
        }
    }
}

/// The nearest multiple of [`POINT_SECONDS`], in seconds.
pub(super) const fn nearest_point_seconds(microseconds: i64) -> i64 {
    let step = POINT_SECONDS * 1_000_000;
    microseconds.saturating_add(step / 2).div_euclid(step) * POINT_SECONDS
}

impl From<Row> for ChartPoint {
    fn from(row: Row) -> Self {
        Self {
            unix_seconds: row.0,
            is_of_leader: row.1,
            writes_per_second: row.2,
            reads_per_second: row.3,
            write_milliseconds: row.4,
            sync_milliseconds: row.5,
            lag_entries: row.6,
        }
    }
}

impl From<ChartPoint> for Row {
    fn from(point: ChartPoint) -> Self {
        // The page shows no more digits.
        let short = |value: f64| (value * 100.0).round() / 100.0;
        (
            point.unix_seconds,
            point.is_of_leader,
            point.writes_per_second.map(short),
            point.reads_per_second.map(short),
            point.write_milliseconds.map(|times| times.map(short)),
            point.sync_milliseconds.map(|times| times.map(short)),
            point.lag_entries,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(json: &str) -> Vec<ChartPoint> {
        serde_json::from_str(json).unwrap()
    }

    /// The page reads the rows by position.
    #[test]
    fn cluster_has_the_writes_of_its_leader_and_the_reads_of_all_members() {
        let of_members = points(
            "[[20, false, 900, 1, [8, 1], null, null], [10, false, 70, null, null, null, null],
              [20, true, 50, 2.004, [4, 2], [3, 1], [9, 0]], [10, false, 60, 5, null, null, null],
              [20, true, 0, 4, null, null, [0, 0]]]",
        );
        assert_eq!(
            serde_json::to_string(&ChartPoint::of_cluster(of_members)).unwrap(),
            "[[10,false,60.0,5.0,null,null,null],[20,true,50.0,7.0,[8.0,1.0],[3.0,1.0],[9,0]]]"
        );
    }
}
