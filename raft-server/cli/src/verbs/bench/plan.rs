//! What a load consists of, and when each of its requests is due.

use std::num::NonZeroU32;
use std::time::Duration;

use clap::ValueEnum;
use raft_server_client::load::Rate;

/// The size of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub(super) enum LoadSize {
    /// 150 writes a second
    #[default]
    S,
    /// 1,000 writes a second
    M,
    /// 8,000 writes a second
    L,
    /// 15,000 writes a second
    Xl,
}

/// A load. Its requests are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    /// `None` for a load that gets no verdict.
    pub(super) check: Option<LoadSize>,
    pub(super) rate: Rate,
    pub(super) duration: Duration,
    pub(super) clients: usize,
    /// At least 1, and at most `clients`.
    pub(super) connections: usize,
    pub(super) value_bytes: usize,
    /// At least 1.
    pub(super) keys: u64,
    /// At most 100.
    pub(super) reads_percent: u64,
}

impl LoadSize {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::S => "s",
            Self::M => "m",
            Self::L => "l",
            Self::Xl => "xl",
        }
    }
}

impl Plan {
    /// The load of a check. The rates and the clients are those of `etcdctl check perf`.
    pub(super) fn check(size: LoadSize, duration: Duration) -> Self {
        let (rate, clients, connections) = match size {
            LoadSize::S => (150, 50, 2),
            LoadSize::M => (1000, 200, 8),
            LoadSize::L => (8000, 500, 16),
            LoadSize::Xl => (15_000, 1000, 32),
        };
        Self {
            check: Some(size),
            rate: Rate::PerSecond(NonZeroU32::new(rate).expect("the rates are above zero")),
            duration,
            clients,
            connections,
            value_bytes: 1024,
            keys: 10_000,
            reads_percent: 0,
        }
    }

    /// How many of the first requests are reads. They are spread evenly among the writes.
    pub(super) const fn reads_among(&self, requests: u64) -> u64 {
        requests.saturating_mul(self.reads_percent) / 100
    }

    pub(super) const fn is_read(&self, request: u64) -> bool {
        self.reads_among(request + 1) > self.reads_among(request)
    }

    /// The keys that are written before the load, so that each read finds a value.
    pub(super) const fn filled_keys(&self) -> u64 {
        if self.reads_percent > 0 { self.keys } else { 0 }
    }

    /// The writes that are known in advance: without those of an unlimited rate.
    pub(super) fn known_writes(&self) -> u64 {
        let requests = self.rate.due_before(self.duration).unwrap_or_default();
        self.filled_keys() + requests - self.reads_among(requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_due_at_equal_intervals_from_the_start() {
        let rate = Rate::PerSecond(NonZeroU32::new(150).unwrap());
        assert_eq!(rate.due_before(Duration::from_secs(60)), Some(9000));
        for request in [0, 1, 2, 149, 150, 8999] {
            let due = rate.due_at(request).unwrap();
            assert_eq!(rate.due_before(due), Some(request));
            assert_eq!(rate.due_before(due + Duration::from_nanos(1)), Some(request + 1));
        }
    }

    #[test]
    fn share_of_reads_is_exact() {
        for reads_percent in [0, 1, 33, 100] {
            let plan = Plan { reads_percent, ..Plan::check(LoadSize::S, Duration::from_secs(2)) };
            let reads = (0..300).filter(|request| plan.is_read(*request)).count() as u64;
            assert_eq!(reads, 3 * reads_percent);
            assert_eq!(plan.known_writes(), plan.filled_keys() + 300 - reads);
        }
    }
}
