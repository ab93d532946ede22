//! What the runs of a world have done, and which features have met which faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_core::Prng;

use super::kinds::Kind;
use super::setup::{Deployment, Setup};
use crate::node_swarm::counts::Counts;

/// So many setups have every combination that decides whether a kind occurs.
const SETUPS: usize = 4_000;

/// How often each kind of event happened in the runs of a [`WorldSwarm`](super::WorldSwarm).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WorldStatistics {
    pub(super) counts: Counts,
    /// How often a step of a kind took effect in a run with a feature.
    pub(super) pairs: BTreeMap<(&'static str, Kind), u64>,
}

impl WorldStatistics {
    /// The count of a kind of event, as it is displayed: `"runs"`, `"writes"`.
    #[must_use]
    pub fn count(&self, kind: &str) -> u64 {
        self.counts.count(kind)
    }

    /// Each pair of a feature and a fault or an order that can occur together, with the number of times that it did.
    #[must_use]
    pub fn pairs(&self) -> Vec<(String, u64)> {
        let (prng, mut possible) = (&mut Prng::new(0), BTreeSet::new());
        for deployment in Deployment::ALL.into_iter().cycle().take(SETUPS) {
            let setup = Setup::draw(deployment, prng);
            for kind in Kind::all().filter(|kind| kind.occurs_in(&setup)) {
                possible.extend(setup.features().map(|feature| (feature, kind)));
            }
        }
        let count = |pair| self.pairs.get(&pair).copied().unwrap_or(0);
        possible
            .into_iter()
            .map(|pair| (format!("{}: {:?}", pair.0, pair.1), count(pair)))
            .collect()
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.counts.merge(&other.counts);
        other.pairs.iter().for_each(|(&pair, count)| *self.pairs.entry(pair).or_default() += count);
    }
}

impl fmt::Display for WorldStatistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.counts.fmt(f)
    }
}
