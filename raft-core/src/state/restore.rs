//! Whether the state machine of this node is restored to a snapshot of the leader.
//!
//! That may take minutes. Meanwhile the log of the node is as long as any other: its entries and its vote
//! count. But the node can serve no request, so that it should neither lead nor be promoted. It refuses
//! requests at once, declines a transfer of the leadership, and leaves elections to others, unless no one
//! else can win.

use core::time::Duration;

use crate::types::{LogIndex, Timestamp};

/// Lasts from the reset of the log until the state machine keeps up with the commit index.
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
}

impl RestoreRound {
    /// The first round, for a snapshot that ends at `last`.
    const fn begin(last: LogIndex, now: Timestamp) -> Self {
        Self { target: last, began: now }
    }

    /// The next round, if this one has ended and took `timeout` or longer: what was committed meanwhile
    /// takes long as well. `None` once the state machine keeps up.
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
        let is_behind = applied < commit && now.since(self.began) >= timeout;
        is_behind.then_some(Self { target: commit, began: now })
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
}
