//! The incarnation of new data.

use core::time::Duration;

use crate::types::Incarnation;

/// The low bits, which are random.
const RANDOM_BITS: u32 = 12;
/// Two disks of a machine without a clock must differ too. These numbers are below those of any clock that is set.
const RANDOM_BITS_WITHOUT_CLOCK: u32 = 40;
/// The highest incarnation that counts as a constant.
const CONSTANT_MAX: u64 = 1 << 20;
/// The beginning of 2025: incarnations count from here, so that they stay below 2^53, which JSON represents
/// exactly, until 2094.
const EPOCH: Duration = Duration::from_secs(1_735_689_600);

impl Incarnation {
    /// The incarnation of a log store that is created now. The host keeps it in the store, and uses it until
    /// the store is lost.
    ///
    /// `since_1970` is the time of the system, `random` any random number. The result consists of the
    /// milliseconds since 2025 and 12 random bits, so it is later than that of every earlier millisecond.
    ///
    /// Results of the same millisecond are in random order and may be equal. A host that can replace a store so
    /// quickly, such as one in memory, takes at least the former incarnation plus one. `raft_storage::new_identity`
    /// does that. A clock that shows a time before 2025 was never set, and gives 40 random bits.
    ///
    /// A constant in its place makes a node that has lost its disk vote as if it still had the entries that it
    /// has acknowledged: the cluster may lose them. The result never [looks like one](Self::looks_constant).
    #[must_use]
    pub fn created_at(since_1970: Duration, random: u64) -> Self {
        let millis = u64::try_from(since_1970.saturating_sub(EPOCH).as_millis());
        let time = millis.unwrap_or(u64::MAX).min(u64::MAX >> RANDOM_BITS) << RANDOM_BITS;
        if time < CONSTANT_MAX {
            let choices = (1 << RANDOM_BITS_WITHOUT_CLOCK) - CONSTANT_MAX;
            return Self(CONSTANT_MAX + 1 + random % choices);
        }
        Self(time | (random % ((1 << RANDOM_BITS) - 1) + 1))
    }

    /// Whether it is at most 2^20, like the number that a program has in its source or takes from a node's id. A host
    /// must not begin a log under such an incarnation. A higher constant cannot be told from a random number.
    #[must_use]
    pub const fn looks_constant(self) -> bool {
        self.0 <= CONSTANT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_store_has_a_later_incarnation() {
        let at = |millis, random| Incarnation::created_at(Duration::from_millis(millis), random);
        let now = 1_790_000_000_000;
        assert!(at(now, u64::MAX) < at(now + 1, 0));
        assert_ne!(at(now, 1), at(now, 2));
        assert!(at(3_900_000_000_000, u64::MAX).get() < 1 << 53, "JSON represents it exactly");
        assert!(at(0, 0) > Incarnation(0), "a clock that was never set");
        assert!(at(u64::MAX, u64::MAX) > at(now, 0));
    }

    /// A node would refuse its new store.
    #[test]
    fn no_clock_and_no_random_number_gives_what_looks_like_a_constant() {
        let early = [0, 1, 255, 256, 257].map(|millis| EPOCH + Duration::from_millis(millis));
        for time in early.into_iter().chain([Duration::ZERO]) {
            for random in [0, 42, CONSTANT_MAX, 1 << RANDOM_BITS_WITHOUT_CLOCK, u64::MAX] {
                assert!(
                    !Incarnation::created_at(time, random).looks_constant(),
                    "{time:?}, {random}"
                );
            }
        }
    }

    #[test]
    fn stores_of_a_machine_without_a_clock_differ() {
        let at = |random| Incarnation::created_at(Duration::from_secs(30), random);
        let distinct = alloc::collections::BTreeSet::from_iter((0..100_000).map(at));
        assert_eq!(distinct.len(), 100_000);
        assert!(at(u64::MAX) < Incarnation::created_at(Duration::from_secs(1_740_000_000), 0));
    }
}
