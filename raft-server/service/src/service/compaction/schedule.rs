//! When the history is compacted automatically, and up to which revision.

use std::collections::VecDeque;
use std::time::Duration;

use raft_server_protocol::commands::Revision;
use raft_server_protocol::settings::Retention;
use tokio::time::Instant;

/// The time between two compactions is the period, but at most this.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The same for a number of revisions.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);
/// So often in an interval the revision is noted, and a compaction that has failed is repeated.
const STEPS: u32 = 10;

/// The schedule of one member. Followers keep it too, so that a new leader continues at once.
#[derive(Debug)]
pub(super) struct Schedule {
    retention: Retention,
    /// Revisions that the store had reached at these times. Both ascend. A member that lags notes earlier revisions, and
    /// so keeps more.
    noted: VecDeque<(Instant, Revision)>,
    not_before: Instant,
}

impl Schedule {
    pub(super) fn new(retention: Retention, now: Instant) -> Self {
        let mut schedule = Self { retention, noted: VecDeque::new(), not_before: now };
        schedule.on_compacted(now);
        schedule
    }

    /// The time between two notes.
    pub(super) fn step(&self) -> Duration {
        self.interval() / STEPS
    }

    /// Takes the retention in force, and a revision that the store has reached by `now`. Returns the revision to compact
    /// at, if a compaction is due.
    pub(super) fn due(
        &mut self,
        retention: Retention,
        revision: Revision,
        now: Instant,
    ) -> Option<Revision> {
        if std::mem::replace(&mut self.retention, retention) != retention {
            self.not_before = now;
        }
        let oldest = match retention {
            Retention::Period(period) if !period.is_zero() => {
                self.revision_before(period, revision, now)
            }
            Retention::Revisions(kept) if kept > 0 => {
                revision.get().checked_sub(kept).map(Revision)
            }
            Retention::Period(_) | Retention::Revisions(_) => None,
        };
        oldest.filter(|_| now >= self.not_before)
    }

    pub(super) fn on_compacted(&mut self, now: Instant) {
        self.not_before = now + self.interval();
    }

    pub(super) fn on_failed(&mut self, now: Instant) {
        self.not_before = now + self.step();
    }

    /// Notes a revision, and returns the last one that was noted at least a period ago.
    fn revision_before(
        &mut self,
        period: Duration,
        revision: Revision,
        now: Instant,
    ) -> Option<Revision> {
        if self.noted.back().is_none_or(|(at, last)| revision > *last && now - *at >= self.step()) {
            self.noted.push_back((now, revision));
        }
        let is_old = |(at, _): &(Instant, Revision)| now - *at >= period;
        while self.noted.get(1).is_some_and(is_old) {
            self.noted.pop_front();
        }
        self.noted.front().copied().filter(is_old).map(|(_, revision)| revision)
    }

    fn interval(&self) -> Duration {
        match self.retention {
            Retention::Period(period) if !period.is_zero() => period.min(INTERVAL_MAX),
            Retention::Period(_) | Retention::Revisions(_) => REVISIONS_INTERVAL,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn minutes(minutes: u64) -> Duration {
        Duration::from_secs(60 * minutes)
    }

    /// The minutes and the revisions of the compactions, with ten revisions a minute.
    fn compactions(end: u64, retention: impl Fn(u64) -> Retention) -> Vec<(u64, u64)> {
        let start = Instant::now();
        let mut schedule = Schedule::new(retention(0), start);
        let compaction = |minute| {
            let now = start + minutes(minute);
            let due = schedule.due(retention(minute), Revision(10 * minute), now)?;
            schedule.on_compacted(now);
            Some((minute, due.get()))
        };
        (0..=end).filter_map(compaction).collect()
    }

    #[test]
    fn period_is_kept_and_compactions_are_at_most_an_hour_apart() {
        let short = compactions(30, |_| Retention::Period(minutes(10)));
        assert_eq!(short, [(10, 0), (20, 100), (30, 200)]);
        let long = compactions(300, |_| Retention::Period(minutes(180)));
        assert_eq!(long, [(180, 0), (240, 600), (300, 1_200)]);
        assert_eq!(compactions(300, |_| Retention::Period(Duration::MAX)), []);
    }

    #[test]
    fn revisions_are_compacted_every_five_minutes() {
        assert_eq!(compactions(15, |_| Retention::Revisions(30)), [(5, 20), (10, 70), (15, 120)]);
        assert_eq!(compactions(15, |_| Retention::Revisions(u64::MAX)), []);
    }

    #[test]
    fn zero_keeps_everything() {
        assert_eq!(compactions(90, |_| Retention::ALL), []);
        assert_eq!(compactions(90, |_| Retention::Revisions(0)), []);
    }

    #[test]
    fn longer_period_holds_at_once() {
        let period = |minute| Retention::Period(minutes(if minute < 25 { 10 } else { 20 }));
        assert_eq!(compactions(40, period), [(10, 0), (20, 100), (34, 140)]);
    }
}
