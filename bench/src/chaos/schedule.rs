//! Which faults happen, and when. A seed determines all of it.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

/// The longest time from the beginning of a period to the beginning of a fault.
const BEGIN_MAX: Duration = Duration::from_secs(8);
/// How long a fault lasts.
const LAST_MILLIS: std::ops::Range<u64> = 700..5_000;
/// How many faults a period has. They overlap.
const FAULTS: std::ops::RangeInclusive<usize> = 4..=8;

/// What can happen to a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FaultKind {
    /// Datagrams are lost, up to half of them.
    Loss,
    /// Datagrams are delayed, some of them for long.
    Delay,
    /// Datagrams overtake each other.
    Reordering,
    /// Datagrams arrive twice.
    Duplication,
    /// Little bandwidth, and a short queue.
    Throttling,
    /// No datagram arrives, in both directions.
    Cut,
    /// No datagram arrives, in one direction.
    OneWayCut,
    /// SIGKILL, and a restart.
    Kill,
    /// SIGSTOP, and SIGCONT later.
    Pause,
    /// Syncs take long.
    SlowDisk,
    /// Syncs fail.
    FailingDisk,
    /// Writes fail for lack of space.
    FullDisk,
    /// The time of day is an hour ahead or behind.
    WrongTime,
    /// An operator transfers the leadership.
    Transfer,
    /// An operator adds a node.
    Addition,
    /// An operator removes a node.
    Removal,
    /// A node loses its disk, and an operator replaces it.
    Replacement,
    /// A node starts with a damaged file, and an operator then replaces it.
    Damage,
    /// A node restarts with the other one of two releases.
    OtherRelease,
}

impl FaultKind {
    pub(crate) const ALL: [Self; 19] = [
        Self::Loss,
        Self::Delay,
        Self::Reordering,
        Self::Duplication,
        Self::Throttling,
        Self::Cut,
        Self::OneWayCut,
        Self::Kill,
        Self::Pause,
        Self::SlowDisk,
        Self::FailingDisk,
        Self::FullDisk,
        Self::WrongTime,
        Self::Transfer,
        Self::Addition,
        Self::Removal,
        Self::Replacement,
        Self::Damage,
        Self::OtherRelease,
    ];

    /// Whether it needs the library for faults of machines.
    pub(crate) const fn is_of_machines(self) -> bool {
        matches!(self, Self::SlowDisk | Self::FailingDisk | Self::FullDisk | Self::WrongTime)
    }

    /// Whether an operator changes the membership, which may take until the other faults have ended.
    pub(crate) const fn changes_members(self) -> bool {
        matches!(self, Self::Addition | Self::Removal | Self::Replacement | Self::Damage)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Loss => "datagrams lost",
            Self::Delay => "datagrams delayed",
            Self::Reordering => "datagrams reordered",
            Self::Duplication => "datagrams duplicated",
            Self::Throttling => "bandwidth throttled",
            Self::Cut => "links cut",
            Self::OneWayCut => "links cut in one direction",
            Self::Kill => "process killed",
            Self::Pause => "process stopped for a time",
            Self::SlowDisk => "slow syncs",
            Self::FailingDisk => "failing syncs",
            Self::FullDisk => "full disk",
            Self::WrongTime => "time of day wrong",
            Self::Transfer => "leadership transferred",
            Self::Addition => "node added",
            Self::Removal => "node removed",
            Self::Replacement => "node replaced after a loss of its disk",
            Self::Damage => "node replaced after damage to a file",
            Self::OtherRelease => "node upgraded or rolled back",
        })
    }
}

/// One fault of a period.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PlannedFault {
    pub(crate) kind: FaultKind,
    /// When it begins, after the beginning of the period.
    pub(crate) after: Duration,
    pub(crate) lasts: Duration,
    /// Determines the rest: which nodes, how much.
    pub(crate) seed: u64,
}

/// The faults of a run, one period after the other.
#[derive(Debug)]
pub(crate) struct Schedule {
    rng: Rng,
    kinds: Vec<FaultKind>,
    /// The kinds that have not happened since each of them did.
    due: Vec<FaultKind>,
}

impl Schedule {
    pub(crate) fn new(seed: u64, kinds: Vec<FaultKind>) -> Self {
        Self { rng: Rng::with_seed(seed), kinds, due: Vec::new() }
    }

    /// The faults of the next period.
    pub(crate) fn next_period(&mut self) -> Vec<PlannedFault> {
        (0..self.rng.usize(FAULTS)).filter_map(|_| self.next_fault()).collect()
    }

    fn next_fault(&mut self) -> Option<PlannedFault> {
        if self.due.is_empty() {
            self.due.clone_from(&self.kinds);
            self.rng.shuffle(&mut self.due);
        }
        Some(PlannedFault {
            kind: self.due.pop()?,
            after: BEGIN_MAX.mul_f64(self.rng.f64()),
            lasts: Duration::from_millis(self.rng.u64(LAST_MILLIS)),
            seed: self.rng.u64(..),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(seed: u64, periods: usize) -> Vec<PlannedFault> {
        let mut schedule = Schedule::new(seed, FaultKind::ALL.to_vec());
        (0..periods).flat_map(|_| schedule.next_period()).collect()
    }

    #[test]
    fn seed_determines_the_faults() {
        assert_eq!(faults(7, 20), faults(7, 20));
        assert_ne!(faults(7, 20), faults(8, 20));
    }

    /// A short run has every kind, whatever its seed.
    #[test]
    fn every_kind_happens_before_one_happens_twice() {
        for seed in 0..100 {
            let mut kinds: Vec<_> = faults(seed, 5).iter().map(|fault| fault.kind).collect();
            kinds.truncate(FaultKind::ALL.len());
            kinds.sort_unstable();
            assert_eq!(kinds, FaultKind::ALL, "seed {seed}");
        }
    }
}
