//! The limits of sessions, which a command changes.

use std::ops::RangeInclusive;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::rules::Rules;

/// The limits of sessions. They are part of the replicated state, because they decide the outcomes of
/// commands: [`Op::ChangeSessionLimits`](super::Op::ChangeSessionLimits) changes them for every
/// command after it, on every node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SessionLimits {
    /// Sessions that are kept before the longest unused one is evicted. `None`: as many as the rules
    /// of a command state ([`Rules::sessions_max`]).
    pub sessions_max: Option<u64>,
    /// Entries of the log after which an unused session expires. `None`: only the number of sessions
    /// is limited.
    pub idle_entries_max: Option<u64>,
}

/// One of the limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SessionLimit {
    /// `sessions_max`.
    Sessions,
    /// `idle_entries_max`.
    IdleEntries,
}

/// A change of one limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionLimitChange {
    /// The limit.
    pub limit: SessionLimit,
    /// Its value; `None` for the default.
    pub value: Option<u64>,
}

impl SessionLimit {
    /// Its name among the settings of the cluster.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sessions => "limit_sessions",
            Self::IdleEntries => "limit_session_idle_entries",
        }
    }

    /// The values that a node proposes. Every node holds the table of sessions in memory, about 200
    /// bytes for each, and up to 16 KiB of output for each on its disk. Sessions that expire after 0
    /// entries never expire.
    #[must_use]
    pub const fn range(self) -> RangeInclusive<u64> {
        match self {
            Self::Sessions => 1..=1_000_000,
            Self::IdleEntries => 0..=u64::MAX,
        }
    }
}

impl SessionLimits {
    /// Makes the changes. A limit of 0 would permit no session: it counts as none.
    pub fn change(&mut self, changes: &[SessionLimitChange]) {
        for SessionLimitChange { limit, value } in changes {
            let limit = match limit {
                SessionLimit::Sessions => &mut self.sessions_max,
                SessionLimit::IdleEntries => &mut self.idle_entries_max,
            };
            *limit = value.filter(|value| *value > 0);
        }
    }

    /// How many sessions are kept.
    pub fn sessions_max(&self, rules: &Rules) -> usize {
        let changed = self.sessions_max.map(|max| usize::try_from(max).unwrap_or(usize::MAX));
        changed.unwrap_or(rules.sessions_max)
    }

    /// The index from which on a session must have been used to be kept at entry `at`.
    pub fn used_from(&self, at: LogIndex) -> LogIndex {
        self.idle_entries_max.map_or(LogIndex::ZERO, |max| LogIndex(at.get().saturating_sub(max)))
    }
}
