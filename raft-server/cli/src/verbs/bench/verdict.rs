//! Whether a cluster has kept up with the load of a check.

use std::time::Duration;

use raft_server_client::load::milliseconds;

use super::measurements::Measurements;

/// The part of the rate that a cluster must reach.
const THROUGHPUT_MIN: f64 = 0.9;
pub(super) const P99_MAX: Duration = Duration::from_millis(100);
const SLOWEST_MAX: Duration = Duration::from_millis(500);

/// The criteria of a check.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Verdict(pub(super) [Criterion; 4]);

/// A measured figure and its limit.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Criterion {
    pub(super) figure: Figure,
    pub(super) value: f64,
    pub(super) limit: f64,
}

/// What a criterion is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Figure {
    /// Successful writes a second; the limit is the least.
    Throughput,
    /// In milliseconds.
    P99,
    /// In milliseconds.
    Slowest,
    /// Failed requests.
    Errors,
}

impl Verdict {
    pub(super) fn new(rate: u32, measured: &Measurements) -> Self {
        let criterion = |figure, value, limit| Criterion { figure, value, limit };
        let (p99, slowest) = (measured.writes.percentile(99.0), measured.writes.slowest());
        Self([
            criterion(Figure::Throughput, measured.throughput(), f64::from(rate) * THROUGHPUT_MIN),
            criterion(Figure::P99, milliseconds(p99), milliseconds(P99_MAX)),
            criterion(Figure::Slowest, milliseconds(slowest), milliseconds(SLOWEST_MAX)),
            criterion(Figure::Errors, measured.errors as f64, 0.0),
        ])
    }

    pub(super) fn passes(&self) -> bool {
        self.0.iter().all(Criterion::passes)
    }

    pub(super) fn fails(&self, figure: Figure) -> bool {
        self.0.iter().any(|criterion| criterion.figure == figure && !criterion.passes())
    }
}

impl Criterion {
    pub(super) fn passes(&self) -> bool {
        match self.figure {
            Figure::Throughput => self.value >= self.limit,
            Figure::P99 | Figure::Slowest | Figure::Errors => self.value <= self.limit,
        }
    }
}

/// The word for a result.
pub(super) const fn word(passes: bool) -> &'static str {
    if passes { "PASS" } else { "FAIL" }
}

#[cfg(test)]
mod tests {
    use raft_server_client::Error;

    use super::*;

    /// What fails at 1,000 writes a second, if a second has so many writes of so many milliseconds.
    fn failed(writes: &[(u32, u64)], error: Option<&Error>) -> Vec<Figure> {
        let mut measured = Measurements { elapsed: Duration::from_secs(1), ..Default::default() };
        for &(count, latency) in writes {
            (0..count).for_each(|_| measured.record(false, Duration::from_millis(latency), None));
        }
        if error.is_some() {
            measured.record(false, Duration::ZERO, error);
        }
        let verdict = Verdict::new(1000, &measured);
        let figures = verdict.0.iter().map(|criterion| criterion.figure);
        let failed: Vec<Figure> = figures.filter(|figure| verdict.fails(*figure)).collect();
        assert_eq!(verdict.passes(), failed.is_empty());
        failed
    }

    #[test]
    fn each_criterion_alone_fails_the_check() {
        assert_eq!(failed(&[(895, 99), (5, 499)], None), []);
        assert_eq!(failed(&[(899, 1)], None), [Figure::Throughput]);
        assert_eq!(failed(&[(980, 1), (20, 101)], None), [Figure::P99]);
        assert_eq!(failed(&[(999, 1), (1, 501)], None), [Figure::Slowest]);
        assert_eq!(failed(&[(999, 1)], Some(&Error::OutputNotKept)), [Figure::Errors]);
    }
}
