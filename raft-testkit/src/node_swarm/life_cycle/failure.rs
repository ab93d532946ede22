//! The report of a run that fails.

use std::fmt;

/// A run with the operator in which a rule was violated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub struct OperatorFailure {
    /// It determines the run.
    pub seed: u64,
    /// The rule, a colon, and what was observed.
    pub violation: String,
    /// All steps of the operator, one line each.
    pub steps: Vec<String>,
    /// The last events, one line each.
    pub events: Vec<String>,
    /// Whether the run had the [faults of the world](super::OperatorSwarm::in_world).
    pub is_in_world: bool,
}

impl fmt::Display for OperatorFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, violation, steps, events, is_in_world } = self;
        let flags = if *is_in_world { "--operator --in-world" } else { "--operator" };
        writeln!(f, "seed {seed} fails: {violation}\nthe steps of the operator:")?;
        steps.iter().try_for_each(|step| writeln!(f, "{step}"))?;
        writeln!(f, "the last events:")?;
        events.iter().try_for_each(|event| writeln!(f, "{event}"))?;
        write!(f, "repeat it with: raft-testkit swarm {flags} --seeds {seed}..{}", seed + 1)
    }
}
