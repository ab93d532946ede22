//! The revision at which a restored, recovered or imported cluster begins.

use prost::Message;
use raft_server_protocol::commands::Revision;

/// What is skipped if the floor is not above the revision, as under a clock that is behind.
const REVISIONS_WITHOUT_FLOOR: u64 = 1_000_000_000;

/// How far a new history skips. Its numbers decide a command of [version 6](crate::Version6).
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RevisionFloor {
    /// Above all revisions of earlier histories: they began at such a floor or below, and had less than one revision in a
    /// microsecond.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// So many revisions are skipped at least.
    #[prost(uint64, tag = "2")]
    pub skipped_min: u64,
}

impl RevisionFloor {
    /// The highest floor. Revisions stay below 2^53, which JSON represents exactly.
    pub const MAX: u64 = 1 << 52;

    /// The number of revisions that a store at this revision skips.
    #[must_use]
    pub fn skipped_after(self, newest: Revision) -> u64 {
        let room = Self::MAX.saturating_sub(newest.get()).max(REVISIONS_WITHOUT_FLOOR);
        let to_floor = match self.revision.saturating_sub(newest.get()) {
            0 => REVISIONS_WITHOUT_FLOOR,
            revisions => revisions,
        };
        to_floor.max(self.skipped_min).min(room)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_skips_to_the_floor_or_past_a_late_one_and_stays_exact_in_json() {
        const MAX: u64 = RevisionFloor::MAX;
        for (newest, revision, skipped_min, expected) in [
            (7, 100, 1, 100),
            // A fixed distance would run ahead of the clock, and the next restore would begin below it.
            (99, 100, 1, 100),
            (7, 100, 500, 507),
            (100, 100, 1, 1_000_000_100),
            (7, u64::MAX, u64::MAX, MAX),
            (MAX, u64::MAX, 1, MAX + 1_000_000_000),
        ] {
            let skipped = RevisionFloor { revision, skipped_min }.skipped_after(Revision(newest));
            assert_eq!(newest + skipped, expected, "{newest} with {revision} and {skipped_min}");
        }
    }
}
