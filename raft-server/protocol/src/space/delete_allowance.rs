//! What the commands that free space may write while the disk is nearly full.
//!
//! A deletion, a compaction and the session that they need add to the log and to the store before they
//! free anything. Without them an operator could free no space at all, and without a bound their
//! writes could use up what is left.

use std::sync::atomic::{AtomicU64, Ordering};

/// The part of the reserve that they may write at once.
const PART_OF_RESERVE: u64 = 16;
/// The least that they may write at once: the reserve of a small disk permits some commands, too.
const BYTES_MIN: u64 = 64 << 10;
/// Samples after which a spent budget is renewed: an hour.
const RENEWED_AFTER_SAMPLES: u64 = 18_000;
/// Once the budget is used up, the next deletion waits for a sample for each such part that one writes:
/// deletions must not fill the rest of the disk faster than space can be freed.
const BYTES_PER_SAMPLE: u64 = 16 << 10;
/// The most samples that they wait: ten minutes.
const WAIT_SAMPLES_MAX: u64 = 3_000;
/// What a command writes beside its own length: its entry in the log, and its session.
const COMMAND_BYTES: u64 = 512;
/// What the mark of one deleted key takes on the disk. The longest keys take more.
pub(super) const DELETED_KEY_BYTES: u64 = 256;

/// A budget in bytes, renewed with each sample of the free space.
///
/// The command that uses it up may exceed it, because what a deletion writes is known only afterwards.
/// After each sample at least one more command is admitted that is no deletion, and deletions soon: an
/// operator is never locked out.
#[derive(Debug)]
pub(super) struct DeleteAllowance {
    bytes_max: u64,
    spent_bytes: AtomicU64,
    /// Samples until the next deletion.
    wait_samples: AtomicU64,
}

impl DeleteAllowance {
    pub(super) fn of_reserve(reserve_bytes: u64) -> Self {
        let bytes_max = (reserve_bytes / PART_OF_RESERVE).max(BYTES_MIN);
        Self { bytes_max, spent_bytes: AtomicU64::new(0), wait_samples: AtomicU64::new(0) }
    }

    /// Whether another command may be accepted; it is charged then.
    pub(super) fn admit(&self) -> bool {
        let charged =
            |spent: u64| (spent < self.bytes_max).then(|| self.plus(spent, COMMAND_BYTES));
        self.spent_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, charged).is_ok()
    }

    /// As [`Self::admit`], for a deletion.
    pub(super) fn admit_deletion(&self) -> bool {
        self.wait_samples.load(Ordering::Relaxed) == 0 && self.admit()
    }

    /// Charges what a command writes beyond the least.
    pub(super) fn charge(&self, bytes: u64) {
        let charged = |spent| Some(self.plus(spent, bytes));
        // The function always returns a value.
        let before = self.spent_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, charged);
        if before.is_ok_and(|spent| spent.saturating_add(bytes) >= self.bytes_max) {
            let samples = (bytes / BYTES_PER_SAMPLE).min(WAIT_SAMPLES_MAX);
            self.wait_samples.fetch_max(samples, Ordering::Relaxed);
        }
    }

    /// Renews a part of the budget, after a sample.
    pub(super) fn renew(&self) {
        let part = (self.bytes_max / RENEWED_AFTER_SAMPLES).max(1);
        for (value, less) in [(&self.spent_bytes, part), (&self.wait_samples, 1)] {
            let renewed = |value: u64| Some(value.saturating_sub(less));
            let _ = value.fetch_update(Ordering::Relaxed, Ordering::Relaxed, renewed);
        }
    }

    fn plus(&self, spent: u64, bytes: u64) -> u64 {
        spent.saturating_add(bytes).min(self.bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(budget: &DeleteAllowance) -> u64 {
        (0..u64::MAX).find(|_| !budget.admit()).unwrap()
    }

    /// Sessions that are opened without end must not fill the disk.
    #[test]
    fn commands_are_admitted_up_to_a_sixteenth_of_the_reserve() {
        let budget = DeleteAllowance::of_reserve(512 << 20);
        assert_eq!(admitted(&budget), (32 << 20) / COMMAND_BYTES);
        for _ in 0..RENEWED_AFTER_SAMPLES / 2 {
            budget.renew();
        }
        let half = (16 << 20) / COMMAND_BYTES;
        assert!((half - 8..=half).contains(&admitted(&budget)));
    }

    /// However much a deletion wrote, the compaction after it must be possible.
    #[test]
    fn one_more_command_is_admitted_after_each_sample() {
        for reserve_bytes in [1, 512 << 20] {
            let budget = DeleteAllowance::of_reserve(reserve_bytes);
            budget.charge(u64::MAX);
            assert!(!budget.admit());
            budget.renew();
            assert!(budget.admit());
            budget.charge(u64::MAX);
            assert!(!budget.admit());
        }
    }

    /// Otherwise large deletions would fill the rest of the disk within seconds.
    #[test]
    fn deletions_wait_longer_after_a_large_one() {
        for (bytes, samples) in [(100, 1), (100 * BYTES_PER_SAMPLE, 100), (u64::MAX, 3_000)] {
            let budget = DeleteAllowance::of_reserve(512 << 20);
            while budget.admit() {}
            budget.charge(bytes);
            for _ in 1..samples {
                budget.renew();
                assert!(!budget.admit_deletion());
            }
            budget.renew();
            assert!(budget.admit_deletion());
        }
    }
}
