//! What a command is applied with, beside its operation and the replicated state.

use raft_server_protocol::commands::Rules;

use crate::format::memory_bounds::MemoryBounds;
use crate::read::budget::Budget;

/// The rules of a command, and what an entry of [version 6](crate::Version6) adds to them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context {
    pub(crate) rules: &'static Rules,
    /// Who opens or uses a session.
    pub(crate) owner: Option<u64>,
    /// The history on which the id of a new session depends.
    pub(crate) history: Option<u64>,
    pub(crate) bounds: MemoryBounds,
    /// The largest output of a transaction or deletion of etcd's API that this node builds. It alone may differ between
    /// members, and it decides no effect.
    pub(crate) kept_bytes_max: u64,
}

impl Context {
    /// For a command that nothing wraps.
    pub(crate) const fn of(rules: &'static Rules) -> Self {
        Self {
            rules,
            owner: None,
            history: None,
            bounds: MemoryBounds::NONE,
            kept_bytes_max: u64::MAX,
        }
    }

    /// The budget of a command whose whole output is built.
    pub(crate) const fn budget(self) -> Budget {
        Budget::new(self.rules, self.bounds)
    }

    pub(crate) const fn with_rules(self, rules: &'static Rules) -> Self {
        Self { rules, ..self }
    }
}
