//! What the entries from before a restart weigh.
//!
//! A log store returns no sizes when it is opened, so the core counts each of these entries with the same estimate. That
//! is several times too much for small commands, and far too little for large ones. The entries that a stream keeps are
//! therefore read once, and its budget is corrected by the difference.

use raft_core::{Entry, LogIndex, Node, Retention};

/// The recovered entries, and the weight of those that were read.
#[derive(Debug)]
pub(super) struct RecoveredWeight {
    last: LogIndex,
    /// What the core counts for each.
    estimate_bytes: u64,
    /// The entries in `(after, read_to]` were read, and weigh `bytes`.
    after: LogIndex,
    read_to: LogIndex,
    bytes: u64,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    Done,
    ReadDue,
    Reading,
}

impl RecoveredWeight {
    /// For a core that has not made a step.
    pub(super) fn of(core: &Node) -> Self {
        let last = core.last_log().index;
        let entries = last.distance_from(core.log_base().index);
        let estimate_bytes = core.status().log_bytes.checked_div(entries).unwrap_or(0);
        Self {
            last,
            estimate_bytes,
            after: last,
            read_to: last,
            bytes: 0,
            progress: Progress::Done,
        }
    }

    /// The first and the last entry to read next for these holds, if any are. Reading ends beyond the largest budget.
    pub(super) fn next_read(
        &mut self,
        holds: &[Retention],
        base: LogIndex,
    ) -> Option<(LogIndex, LogIndex)> {
        if self.progress == Progress::Reading {
            return None;
        }
        let limited = holds.iter().filter(|it| it.after >= base && it.bytes_max < u64::MAX);
        if let Some(after) = limited.clone().map(|it| it.after).min().filter(|it| *it < self.after)
        {
            (self.after, self.read_to, self.bytes) = (after, after, 0);
            self.progress = Progress::ReadDue;
        }
        let reads = self.progress == Progress::ReadDue
            && (base..self.last).contains(&self.read_to)
            && limited.map(|it| it.bytes_max).max() >= Some(self.bytes);
        self.progress = if reads { Progress::Reading } else { Progress::Done };
        reads.then(|| (self.read_to.next(), self.last))
    }

    /// The result of that read. It is empty if the entries were removed meanwhile.
    pub(super) fn on_read(&mut self, entries: &[Entry]) {
        self.bytes += entries.iter().map(Entry::weight_bytes).sum::<u64>();
        self.read_to = entries.last().map_or(self.read_to, Entry::index);
        self.progress = if entries.is_empty() { Progress::Done } else { Progress::ReadDue };
    }

    /// The hold in the weights of the core. Recovered entries count with the average of those that were read, and are
    /// kept until that is known.
    pub(super) fn correct(&self, hold: Retention) -> Retention {
        if hold.after >= self.last || hold.bytes_max == u64::MAX {
            return hold;
        }
        if self.progress != Progress::Done {
            return Retention { bytes_max: u64::MAX, ..hold };
        }
        let entries = u128::from(self.last.distance_from(hold.after));
        let read = u128::from(self.read_to.distance_from(self.after));
        let Some(real) = (entries * u128::from(self.bytes)).checked_div(read) else { return hold };
        let estimated = entries * u128::from(self.estimate_bytes);
        let bytes_max = (u128::from(hold.bytes_max) + estimated).saturating_sub(real);
        Retention { bytes_max: u64::try_from(bytes_max).unwrap_or(u64::MAX), ..hold }
    }
}
