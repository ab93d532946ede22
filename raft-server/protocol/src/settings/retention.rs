//! What automatic compaction keeps of the history.

use std::time::Duration;

/// The history that automatic compaction keeps. With an amount of zero it keeps all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Every state that the store had during this time.
    Period(Duration),
    /// So many revisions before the newest.
    Revisions(u64),
}

impl Retention {
    /// Nothing is compacted automatically.
    pub const ALL: Self = Self::Period(Duration::ZERO);
    /// The settings of the cluster for the two variants.
    pub const NAMES: [&str; 2] = ["auto_compaction_period", "auto_compaction_revisions"];

    /// Whether nothing is compacted automatically.
    #[must_use]
    pub const fn keeps_all(self) -> bool {
        match self {
            Self::Period(time) => time.is_zero(),
            Self::Revisions(revisions) => revisions == 0,
        }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self::ALL
    }
}
