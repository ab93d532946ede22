//! Where the durable entries of a log are.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft_core::{Entry, LogIndex};

use super::batch::FrameRun;
use super::segment::Segment;

/// The places of all entries after the base. Holds a reference to each segment with such an entry.
#[derive(Debug, Default)]
pub(super) struct Index {
    base: LogIndex,
    /// The index after the last entry.
    end: LogIndex,
    /// Ascending. The entries of a run end where the next one begins: its last frames may have been
    /// truncated.
    runs: VecDeque<Run>,
    /// The entries that replace damaged frames. Each of those frames is a run of its own.
    pub(super) substitutes: BTreeMap<LogIndex, Entry>,
}

/// Frames that are read together.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) first: LogIndex,
    pub(super) segment: Arc<Segment>,
    /// Where the frames begin and end in the segment, in bytes.
    pub(super) from: u64,
    pub(super) to: u64,
    /// Whether its last frames were truncated.
    is_cut: bool,
    pub(super) is_damaged: bool,
}

impl Index {
    /// The index of a log from `base` to `last`, before the places of its entries are known.
    pub(super) const fn without_places(base: LogIndex, last: LogIndex) -> Self {
        Self { base, end: last.next(), runs: VecDeque::new(), substitutes: BTreeMap::new() }
    }

    pub(super) const fn base(&self) -> LogIndex {
        self.base
    }

    /// The first entry that has a place, or the next one.
    pub(super) fn first(&self) -> LogIndex {
        self.runs.front().map_or(self.end, |run| run.first)
    }

    /// Removes this entry and all after it.
    pub(super) fn truncate(&mut self, from: LogIndex) {
        while self.runs.back().is_some_and(|run| run.first >= from) {
            self.runs.pop_back();
        }
        if from < self.end {
            self.end = from;
            if let Some(last) = self.runs.back_mut() {
                last.is_cut = true;
            }
        }
    }

    /// Adds the frames of a batch that begins at this byte of a segment. `last` is their last entry.
    pub(super) fn append(
        &mut self,
        segment: &Arc<Segment>,
        batch_at: u64,
        frames: &[FrameRun],
        last: LogIndex,
    ) {
        let place = |run: &FrameRun| Run {
            first: run.first,
            segment: Arc::clone(segment),
            from: batch_at + run.from as u64,
            to: batch_at + run.to as u64,
            is_cut: false,
            is_damaged: false,
        };
        if !frames.is_empty() {
            self.runs.extend(frames.iter().map(place));
            self.end = last.next();
        }
    }

    /// Replaces the last run, which is one damaged frame.
    pub(super) fn replace_last(&mut self, substitute: Entry) {
        self.runs.back_mut().expect("the caller has appended the frame").is_damaged = true;
        self.substitutes.insert(substitute.index(), substitute);
    }

    /// Removes every entry up to the new base.
    pub(super) fn set_base(&mut self, base: LogIndex) {
        self.base = base;
        while self.runs.get(1).is_some_and(|next| next.first <= base.next()) {
            self.runs.pop_front();
        }
        // The log may have been long, for a follower that was down.
        self.runs.shrink_to(4 * self.runs.len().max(1 << 10));
        if self.end <= base.next() {
            *self = Self::without_places(base, base);
        }
    }

    /// The runs from the one with `from` on, each with the index after its last entry, until they hold
    /// `bytes_max` bytes or reach `last`.
    pub(super) fn covering(
        &self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Vec<(Run, LogIndex)> {
        let mut found = Vec::new();
        let mut bytes = 0;
        let start = self.runs.partition_point(|run| run.first <= from).saturating_sub(1);
        for (at, run) in self.runs.iter().enumerate().skip(start) {
            if run.first > last || bytes >= bytes_max.max(1) {
                break;
            }
            // Of other runs some frames are not returned.
            if run.first >= from && !run.is_cut {
                bytes += run.to - run.from;
            }
            let end = self.runs.get(at + 1).map_or(self.end, |next| next.first);
            found.push((run.clone(), end));
        }
        found
    }
}
