//! Committed entries that a follower applies together.
//!
//! With one writer, each append tells a follower that the entry before it is committed. To apply that entry alone costs
//! two switches between threads and a flush. While nobody waits for it at this node, it can wait for the next ones.

use std::time::Duration;

use raft_core::{Entry, LogIndex, Node, RoleKind, Timestamp};

/// With entries of this weight the cost of a batch is small beside theirs.
const BYTES_MAX: u64 = 32 << 10;

/// The entries that the core has dispatched, and the applier does not know yet.
#[derive(Debug)]
pub(super) struct NextApply {
    delay_max: Duration,
    waiting: Option<Waiting>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    until: Timestamp,
    last: LogIndex,
    bytes: u64,
}

/// How far the log of a node is.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogProgress {
    role: RoleKind,
    committed: LogIndex,
    persisted: LogIndex,
    last: LogIndex,
}

impl LogProgress {
    pub(super) fn of(core: &Node) -> Self {
        let (committed, persisted) = (core.commit_index(), core.persisted_index());
        Self { role: core.role(), committed, persisted, last: core.last_log().index }
    }
}

impl NextApply {
    pub(super) const fn new(delay_max: Duration) -> Self {
        Self { delay_max, waiting: None }
    }

    /// The core has dispatched these entries.
    pub(super) fn add(&mut self, entries: &[Entry], now: Timestamp) {
        let Some(last) = entries.last().map(Entry::index) else { return };
        if self.delay_max.is_zero() {
            return;
        }
        let until = now.after(self.delay_max);
        let waiting = self.waiting.get_or_insert(Waiting { until, last, bytes: 0 });
        waiting.last = last;
        waiting.bytes += entries.iter().map(Entry::weight_bytes).sum::<u64>();
    }

    /// Whether there are entries, and they may wait for the next cycle. No timer is set for them: a later entry is not
    /// committed yet, so the leader sends another message, with its next heartbeat at the latest.
    pub(super) fn may_wait(&self, log: LogProgress, now: Timestamp) -> bool {
        self.waiting.is_some_and(|waiting| {
            log.role == RoleKind::Follower
                && log.committed < log.last
                // Otherwise the core dispatches no more until these are applied.
                && waiting.last >= log.committed.min(log.persisted)
                && waiting.bytes < BYTES_MAX
                && now < waiting.until
        })
    }

    /// The applier has the entries.
    pub(super) const fn clear(&mut self) {
        self.waiting = None;
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogId, Term};

    use super::*;

    const DELAY: Duration = Duration::from_millis(5);
    const START: Timestamp = Timestamp(1_000);
    const STEADY: LogProgress = LogProgress {
        role: RoleKind::Follower,
        committed: LogIndex(7),
        persisted: LogIndex(7),
        last: LogIndex(9),
    };

    fn entry(index: u64, bytes: usize) -> [Entry; 1] {
        [Entry::command(LogId::new(Term(1), LogIndex(index)), vec![0; bytes].into())]
    }

    #[test]
    fn entries_wait_only_at_a_follower_that_keeps_up_and_expects_another_commit() {
        let mut next = NextApply::new(DELAY);
        assert!(!next.may_wait(STEADY, START));
        next.add(&entry(7, 10), START);
        assert!(next.may_wait(STEADY, START));
        assert!(next.may_wait(LogProgress { committed: LogIndex(8), ..STEADY }, START));
        for log in [
            LogProgress { role: RoleKind::Leader, ..STEADY },
            LogProgress { role: RoleKind::PreCandidate, ..STEADY },
            LogProgress { last: LogIndex(7), ..STEADY },
            LogProgress { committed: LogIndex(8), persisted: LogIndex(8), ..STEADY },
        ] {
            assert!(!next.may_wait(log, START), "{log:?}");
        }
    }

    #[test]
    fn wait_is_bounded_by_the_delay_of_the_first_entry_and_by_the_bytes() {
        let mut next = NextApply::new(DELAY);
        next.add(&entry(6, 20 << 10), START);
        next.add(&entry(7, 10), START.after(DELAY / 2));
        assert!(next.may_wait(STEADY, START.after(DELAY / 2)));
        assert!(!next.may_wait(STEADY, START.after(DELAY)));
        next.add(&entry(7, 20 << 10), START);
        assert!(!next.may_wait(STEADY, START));
        next.clear();
        next.add(&entry(7, 20 << 10), START.after(DELAY));
        assert!(next.may_wait(STEADY, START.after(DELAY)));

        let mut never = NextApply::new(Duration::ZERO);
        never.add(&entry(7, 10), START);
        assert!(!never.may_wait(STEADY, START));
    }
}
