//! The recent entries, kept in memory within a limit.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::entries::{Entries, count_within};
use crate::entry::Entry;
use crate::recorded::{Decoder, Encoder, Malformed, Recorded, recorded};
use crate::types::LogIndex;

/// The log's newest entries.
#[derive(Clone, Debug)]
pub(super) struct Tail {
    /// Contiguous; none is empty.
    runs: VecDeque<Run>,
    /// The newest entries, which are not shared yet.
    unshared: Vec<Entry>,
    /// The index of the first entry, or of the next one.
    first: LogIndex,
    /// The index of the next entry.
    next: LogIndex,
    /// The weight of all entries.
    bytes: u64,
}

recorded!(Tail { runs, unshared, first, next, bytes });

/// Entries that were appended together.
#[derive(Clone, Debug)]
struct Run {
    first: LogIndex,
    entries: Entries,
    bytes: u64,
}

impl Recorded for Run {
    fn put(&self, to: &mut Encoder) {
        self.entries.put(to);
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let entries = Entries::take(from)?;
        Ok(Self::new(entries.first().ok_or(Malformed)?.index(), entries))
    }
}

impl Run {
    #[inline]
    fn new(first: LogIndex, entries: Entries) -> Self {
        let bytes = weight_of(&entries);
        Self { first, entries, bytes }
    }

    fn next(&self) -> LogIndex {
        self.first + self.entries.len() as u64
    }

    /// Keeps the entries at these indexes, which are within the run.
    fn keep(&mut self, from: LogIndex, next: LogIndex) {
        let part = offset(self.first, from)..offset(self.first, next);
        *self = Self::new(from, self.entries.part(part));
    }
}

impl Tail {
    /// No entries; the next one is `first`.
    pub(super) const fn starting_at(first: LogIndex) -> Self {
        Self { runs: VecDeque::new(), unshared: Vec::new(), first, next: first, bytes: 0 }
    }

    /// The first index that is held, or that of the next entry.
    pub(super) const fn first(&self) -> LogIndex {
        self.first
    }

    /// The weight of the entries that are held.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline]
    pub(super) fn push(&mut self, entry: Entry) {
        assert!(entry.index() == self.next, "the tail holds contiguous entries");
        self.bytes += entry.weight_bytes();
        self.next = self.next.next();
        self.unshared.push(entry);
    }

    /// Appends entries without a copy.
    #[inline]
    pub(super) fn push_all(&mut self, entries: Entries) {
        self.share();
        let Some(first) = entries.first().map(Entry::index) else { return };
        assert!(first == self.next, "the tail holds contiguous entries");
        let run = Run::new(first, entries);
        self.next = run.next();
        self.bytes += run.bytes;
        self.runs.push_back(run);
    }

    /// From now on slices share the entries that were pushed one by one.
    #[inline]
    pub(super) fn share(&mut self) {
        if !self.unshared.is_empty() {
            let first = self.next_of_runs();
            let entries = self.unshared.drain(..).collect();
            self.runs.push_back(Run::new(first, entries));
        }
    }

    /// The index after the last entry that is shared.
    fn next_of_runs(&self) -> LogIndex {
        self.runs.back().map_or(self.first, Run::next)
    }

    /// Drops `from` and everything after it.
    pub(super) fn truncate_from(&mut self, from: LogIndex) {
        self.share();
        while let Some(run) = self.runs.back_mut()
            && run.next() > from
        {
            self.bytes -= run.bytes;
            if run.first < from {
                run.keep(run.first, from);
                self.bytes += run.bytes;
            } else {
                self.runs.pop_back();
            }
        }
        self.next = self.next.min(from);
        self.first = self.first.min(from);
    }

