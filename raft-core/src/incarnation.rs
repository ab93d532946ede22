//! The incarnation of new data.

use core::time::Duration;

use crate::types::Incarnation;

/// The low bits, which are random.
const RANDOM_BITS: u32 = 12;
/// Two disks of a machine without a clock must differ too. These numbers are below those of any clock that is set.
const RANDOM_BITS_WITHOUT_CLOCK: u32 = 40;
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
    /// has acknowledged: the cluster may lose them.
    #[must_use]
    pub fn created_at(since_1970: Duration, random: u64) -> Self {
        // Zero is no incarnation.
        let Some(elapsed) = since_1970.checked_sub(EPOCH) else {
            return Self(random % (1 << RANDOM_BITS_WITHOUT_CLOCK) + 1);
        };
        let millis = u64::try_from(elapsed.as_millis());
        let millis = millis.unwrap_or(u64::MAX).min(u64::MAX >> RANDOM_BITS);
        Self((millis << RANDOM_BITS) | (random % ((1 << RANDOM_BITS) - 1) + 1))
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

    #[test]
    fn stores_of_a_machine_without_a_clock_differ() {
        let at = |random| Incarnation::created_at(Duration::from_secs(30), random);
        let distinct = alloc::collections::BTreeSet::from_iter((0..100_000).map(at));
        assert_eq!(distinct.len(), 100_000);
        assert!(at(u64::MAX) < Incarnation::created_at(Duration::from_secs(1_740_000_000), 0));
    }
}
