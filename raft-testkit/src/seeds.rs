//! Runs many seeds at a time, and simplifies what fails.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

/// The seeds whose random runs have witnesses, among the runs of cores and the runs with an operator.
pub const WITNESS_SEEDS: Range<u64> = 1_000_000..2_000_000;

/// The seeds whose runs of cores begin as a server's cluster does: no founder is pinned, and one that loses its disk bootstraps
/// again.
pub const BOOTSTRAP_SEEDS: Range<u64> = 2_000_000..3_000_000;

/// Runs seeds on as many threads as there are cores, until one fails. Returns the lowest seed that fails.
pub fn lowest_failure(seeds: &Range<u64>, passes: impl Fn(u64) -> bool + Sync) -> Option<u64> {
    let (next, failed) = (AtomicU64::new(seeds.start), AtomicU64::new(u64::MAX));
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || seed > failed.load(Ordering::Relaxed) {
                        break;
                    }
                    if !passes(seed) {
                        failed.fetch_min(seed, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner();
    (failed != u64::MAX).then_some(failed)
}

/// Runs seeds until one fails. `run` returns the figures of a run and its failure, and `add` sums the figures. Returns
/// that sum, and the failure with the lowest seed.
pub(crate) fn search<Sum: Default + Send, Figures, Failure: Send>(
    seeds: &Range<u64>,
    run: impl Fn(u64) -> (Figures, Option<Failure>) + Sync,
    add: impl Fn(&mut Sum, &Figures) + Sync,
) -> (Sum, Option<Failure>) {
    let results = Mutex::new((Sum::default(), BTreeMap::new()));
    lowest_failure(seeds, |seed| {
        let (figures, failure) = run(seed);
        let (sum, failures) = &mut *results.lock().unwrap_or_else(PoisonError::into_inner);
        add(sum, &figures);
        failure.map(|failure| failures.insert(seed, failure)).is_none()
    });
    let (sum, failures) = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    (sum, failures.into_values().next())
}

/// Removes from a failing case what its failure does not need: halves first, then smaller parts, and single elements
/// at last.
///
/// `length` returns the number of its elements. `without` removes those in a range, and returns `None` if the rest does
/// not fail in the same way.
pub fn simplify<T>(
    case: T,
    length: impl Fn(&T) -> usize,
    without: impl Fn(&T, Range<usize>) -> Option<T>,
) -> T {
    let mut case = case;
    let mut part = length(&case).div_ceil(2);
    while part > 0 {
        let mut start = 0;
        while start < length(&case) {
            let end = (start + part).min(length(&case));
            match without(&case, start..end) {
                Some(smaller) => case = smaller,
                None => start = end,
            }
        }
        part /= 2;
    }
    case
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_failure_needs_is_left() {
        let without = |case: &Vec<u64>, part: Range<usize>| {
            let mut rest = case.clone();
            rest.drain(part);
            (rest.contains(&3) && rest.contains(&9)).then_some(rest)
        };
        assert_eq!(simplify((0..11).collect(), Vec::len, without), [3, 9]);
    }
}
