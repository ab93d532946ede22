//! What the runs of many groups have done.

use std::collections::BTreeMap;
use std::fmt;

/// What enough runs all have.
const EXPECTED: &[&str] = &[
    "calm phases",
    "crashes",
    "crashes in writes",
    "cuts",
    "destroyed members",
    "disk failures",
    "floods",
    "groups that stop alone",
    "hanging state machines",
    "joins after a report",
    "lost disks",
    "lost hosts",
    "pauses",
    "reads",
    "refusals over the budget",
    "replayed steps",
    "shutdowns",
    "sleeps",
    "snapshots",
    "stalled logs",
    "transfers",
    "writes",
];

/// How often each kind of event happened in the runs of a [`GroupSwarm`](super::GroupSwarm).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupStatistics(BTreeMap<&'static str, u64>);

impl GroupStatistics {
    /// The count of a kind, as it is displayed: `"runs"`, `"writes"`.
    #[must_use]
    pub fn count(&self, kind: &str) -> u64 {
        self.0.get(kind).copied().unwrap_or(0)
    }

    /// The kinds of events that no run had.
    #[must_use]
    pub fn missing(&self) -> Vec<&'static str> {
        EXPECTED.iter().copied().filter(|kind| self.count(kind) == 0).collect()
    }

    pub(super) fn add(&mut self, kind: &'static str, count: u64) {
        *self.0.entry(kind).or_default() += count;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(kind, &count)| self.add(kind, count));
    }
}

impl fmt::Display for GroupStatistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(kind, count)| writeln!(f, "{count:>12} {kind}"))
    }
}
