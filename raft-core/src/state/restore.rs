//! Whether the state machine of this node is restored to a snapshot of the leader.
//!
//! That may take minutes. Meanwhile the log of the node is as long as any other: its entries and its vote
//! count. But the node can serve no request, so that it should neither lead nor be promoted. It refuses
//! requests at once, declines a transfer of the leadership, and leaves elections to others, unless no one
//! else can win.

use core::time::Duration;

use crate::recorded::recorded;
use crate::types::{LogIndex, Timestamp};

/// After so many rounds without a gain the state machine is as close to the commit index as it gets.
const ROUNDS_WITHOUT_GAIN_MAX: u8 = 3;
/// A round is a gain if it is shorter than the last one that was, by this share of that.
const GAIN_SHARE: u32 = 16;

/// Lasts from the reset of the log until the state machine keeps up with the commit index, or gets no closer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    round: Option<RestoreRound>,
}

impl Restore {
    pub(crate) const fn is_in_progress(&self) -> bool {
        self.round.is_some()
    }

    /// The entry that the state machine has to reach before this node serves requests, if a snapshot of the
    /// leader has replaced the log that it had applied.
    pub(crate) fn target(&self) -> Option<LogIndex> {
        self.round.map(|round| round.target)
    }

    /// The log is reset to a snapshot that ends at `last`.
    pub(super) const fn begin(&mut self, last: LogIndex, now: Timestamp) {
        self.round = Some(RestoreRound::begin(last, now));
    }

    /// The state machine has applied more. It keeps up once a round takes less than `timeout`.
    #[inline]
    pub(super) fn on_applied(
        &mut self,
        applied: LogIndex,
        commit: LogIndex,
        now: Timestamp,
        timeout: Duration,
    ) {
        self.round = self.round.and_then(|round| round.next(applied, commit, now, timeout));
    }
}

/// A round in which the state machine applies what was committed when it began. The first one is the
/// restore itself.
#[derive(Clone, Copy, Debug)]
struct RestoreRound {
    target: LogIndex,
    began: Timestamp,
    /// The time below which this round is a gain. `None` in the first one, whose time says nothing about later ones.
    gain_below: Option<Duration>,
    rounds_without_gain: u8,
}

recorded!(Restore { round });
recorded!(RestoreRound { target, began, gain_below, rounds_without_gain });

impl RestoreRound {
    /// The first round, for a snapshot that ends at `last`.
    const fn begin(last: LogIndex, now: Timestamp) -> Self {
        Self { target: last, began: now, gain_below: None, rounds_without_gain: 0 }
    }

    /// The next round, if this one has ended and took `timeout` or longer: what was committed meanwhile
    /// takes long as well. `None` once the state machine keeps up, or the rounds get no shorter: under steady
    /// writes each of its batches may take that long.
    fn next(
        self,
        applied: LogIndex,
        commit: LogIndex,
        now: Timestamp,
        timeout: Duration,
    ) -> Option<Self> {
        if applied < self.target {
            return Some(self);
        }
        let took = now.since(self.began);
        let mut next = Self { target: commit, began: now, ..self };
        match self.gain_below {
            None => next.gain_below = Some(Duration::MAX),
            Some(below) if took < below => next.gain_below = Some(took - took / GAIN_SHARE),
            Some(_) => next.rounds_without_gain += 1,
        }
        let is_behind = applied < commit && took >= timeout;
        (is_behind && next.rounds_without_gain < ROUNDS_WITHOUT_GAIN_MAX).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp(millis * 1_000_000)
    }

    #[test]
    fn a_restore_ends_once_the_state_machine_keeps_up() {
        let timeout = Duration::from_millis(300);
        let next = |round: RestoreRound, applied, commit, millis| {
            round.next(LogIndex(applied), LogIndex(commit), at(millis), timeout)
        };
        let round = RestoreRound::begin(LogIndex(10), at(0));
        let round = next(round, 9, 50, 1_000).expect("the snapshot is not restored");
        assert!(next(round, 10, 50, 299).is_none(), "the entries after it are few");
        assert!(next(round, 10, 10, 1_000).is_none(), "there are none");
        let round = next(round, 10, 50, 1_000).expect("it took long");
        assert_eq!(round.target, LogIndex(50));
        let round = next(round, 49, 60, 1_200).expect("the next round has not ended");
        assert!(next(round, 50, 60, 1_299).is_none());
        assert!(next(round, 50, 60, 1_300).is_some());
    }

    /// The rounds after the restore until it ends, if each takes so many milliseconds and entries keep arriving.
    fn rounds_with(millis: impl Fn(u64) -> u64) -> Option<u64> {
        let mut restore = Restore::default();
        restore.begin(LogIndex(10), at(0));
        let (mut now, timeout) = (0, Duration::from_millis(300));
        (0..50).find(|&round| {
            now += millis(round);
            restore.on_applied(LogIndex(10 + round), LogIndex(11 + round), at(now), timeout);
            !restore.is_in_progress()
        })
    }

    /// Such a node is no further behind than one that never got a snapshot.
    #[test]
    fn a_restore_ends_once_its_rounds_get_no_shorter() {
        assert_eq!(rounds_with(|_| 350), Some(4));
        assert_eq!(rounds_with(|round| 350 + 100 * round), Some(4));
        let halves = |round: u64| if round == 0 { 400 } else { 512_000 >> round };
        assert_eq!(rounds_with(halves), Some(11), "it gains until a round takes 250 ms");
    }
}
