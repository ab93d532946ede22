//! Writing the log.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;

use raft_core::ports::StoreError;
use raft_core::{BrokenMark, Entry, LogId, LogIndex, Membership, Persist};

use super::batch::{BatchWriter, Head};
use super::options::FileLogOptions;
use super::segment::{Segment, lacks_space};
use super::shared::Shared;
use crate::change::{BaseRecord, Change};
use crate::outline::LogOutline;
use crate::shared_log::entries_in;
use crate::summary::LogSummary;

/// A segment is full when it has less than this left, or than a quarter of a small one. A larger batch
/// makes the file grow.
const RESERVE_BYTES: u64 = 1 << 20;
/// A segment grows by this many zeros beyond a batch, or by a quarter of a small one. The syncs of the batches
/// that overwrite them write no metadata of the file system.
const GROWTH_BYTES: u64 = 256 << 10;
/// A batch is large from this size on, or with so many bytes for each entry.
const LARGE_BATCH_BYTES: u64 = GROWTH_BYTES / 2;
const LARGE_ENTRY_BYTES: u64 = 8 << 10;
/// No zeros follow so many batches from a large one on: the next large one would be written to the disk twice.
const BATCHES_WITHOUT_ZEROS: u64 = 16;

/// The log as the writer needs it.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) options: FileLogOptions,
    pub(super) outline: LogOutline,
    /// All memberships in the log, ascending, and the newest at or before the base.
    pub(super) memberships: Vec<(LogIndex, Membership)>,
    pub(super) broken: Option<BrokenMark>,
    /// The sequence number of the next batch.
    pub(super) sequence: u64,
    /// The segments of the log, oldest first. The last one is written.
    pub(super) segments: VecDeque<Arc<Segment>>,
    /// Where the next batch begins in the last segment, in bytes.
    pub(super) offset: u64,
    /// The length of the last segment's file.
    pub(super) file_bytes: u64,
    /// The sequence number of the first batch that zeros may follow.
    pub(super) zeros_from: u64,
    /// Segments that hold no part of the log, the longest unused one first.
    pub(super) unused: VecDeque<Segment>,
    /// The number of the next file.
    pub(super) next_number: u64,
    /// A compaction that is not on disk yet. No segment may be written again before that.
    pub(super) compacted: Option<BaseRecord>,
    pub(super) writer: BatchWriter,
}

impl Log {
    /// Makes all of the changes durable, or none.
    pub(super) fn persist(
        &mut self,
        shared: &Shared,
        changes: &[Persist],
    ) -> Result<(), StoreError> {
        let reserve_bytes = RESERVE_BYTES.min(self.options.segment_bytes / 4);
        if self.offset + reserve_bytes > self.options.segment_bytes {
            self.begin_segment(shared)?;
        }
        let durable_last = self.outline.terms.last().index;
        changes.iter().try_for_each(|change| self.outline.admit(change))?;
        let change = Change::merge(changes, durable_last);
        if change.is_empty() {
            return Ok(());
        }
        let head = Head::Change {
            base: change.base.clone().or_else(|| self.compacted.take()),
            truncate_from: change.truncate_from,
            hard_state: change.hard_state,
            broken: change.broken.cloned(),
            is_fixed: false,
            first: change.entries.first().map_or(LogIndex::ZERO, |entry| entry.index()),
        };
        self.compacted = None;
        self.write(shared, &head, &change)?;
        self.writer.release_large_buffer();
        change.update_memberships(&mut self.memberships);
        self.broken = change.broken.cloned().or_else(|| self.broken.take());
        self.release(shared);
        Ok(())
    }

    /// Removes the broken mark.
    pub(super) fn mark_fixed(&mut self, shared: &Shared) -> Result<Option<BrokenMark>, StoreError> {
        self.write_head(shared, None, true)?;
        Ok(self.broken.take())
    }

    /// Removes every file that has no entry of the log. It does not wait for the next persist: a node that lacks space may
    /// make none.
    pub(super) fn release_spare_space(&mut self, shared: &Shared) -> Result<(), StoreError> {
        self.remove_unused(shared, 0);
        if let Some(base) = self.compacted.take() {
            self.write_head(shared, Some(base), false)?;
        }
        self.release(shared);
        self.remove_unused(shared, 0);
        let terms = &self.outline.terms;
        if terms.base() == terms.last() && self.file_bytes > 2 * self.growth_bytes() {
            self.begin_segment(shared)?;
            self.release(shared);
            self.remove_unused(shared, 0);
        }
        Ok(())
    }

    /// Makes an entry of the log its base: in memory at once, on disk with the next persist.
    pub(super) fn compact(&mut self, shared: &Shared, up_to: LogId) -> Result<(), StoreError> {
        if !self.outline.may_compact(up_to)? {
            return Ok(());
        }
        let newest = self.memberships.partition_point(|&(index, _)| index <= up_to.index);
        let membership = self.memberships[..newest].last().cloned();
        self.memberships.drain(..newest.saturating_sub(1));
        self.outline.terms.compact(up_to.index);
        self.compacted = Some(BaseRecord { base: up_to, membership });
        shared.index().set_base(up_to.index);
        Ok(())
    }

    /// Writes a batch without entries.
    fn write_head(
        &mut self,
        shared: &Shared,
        base: Option<BaseRecord>,
        is_fixed: bool,
    ) -> Result<(), StoreError> {
        let head = Head::Change {
            base,
            truncate_from: None,
            hard_state: None,
            broken: None,
            is_fixed,
            first: LogIndex::ZERO,
        };
        self.write(shared, &head, &Change::default())
    }

