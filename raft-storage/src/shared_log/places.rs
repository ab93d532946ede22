//! Which records have the durable entries of a group.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{Entry, LogIndex, Persist};

use super::record::RecordPlace;

/// The places of one incarnation of a group, shared by the log and its readers.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedPlaces(Arc<Mutex<Places>>);

/// The places of the entries of a group.
#[derive(Debug, Default)]
pub(super) struct Places {
    /// Ascending, without overlaps. They have gaps only during a recovery.
    runs: VecDeque<Run>,
    /// The sum of the bytes of the runs.
    bytes: u64,
    /// How often entries were removed from the end. While it stays the same, no index gets another entry.
    truncations: u64,
}

/// Contiguous entries in one record, which may have others as well.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) first: LogIndex,
    /// Not before `first`.
    pub(super) last: LogIndex,
    pub(super) record: LogIndex,
    /// The size of the record, divided evenly among its entries.
    pub(super) bytes: u64,
}

/// What a record changes in the places of its group.
#[derive(Clone, Copy, Debug)]
pub(super) enum Update {
    /// Removes the entries up to this one.
    Compact(LogIndex),
    /// Removes all entries.
    Clear,
    /// Replaces all entries from the first of the run on.
    Append(Run),
    /// Gives the entries of the run another place.
    Move(Run),
}

impl SharedPlaces {
    /// No update panics, so the places are consistent after a panic under the lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, Places> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Places {
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn truncations(&self) -> u64 {
        self.truncations
    }

    /// The runs that end at or after an index.
    pub(super) fn runs_from(&self, index: LogIndex) -> impl Iterator<Item = Run> {
        self.runs.range(self.runs.partition_point(|run| run.last < index)..).copied()
    }

    /// Whether exactly the entries after `base` up to `last` have a place.
    pub(super) fn cover(&self, base: LogIndex, last: LogIndex) -> bool {
        let follow = |previous: LogIndex, run: &Run| {
            (run.first.distance_from(previous) == 1).then_some(run.last)
        };
        self.runs.iter().try_fold(base, follow) == Some(last)
    }

    pub(super) fn apply(&mut self, update: Update) {
        match update {
            Update::Compact(up_to) => self.replace(LogIndex::ZERO, up_to, None),
            Update::Clear => {
                *self = Self { truncations: self.truncations + 1, ..Self::default() };
            }
            Update::Append(run) if self.runs.back().is_none_or(|back| back.last < run.first) => {
                self.bytes += run.bytes;
                self.runs.push_back(run);
            }
            Update::Append(run) => {
                self.truncations += 1;
                self.replace(run.first, LogIndex(u64::MAX), Some(run));
            }
            Update::Move(run) => self.replace(run.first, run.last, Some(run)),
        }
    }

    /// Replaces the places from `first` to `last` by a run within that range, or by none.
    fn replace(&mut self, first: LogIndex, last: LogIndex, new: Option<Run>) {
        let start = self.runs.partition_point(|run| run.last < first);
        let end = self.runs.partition_point(|run| run.first <= last);
        let before = self.runs.range(start..end).next().filter(|run| run.first < first);
        let before = before.map(|run| run.part(run.first, first.previous()));
        let after = self.runs.range(start..end).next_back().filter(|run| run.last > last);
        let after = after.map(|run| run.part(last.next(), run.last));
        self.bytes -= self.runs.drain(start..end).map(|run| run.bytes).sum::<u64>();
        for run in [after, new, before].into_iter().flatten() {
            self.bytes += run.bytes;
            self.runs.insert(start, run);
        }
        // A group that was busy once must not keep that memory.
        if self.runs.len() < self.runs.capacity() / 4 {
            self.runs.shrink_to(self.runs.len() * 2);
        }
    }
}

impl Run {
    /// All entries of a record; `None` if it has none.
    pub(super) fn of(entries: &[Entry], record: RecordPlace) -> Option<Self> {
        let (first, last) = (entries.first()?.index(), entries.last()?.index());
        Some(Self { first, last, record: record.index, bytes: record.bytes })
    }

    /// The entries of this run among those of its record; `None` if some are missing.
    pub(super) fn select<'a>(&self, entries: &'a [Entry]) -> Option<&'a [Entry]> {
        let first = entries.first()?.index().get();
        let offset = |index: LogIndex| usize::try_from(index.get().checked_sub(first)?).ok();
        entries.get(offset(self.first)?..=offset(self.last)?)
    }

    /// The entries from `first` to `last`, which are in this run.
    pub(super) fn part(&self, first: LogIndex, last: LogIndex) -> Self {
        let count = |first, last: LogIndex| u128::from(last.distance_from(first)) + 1;
        let bytes = u128::from(self.bytes) * count(first, last) / count(self.first, self.last);
        Self { first, last, record: self.record, bytes: bytes.try_into().unwrap_or(self.bytes) }
    }
}

impl Update {
    /// What a persist in this record changes. A truncation always comes with the entry that replaces it.
    pub(super) fn of_change(change: &Persist, record: RecordPlace) -> impl Iterator<Item = Self> {
        let reset = change.reset.as_ref().map(|reset| {
            if reset.keeps_later_entries { Self::Compact(reset.base.index) } else { Self::Clear }
        });
        reset.into_iter().chain(Run::of(&change.entries, record).map(Self::Append))
    }
}
