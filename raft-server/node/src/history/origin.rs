//! What the founders of a history have in common.

use std::fmt;

use raft_core::ports::BootstrapFingerprint;
use raft_core::{Membership, Record};

/// The name of the origin in the record.
pub(crate) const NAME: &str = "origin";

/// What a history begins with. Until it has an identity, a founder follows only leaders with the same origin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Origin(pub u64);

impl Origin {
    /// An empty state.
    pub const EMPTY: Self = Self(1);
    /// A [first state](raft_core::LogId::FIRST_STATE). Founders whose states differ take that of the first leader.
    pub const STATE: Self = Self(2);
    /// A first state from a backup. Only another backup replaces it.
    pub const BACKUP: Self = Self(3);

    /// The origin of a log that begins elsewhere, at founders that have these bytes in common.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(BootstrapFingerprint(0xcbf2_9ce4_8422_2325).with(bytes).0 | 1 << 63)
    }

    /// The first membership of a history that is begun explicitly with this origin. That history is established.
    #[must_use]
    pub fn mark(self, founders: Membership) -> Membership {
        let mut record = Record::default();
        record.set(NAME, &self.to_string()).expect("a record has room for a number");
        founders.with_record(&record)
    }

    /// The origin that the record of a membership states.
    #[must_use]
    pub fn read(membership: &Membership) -> Option<Self> {
        u64::from_str_radix(membership.record()?.get(NAME)?, 16).ok().map(Self)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
