//! Applied entries whose effect only the log and the memory hold.

use raft_core::{CompactionPolicy, LogIndex};

/// The lowest limits: more frequent snapshots cost more than the entries.
const ENTRIES_MIN: u64 = 1_000;
const BYTES_MIN: u64 = 1 << 20;

/// Counts what was applied since the state machine reported its state as durable or a snapshot was
/// requested. When that exceeds twice what the log keeps anyway, a snapshot is due: the log is
/// compacted up to durable entries only. A state machine that makes its state durable in the background
/// does so before.
#[derive(Debug)]
pub(crate) struct Undurable {
    /// The index that was reported last.
    durable: LogIndex,
    entries: u64,
    bytes: u64,
    entries_max: u64,
    bytes_max: u64,
}

impl Undurable {
    pub(crate) fn new(durable: LogIndex, policy: &CompactionPolicy) -> Self {
        Self {
            durable,
            entries: 0,
            bytes: 0,
            entries_max: policy.kept_entries_max.saturating_mul(2).max(ENTRIES_MIN),
            bytes_max: policy.kept_bytes_max.saturating_mul(2).max(BYTES_MIN),
        }
    }

    /// An entry of this weight is applied.
    pub(crate) const fn add(&mut self, bytes: u64) {
        self.entries += 1;
        self.bytes += bytes;
    }

    /// The state machine reports this index as durable. Returns whether it rose.
    pub(crate) fn on_durable(&mut self, durable: LogIndex) -> bool {
        let rose = durable > self.durable;
        if rose {
            self.durable = durable;
            self.restart();
        }
        rose
    }

    /// Whether a snapshot is due. Then the count begins again.
    pub(crate) const fn take_due(&mut self) -> bool {
        let due = self.entries > self.entries_max || self.bytes > self.bytes_max;
        if due {
            self.restart();
        }
        due
    }

    /// Whether the state machine has reported this entry as durable.
    pub(crate) fn is_durable(&self, index: LogIndex) -> bool {
        index <= self.durable
    }

    const fn restart(&mut self) {
        self.entries = 0;
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without this a state machine in memory would keep its whole log.
    #[test]
    fn a_snapshot_is_due_when_the_log_would_exceed_twice_what_it_keeps() {
        let mut policy = CompactionPolicy::default();
        policy.kept_bytes_max = 1 << 20;
        policy.kept_entries_max = 2_500;
        let mut undurable = Undurable::new(LogIndex(7), &policy);
        assert!(!undurable.on_durable(LogIndex(7)), "it was reported before");
        undurable.add(2 << 20);
        assert!(!undurable.take_due());
        undurable.add(1);
        assert!(undurable.take_due());
        assert!(!undurable.take_due(), "the count has begun again");
        (0..5_000).for_each(|_| undurable.add(1));
        assert!(!undurable.take_due());
        undurable.add(1);
        assert!(undurable.take_due());
        (0..5_001).for_each(|_| undurable.add(1));
        assert!(undurable.on_durable(LogIndex(5_000)));
        assert!(undurable.is_durable(LogIndex(5_000)) && !undurable.is_durable(LogIndex(5_001)));
        assert!(!undurable.take_due(), "the state machine has made its state durable itself");
    }
}
