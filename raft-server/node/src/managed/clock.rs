//! The time and the date of a managed state machine. They follow from the stamps in the log alone.

use std::time::{Duration, SystemTime};

use raft_core::{LogId, Term};
use serde::{Deserialize, Serialize};

use super::context::Context;

/// The date waits for clocks that were set back by up to this, instead of going back.
const HOLD_MAX: u64 = 60_000_000_000;

/// What a proposer has learned from the clocks of the cluster. All values are nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// The time is that of this term's leader. Another leader counts from another moment.
    pub(crate) term: Term,
    pub(crate) time: u64,
    /// `None` if no majority of the voters has responded.
    pub(crate) dates: Option<Dates>,
}

/// The dates at the time of a stamp, between which the date of the median voter lies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Dates {
    /// A majority of the voters has at least this date.
    pub(crate) earliest: u64,
    /// A majority of the voters has at most this date.
    pub(crate) latest: u64,
    /// How long before the stamp the voters were asked.
    pub(crate) age: u64,
}

/// A part of the replicated state, in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Clock {
    /// Never falls.
    pub(crate) time: u64,
    /// Since the Unix epoch. `None` before the first stamp with dates.
    pub(crate) date: Option<u64>,
    /// The time of the latest survey of the voters. An earlier one would undo a correction.
    surveyed: u64,
    /// Of the last stamp, if this process has applied it.
    #[serde(skip)]
    pub(crate) term: Option<Term>,
}

impl Clock {
    pub(crate) fn advance(&mut self, stamp: &Stamp) {
        let time = self.time.max(stamp.time);
        let expected = self.date.map(|date| date.saturating_add(time - self.time));
        let surveyed = |dates: &Dates| stamp.time.saturating_sub(dates.age);
        let dates = stamp.dates.filter(|it| self.date.is_none() || surveyed(it) >= self.surveyed);
        let agreed = dates.map(|dates| {
            self.surveyed = surveyed(&dates);
            let [earliest, latest] =
                [dates.earliest, dates.latest].map(|it| it.saturating_add(time - stamp.time));
            // While the voters disagree, the date goes on as it is.
            expected.unwrap_or(earliest).min(latest).max(earliest)
        });
        let held = |date: u64| self.date.filter(|it| it.saturating_sub(date) <= HOLD_MAX);
        let date = agreed.or(expected).map(|date| held(date).map_or(date, |it| it.max(date)));
        (self.time, self.date) = (time, date);
        self.term = Some(stamp.term);
    }

    pub(crate) fn context(&self, id: LogId) -> Context {
        let date = SystemTime::UNIX_EPOCH + Duration::from_nanos(self.date.unwrap_or(0));
        Context::new(id, Duration::from_nanos(self.time)).with_date(date)
    }
}

/// The earliest and the latest date that a majority of `voters` supports. `None` if too few have told theirs.
pub(crate) fn majority_dates(dates: &mut [u64], voters: usize) -> Option<[u64; 2]> {
    let quorum = voters / 2 + 1;
    dates.sort_unstable();
    Some([*dates.get(dates.len().checked_sub(quorum)?)?, *dates.get(quorum - 1)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// The time and the date after each stamp. A stamp is a time, and two dates with their age, all in seconds.
    fn readings<const COUNT: usize>(stamps: [(u64, [u64; 3]); COUNT]) -> [(u64, u64); COUNT] {
        let mut clock = Clock::default();
        stamps.map(|(time, dates)| {
            let [earliest, latest, age] = dates.map(|it| it * SECOND);
            let dates = Some(Dates { earliest, latest, age });
            clock.advance(&Stamp { term: Term(1), time: time * SECOND, dates });
            (clock.time / SECOND, clock.date.unwrap() / SECOND)
        })
    }

    #[test]
    fn one_wrong_clock_of_three_decides_nothing_also_while_another_voter_is_silent() {
        assert_eq!(majority_dates(&mut [9_000, 100, 101], 3), Some([101, 101]));
        assert_eq!(majority_dates(&mut [9_000, 100], 3), Some([100, 9_000]));
        assert_eq!(majority_dates(&mut [9_000], 3), None);
        let stamps = [(0, [500, 500, 0]), (5, [505, 9_000, 0]), (7, [1, 507, 0])];
        assert_eq!(readings(stamps), [(0, 500), (5, 505), (7, 507)]);
    }

    #[test]
    fn overtaken_stamp_sets_neither_the_time_nor_the_date_back() {
        let stamps = [(100, [500, 500, 100]), (10, [410, 410, 0])];
        assert_eq!(readings(stamps), [(100, 500), (100, 500)]);
    }

    #[test]
    fn date_waits_for_a_small_correction_and_follows_a_large_one_for_good() {
        let small = [(0, [500, 500, 0]), (1, [490, 490, 0]), (20, [509, 509, 0])];
        assert_eq!(readings(small), [(0, 500), (1, 500), (20, 509)]);
        let large = [(0, [9_000, 9_000, 0]), (3, [500, 500, 0]), (4, [9_004, 9_004, 4])];
        assert_eq!(readings(large), [(0, 9_000), (3, 500), (4, 501)]);
    }
}
