//! Runs many seeds.

use std::fmt;
use std::ops::Range;

use super::failure::OperatorFailure;
use super::run::run;
use crate::node_swarm::counts::Counts;
use crate::node_swarm::world::AddedFaults;
use crate::seeds;

/// What enough runs all have.
const EXPECTED: &[&str] = &[
    "additions",
    "alerts",
    "backups",
    "confirmations",
    "confirmations after a yield",
    "creations",
    "deletions",
    "founders without the backup",
    "members that are left behind",
    "new tokens",
    "old copies",
    "partitions",
    "reads",
    "recoveries",
    "removals",
    "replacements",
    "restores",
    "returns after a yield",
    "second restores",
    "snapshots",
    "wipes",
    "writes",
    "yields",
];

/// Random runs with an operator who makes mistakes; to test a typed state machine, prefer [`ServiceTest`](crate::service::ServiceTest).
///
/// They have whole nodes, or hosts of groups.
///
/// ```
/// use raft_testkit::node_swarm::OperatorSwarm;
///
/// assert_eq!(OperatorSwarm::of_seeds(0..3).run().count("runs"), 3);
/// ```
///
/// The operator has five machines; in one run in three they are hosts of two groups. It begins with one, two or three of them,
/// adds and removes members, wipes disks and starts with unchanged configurations, restores and recovers with members absent
/// or cut off, and follows the advice of every node. Clients write and read at every member meanwhile.
///
/// A run may have several histories, so it has rules of its own:
///
/// - Histories never mix. Each one is linearizable.
/// - Of two histories that meet, a young and implicit one yields if the other has an earlier incarnation of its node.
///   A member stops when it reaches one that was recovered without it. Otherwise both raise an alert.
/// - Advice destroys no last copy of an acknowledged write.
/// - A healthy majority serves within a bound.
///
/// In one run in five the operator also puts back old copies of directories. That breaks an assumption of Raft: only the first
/// rule applies then, and that nothing panics.
#[derive(Clone, Debug)]
pub struct OperatorSwarm {
    seeds: Range<u64>,
    is_in_world: bool,
}

/// How often each kind of event happened in the runs of an [`OperatorSwarm`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OperatorStatistics(Counts);

impl OperatorSwarm {
    /// One run for each of these seeds.
    #[must_use]
    pub const fn of_seeds(seeds: Range<u64>) -> Self {
        Self { seeds, is_in_world: false }
    }

    /// Adds the faults of machines and links that a [`WorldSwarm`](crate::node_swarm::WorldSwarm) draws from each seed. The
    /// rules stay the same.
    #[must_use]
    pub const fn in_world(mut self) -> Self {
        self.is_in_world = true;
        self
    }

    /// Runs all seeds on as many threads as there are cores. Returns the statistics of all runs.
    ///
    /// # Panics
    /// If a seed fails, with the steps of its operator.
    #[must_use]
    pub fn run(&self) -> OperatorStatistics {
        match self.search() {
            (statistics, None) => statistics,
            (_, Some(failure)) => panic!("{failure}"),
        }
    }

    /// Runs the seeds until one fails. Returns the statistics of the runs, and the lowest seed that failed.
    #[must_use]
    pub fn search(&self) -> (OperatorStatistics, Option<OperatorFailure>) {
        let run = |seed| {
            let outcome = run(seed, &self.added());
            (outcome.counts, outcome.failure)
        };
        let (total, failure) = seeds::search(&self.seeds, run, Counts::merge);
        (OperatorStatistics(total), failure)
    }

    /// Runs one seed and returns a number that only equal runs have in common.
    #[must_use]
    pub fn digest(&self, seed: u64) -> u64 {
        run(seed, &self.added()).digest
    }

    const fn added(&self) -> AddedFaults {
        if self.is_in_world { AddedFaults::OfSeed } else { AddedFaults::None }
    }
}

impl OperatorStatistics {
    /// The count of a kind, as it is displayed: `"runs"`, `"wipes"`.
    #[must_use]
    pub fn count(&self, kind: &str) -> u64 {
        self.0.count(kind)
    }

    /// The kinds of events that no run had.
    #[must_use]
    pub fn missing(&self) -> Vec<&'static str> {
        self.0.missing(EXPECTED)
    }
}

impl fmt::Display for OperatorStatistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
