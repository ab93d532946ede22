//! The term at which a restored or recovered cluster begins.

use std::time::{Duration, SystemTime};

use raft_core::Term;

/// The highest floor. Terms stay below 2^53, which JSON represents exactly.
pub const TERM_FLOOR_MAX: Term = Term(1 << 52);

/// The beginning of 2025.
const EPOCH: Duration = Duration::from_secs(1_735_689_600);

/// The clock of this machine gives no floor above a term that is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the clock of this machine is not set, or is behind the clock that began term {known}, so terms may be used \
     again: if they are fencing tokens, set the clock or a term floor, and begin again"
)]
pub struct ClockBehind {
    known: Term,
}

/// A term above all terms of earlier clusters: the microseconds since 2025.
///
/// A backup cannot know the terms that came after it. But each cluster began at zero or at this clock, and has had
/// less than one election in a microsecond. So the result is higher than its terms, unless it began on a machine
/// whose clock was ahead of the present reading of this one, or at a higher floor of an operator.
///
/// # Errors
/// When the result would not be above the `known` term.
pub fn clock_floor(known: Term) -> Result<Term, ClockBehind> {
    floor_at(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default(), known)
}

fn floor_at(since_1970: Duration, known: Term) -> Result<Term, ClockBehind> {
    let micros = u64::try_from(since_1970.saturating_sub(EPOCH).as_micros());
    let floor = micros.map_or(TERM_FLOOR_MAX, Term).min(TERM_FLOOR_MAX);
    if floor > known { Ok(floor) } else { Err(ClockBehind { known }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_is_the_microseconds_since_2025_unless_a_later_term_is_known() {
        let later = EPOCH + Duration::from_secs(2);
        assert_eq!(floor_at(later, Term(7)), Ok(Term(2_000_000)));
        assert!(floor_at(later, Term(2_000_000)).is_err());
        assert!(floor_at(Duration::ZERO, Term(0)).is_err(), "a clock that was never set");
        assert_eq!(floor_at(Duration::MAX, Term(7)), Ok(TERM_FLOOR_MAX));
    }
}
