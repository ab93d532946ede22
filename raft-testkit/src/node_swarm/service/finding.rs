//! What a check has found in one run.

use std::fmt;

use raft_core::{LogIndex, NodeId};

use super::ledger::Moment;

#[derive(Debug)]
pub(super) struct Finding {
    pub(super) rule: Broken,
    /// In a few lines.
    pub(super) observed: String,
    /// Nothing later has contributed.
    pub(super) at: Moment,
    pub(super) cause: Cause,
}

/// What is wrong. A shorter run counts as the same failure if it has the same.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Broken {
    Results,
    Digests,
    Machine,
    Encoding,
    Migration,
    Topic,
    Linearizability,
    Undecided,
    Fencing,
    Invariant(Box<str>),
    /// A rule of all random runs.
    Run(Box<str>),
    Coverage,
    Hung,
}

#[derive(Debug)]
pub(super) enum Cause {
    Unknown,
    Known(Box<str>),
    /// Experiments may tell why this node differs at this index. They are made only for the report.
    OfReplica(NodeId, LogIndex),
}

impl Finding {
    pub(super) const fn new(rule: Broken, observed: String, at: Moment) -> Self {
        Self { rule, observed, at, cause: Cause::Unknown }
    }

    pub(super) fn because(self, cause: impl Into<Box<str>>) -> Self {
        Self { cause: Cause::Known(cause.into()), ..self }
    }

    /// A call of the state machine has returned an error, or has panicked.
    pub(super) fn of_machine(call: &str, error: &str, at: Moment) -> Self {
        Self::new(Broken::Machine, format!("{call}: {error}"), at)
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Results => "replicas return different results",
            Self::Digests => "replicas have different states",
            Self::Machine => "the state machine fails",
            Self::Encoding => "a value is not decoded as it was encoded",
            Self::Linearizability => "the history is not linearizable",
            Self::Undecided => "the check of linearizability gave up",
            Self::Fencing => "a leader's task has an effect after its leadership",
            Self::Invariant(name) => return write!(f, "the invariant \"{name}\" does not hold"),
            Self::Run(rule) => return write!(f, "the rule \"{rule}\" is violated"),
            Self::Hung => "a run does not end",
            Self::Migration => "the migration changes an answer",
            Self::Topic => "an answer changes, and its topic is not notified",
            Self::Coverage => "a part of the test checks nothing",
        })
    }
}