    /// Writes a batch with one sync, and then shows its entries to readers.
    fn write(
        &mut self,
        shared: &Shared,
        head: &Head,
        change: &Change<'_>,
    ) -> Result<(), StoreError> {
        let (entries, growth_bytes) = (change.entries.iter().copied(), self.growth_bytes());
        let batch = self.writer.encode(shared.mark, self.sequence, head, entries)?;
        let segment = self.segments.back().expect("a recovered log has a segment");
        let end = self.offset + batch.len_bytes;
        if is_large(shared, &change.entries, batch.len_bytes) {
            self.zeros_from = self.sequence + BATCHES_WITHOUT_ZEROS;
        }
        batch.write(segment, self.offset)?;
        // The segments of a longer log are removed again: zeros would double what is written.
        let is_kept = self.segments.len() <= self.options.segments_min;
        if end > self.file_bytes && is_kept && self.sequence >= self.zeros_from {
            self.file_bytes = (end + growth_bytes).min(self.options.segment_bytes);
            match segment.write_zeros(end, self.file_bytes) {
                Err(error) if lacks_space(&error) => self.file_bytes = segment.len_bytes()?,
                written => written?,
            }
        }
        segment.sync()?;
        shared.last_sync.record(self.sequence)?;
        let mut index = shared.index();
        if let Some(from) = change.truncate_from {
            index.truncate(from);
        }
        if let Some(last) = change.entries.last() {
            index.append(segment, self.offset, batch.runs, last.index());
        }
        if let Some(record) = &change.base {
            index.set_base(record.base.index);
        }
        (self.offset, self.file_bytes) = (end, self.file_bytes.max(end));
        self.sequence += 1;
        Ok(())
    }

    fn growth_bytes(&self) -> u64 {
        GROWTH_BYTES.min(self.options.segment_bytes / 4)
    }

    /// Continues the log in another segment, unless the disk has no space for one. The last file may still have room for a
    /// vote, or for the new base that frees the others.
    fn begin_segment(&mut self, shared: &Shared) -> Result<(), StoreError> {
        let segment = match self.unused.pop_front() {
            Some(segment) => segment,
            None => {
                self.next_number += 1;
                match Segment::create(&shared.segments, self.next_number - 1) {
                    Err(error) if lacks_space(&error) => return Ok(()),
                    created => created?,
                }
            }
        };
        let head = Head::Beginning {
            summary: LogSummary::of(&self.outline.terms, &self.memberships),
            hard_state: self.outline.hard_state,
            broken: self.broken.clone(),
        };
        let batch = self.writer.encode(shared.mark, self.sequence, &head, iter::empty())?;
        match batch.write(&segment, 0) {
            Err(error) if lacks_space(&error) => {
                segment.remove();
                return Ok(());
            }
            written => written?,
        }
        segment.sync()?;
        // The summary contains the new base.
        self.compacted = None;
        let written_bytes = batch.len_bytes;
        if let Some(full) = self.segments.back() {
            // Without a sync: it only shows the loss of the next segment.
            let batch =
                self.writer.encode(shared.mark, self.sequence, &Head::End, iter::empty())?;
            match batch.write(full, self.offset) {
                Err(error) if lacks_space(&error) => {}
                written => written?,
            }
        }
        self.file_bytes = segment.len_bytes()?;
        self.segments.push_back(Arc::new(segment));
        self.offset = written_bytes;
        self.sequence += 1;
        Ok(())
    }

    /// Frees the segments without an entry of the log. The base on disk is the one in memory.
    fn release(&mut self, shared: &Shared) {
        while self.segments.len() > 1
            && let Some(oldest) = self.segments.pop_front()
        {
            // The index and readers hold references to the segments that they need.
            match Arc::try_unwrap(oldest) {
                Ok(segment) => self.unused.push_back(segment),
                Err(oldest) => {
                    self.segments.push_front(oldest);
                    break;
                }
            }
        }
        let kept = self.options.segments_min.saturating_sub(self.segments.len()).max(1);
        self.remove_unused(shared, kept);
    }

    /// Removes all but `kept` of the unused segments.
    fn remove_unused(&mut self, shared: &Shared, kept: usize) {
        let surplus = ..self.unused.len().saturating_sub(kept);
        let paths: Vec<_> = self.unused.range(surplus).map(|it| it.path().to_owned()).collect();
        let _space = shared.removals.before_removal(&paths);
        self.unused.drain(surplus).for_each(Segment::remove);
    }
}

/// Whether a batch of these entries is large. An entry of a host's log is a record, which holds all that one group has appended:
/// many small commands must not count as a large one, or each sync of a busy group would also write the size of the file.
fn is_large(shared: &Shared, entries: &[&Entry], batch_bytes: u64) -> bool {
    let count_max = batch_bytes / LARGE_ENTRY_BYTES;
    let count = |entry: &&Entry| {
        let of_group = shared.is_of_host.then(|| entries_in(entry, count_max + 1)).flatten();
        of_group.unwrap_or(1).max(1)
    };
    let has_few_entries = || entries.iter().map(count).sum::<u64>() <= count_max;
    batch_bytes >= LARGE_BATCH_BYTES
        || (entries.len().max(1) as u64 <= count_max && has_few_entries())
}