    /// Drops the oldest runs, at most up to `up_to`, while all entries weigh more than `bytes_max`. Whole
    /// runs: the memory of one is free when nothing refers to any of its entries.
    pub(super) fn shrink(&mut self, up_to: LogIndex, bytes_max: u64) {
        while self.bytes > bytes_max
            && let Some(run) = self.runs.front()
            && run.next() <= up_to.next()
        {
            self.bytes -= run.bytes;
            self.first = run.next();
            self.runs.pop_front();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.runs.shrink_to_fit();
        self.unshared.shrink_to_fit();
    }

    /// Drops every entry up to `up_to`; the next one that is pushed follows `up_to` or the last.
    pub(super) fn drop_to(&mut self, up_to: LogIndex) {
        self.share();
        self.shrink(up_to, 0);
        if let Some(run) = self.runs.front_mut()
            && run.first <= up_to
        {
            self.bytes -= run.bytes;
            run.keep(up_to.next(), run.next());
            self.bytes += run.bytes;
        }
        self.first = self.first.max(up_to.next());
        self.next = self.next.max(self.first);
    }

    /// The position of the run that holds the entry at `index`; the number of runs if it is not shared
    /// yet. Nearly always it is one of the newest.
    #[inline]
    fn run_with(&self, index: LogIndex) -> usize {
        const NEWEST: usize = 8;
        let count = self.runs.len();
        if !self.unshared.is_empty() && index >= self.next_of_runs() {
            return count;
        }
        let mut newest = (0..count).rev().take(NEWEST);
        let found = newest.find(|&at| self.runs[at].first <= index);
        found.unwrap_or_else(|| self.runs.partition_point(|run| run.next() <= index))
    }

    /// The entries from `from` to `last` within both limits; at least one if any is held. They are
    /// shared if they were appended together, and copied otherwise; their commands are always shared.
    #[inline]
    pub(super) fn slice(
        &self,
        from: LogIndex,
        last: LogIndex,
        entries_max: usize,
        bytes_max: u64,
    ) -> Entries {
        assert!(from >= self.first, "only entries in the tail are requested");
        // Nearly always the caller wants exactly the newest run, or at a follower the one before it.
        let likely = match self.runs.back() {
            Some(newest) if newest.first > from => self.runs.get(self.runs.len().saturating_sub(2)),
            newest => newest,
        };
        if let Some(run) = likely
            && (run.first, run.next()) == (from, last.next())
            && run.bytes <= bytes_max
            && run.entries.len() <= entries_max
        {
            return run.entries.clone();
        }
        self.search_slice(from, last, entries_max, bytes_max)
    }

    /// As [`Self::slice`], for any entries.
    #[inline(never)]
    fn search_slice(
        &self,
        from: LogIndex,
        last: LogIndex,
        entries_max: usize,
        bytes_max: u64,
    ) -> Entries {
        let next = last.next().min(self.next);
        if from >= next {
            return Entries::new();
        }
        let at = self.run_with(from);
        match self.runs.get(at) {
            Some(run) if next <= run.next() => {
                let (start, end) = (offset(run.first, from), offset(run.first, next));
                let fits = run.bytes <= bytes_max && end - start <= entries_max;
                let wanted = &run.entries[start..end];
                let count =
                    if fits { wanted.len() } else { count_within(wanted, entries_max, bytes_max) };
                run.entries.part(start..start + count)
            }
            Some(_) | None => {
                let runs = self.runs.range(at.min(self.runs.len())..);
                let held = runs.flat_map(|run| &run.entries).chain(&self.unshared);
                let skip = offset(
                    self.runs.get(at).map_or_else(|| self.next_of_runs(), |r| r.first),
                    from,
                );
                let wanted = held.skip(skip).take(offset(from, next));
                let count = count_within(wanted.clone(), entries_max, bytes_max);
                wanted.take(count).cloned().collect()
            }
        }
    }
}

#[inline]
fn weight_of(entries: &[Entry]) -> u64 {
    entries.iter().map(Entry::weight_bytes).sum()
}

fn offset(from: LogIndex, index: LogIndex) -> usize {
    usize::try_from(index.distance_from(from)).expect("the entries are in memory")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::prng::Prng;
    use crate::types::{LogId, Term};

    /// An entry that differs from every other one.
    fn entry(index: LogIndex, unique: u64) -> Entry {
        let length = usize::try_from(unique % 50).expect("a small number");
        Entry::command(LogId::new(Term(unique), index), Bytes::from(alloc::vec![7; length]))
    }

    /// The tail as a plain list: the first index, and the entries.
    struct Model(LogIndex, Vec<Entry>);

    impl Model {
        fn next(&self) -> LogIndex {
            self.0 + self.1.len() as u64
        }

        fn slice(
            &self,
            from: LogIndex,
            last: LogIndex,
            entries_max: usize,
            bytes_max: u64,
        ) -> &[Entry] {
            let end = offset(self.0, last.next()).min(self.1.len());
            let wanted = &self.1[offset(self.0, from).min(end)..end];
            let mut count = wanted.len().min(entries_max);
            while count > 1 && weight_of(&wanted[..count]) > bytes_max {
                count -= 1;
            }
            &wanted[..count]
        }
    }

    fn change(prng: &mut Prng, unique: u64, tail: &mut Tail, model: &mut Model) {
        let held = model.1.len() as u64;
        let any = model.0 + prng.below(held + 1);
        match prng.below(8) {
            0..=2 => {
                let new = entry(model.next(), unique);
                model.1.push(new.clone());
                tail.push(new);
            }
            3 => tail.share(),
            4 | 5 => {
                let next = model.next();
                let new: Entries = (0..prng.below(9)).map(|at| entry(next + at, unique)).collect();
                model.1.extend(new.iter().cloned());
                tail.push_all(new);
            }
            6 => {
                model.1.truncate(offset(model.0, any));
                tail.truncate_from(any);
            }
            _ => {
                model.1.drain(..offset(model.0, any));
                model.0 = any;
                tail.drop_to(any.previous());
            }
        }
    }

    /// However the entries were appended, the tail behaves like one list.
    #[test]
    fn random_changes_and_slices_equal_those_of_a_list() {
        for seed in 0..300 {
            let mut prng = Prng::new(seed);
            let mut model = Model(LogIndex(5), Vec::new());
            let mut tail = Tail::starting_at(LogIndex(5));
            for unique in 1..200 {
                change(&mut prng, unique, &mut tail, &mut model);
                assert_eq!(
                    (tail.first(), tail.bytes()),
                    (model.0, weight_of(&model.1)),
                    "seed {seed}"
                );
                let from = model.0 + prng.below(model.1.len() as u64 + 1);
                let last = from + prng.below(20);
                let entries_max = 1 + usize::try_from(prng.below(12)).expect("a small number");
                let bytes_max = prng.below(1500);
                let slice = tail.slice(from, last, entries_max, bytes_max);
                let expected = model.slice(from, last, entries_max, bytes_max);
                assert_eq!(slice.as_slice(), expected, "seed {seed}, from {from} to {last}");
            }
        }
    }

    #[test]
    fn entries_within_the_limit_are_kept() {
        let mut tail = Tail::starting_at(LogIndex(1));
        for index in [1, 2] {
            tail.push(entry(LogIndex(index), 1));
            tail.share();
        }
        let bytes = tail.bytes();
        tail.shrink(LogIndex(2), bytes);
        assert_eq!(tail.first(), LogIndex(1));
        tail.shrink(LogIndex(2), bytes - 1);
        assert_eq!(tail.first(), LogIndex(2));
    }

    #[test]
    fn entries_that_were_appended_together_are_not_copied() {
        let mut tail = Tail::starting_at(LogIndex(1));
        (1..=4).for_each(|index| tail.push(entry(LogIndex(index), 1)));
        tail.share();
        let slice = |from, last| tail.slice(LogIndex(from), LogIndex(last), 9, u64::MAX);
        assert!(core::ptr::eq(&raw const slice(1, 4)[2], &raw const slice(3, 4)[0]));
    }
}
