//! Freeing the space of the oldest records.

use std::collections::BTreeMap;

use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{Entry, GroupId, LogId, LogIndex};

use super::batch::TERM;
use super::contents::Contents;
use super::options::SharedLogOptions;
use super::read::read_records;
use super::record::{Head, Record, damaged};

/// A step reads at least this much, or a quarter of a small slack.
const STEP_BYTES_MIN: u64 = 256 << 10;
/// A step reads so many times what the groups have written with the last batch.
const PACE: u64 = 4;
/// With less, the fillers of the steps could cause further steps without end.
const SLACK_BYTES_MIN: u64 = 1 << 10;
/// A record of copies ends with the entry that reaches this weight: a reader of one entry reads all of it.
const COPY_BYTES_MAX: u64 = 64 << 10;
/// On a disk that is low on space, the unneeded records may take this fraction of what they usually may.
const LOW_SPACE_PARTS: u64 = 32;

/// The free space of the disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) bytes: u64,
    pub(super) is_low: bool,
}

/// How far the records are cleaned.
#[derive(Debug)]
pub(super) struct Cleaner {
    pub(super) room: Room,
    slack_bytes: u64,
    /// No record up to this one is needed once the staged records are durable.
    cleaned: LogIndex,
    /// The records after the base of the store up to `cleaned`.
    cleaned_bytes: u64,
    /// The durable records after `cleaned`.
    uncleaned_bytes: u64,
    /// The staged records that cleaning has caused.
    staged_bytes: u64,
    /// The other records of the last batch. With copies counted, each step would be larger than the last.
    written_bytes: u64,
    copied_bytes: u64,
}

impl Cleaner {
    /// For a store with this base, and records of this size after it.
    pub(super) fn new(options: SharedLogOptions, base: LogIndex, stored_bytes: u64) -> Self {
        Self {
            slack_bytes: options.slack_bytes.max(SLACK_BYTES_MIN),
            room: Room { bytes: u64::MAX, is_low: false },
            cleaned: base,
            cleaned_bytes: 0,
            uncleaned_bytes: stored_bytes,
            staged_bytes: 0,
            written_bytes: 0,
            copied_bytes: 0,
        }
    }

    pub(super) const fn stored_bytes(&self) -> u64 {
        self.cleaned_bytes + self.uncleaned_bytes
    }

    pub(super) const fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    /// Counts a batch that is durable.
    pub(super) const fn on_sync(&mut self, batch_bytes: u64) {
        self.uncleaned_bytes += batch_bytes;
        self.written_bytes = batch_bytes - self.staged_bytes;
        self.staged_bytes = 0;
    }

    /// Takes one step. Nothing may be staged.
    pub(super) fn step(
        &mut self,
        contents: &mut Contents,
        store: &mut dyn LogStore,
        reader: &mut dyn LogReader,
    ) -> Result<(), StoreError> {
        assert!(contents.batch.is_empty(), "copies are the first records of their batch");
        let mut has_compacted = self.compact(store)?;
        let cleaned_before = self.cleaned;
        if self.is_due(contents) {
            self.copy_oldest(contents, reader)?;
            self.copied_bytes += contents.batch.bytes();
        }
        if contents.batch.is_empty() {
            has_compacted |= self.compact(store)?;
            // The caller takes the next step, and a log in files frees segments, only after a write.
            if has_compacted || self.cleaned > cleaned_before && self.is_due(contents) {
                contents.batch.push(&Head::Filler, &[]);
            }
        }
        self.staged_bytes = contents.batch.bytes();
        Ok(())
    }

    fn is_due(&self, contents: &Contents) -> bool {
        let unneeded_bytes_max =
            self.tolerated(contents.live_bytes.saturating_add(self.slack_bytes));
        self.uncleaned_bytes > contents.live_bytes.saturating_add(unneeded_bytes_max)
    }

    /// How many of these unneeded bytes the disk has room for.
    fn tolerated(&self, bytes: u64) -> u64 {
        if self.room.is_low { (bytes / LOW_SPACE_PARTS).max(SLACK_BYTES_MIN) } else { bytes }
    }

    /// Compacts the store if that frees enough. All copies must be durable.
    fn compact(&mut self, store: &mut dyn LogStore) -> Result<bool, StoreError> {
        if self.cleaned_bytes < self.tolerated(self.slack_bytes) / 4 {
            return Ok(false);
        }
        store.compact(LogId::new(TERM, self.cleaned))?;
        self.cleaned_bytes = 0;
        Ok(true)
    }

    /// Stages copies of what is live in the oldest records that are not cleaned.
    fn copy_oldest(
        &mut self,
        contents: &mut Contents,
        reader: &mut dyn LogReader,
    ) -> Result<(), StoreError> {
        let step_bytes = STEP_BYTES_MIN.min(self.slack_bytes / 4).max(PACE * self.written_bytes);
        let (last, mut read_bytes) = (contents.batch.durable(), 0);
        let mut live = BTreeMap::new();
        // The next batch also has the changes of the groups, and a store may write a batch twice.
        let mut room_bytes = self.room.bytes / 2;
        // A read is limited by the weight of records, which is more than their size.
        'step: while read_bytes < step_bytes && self.cleaned < last {
            for record in read_records(reader, self.cleaned.next(), last, step_bytes - read_bytes)?
            {
                let record = Record::decode(&record)?;
                if is_needed(&record, contents) {
                    let Some(left) = room_bytes.checked_sub(record.place.bytes) else {
                        break 'step;
                    };
                    room_bytes = left;
                }
                keep_live(&record, contents, &mut live)?;
                self.cleaned = record.place.index;
                read_bytes += record.place.bytes;
            }
        }
        self.cleaned_bytes += read_bytes;
        self.uncleaned_bytes = self.uncleaned_bytes.saturating_sub(read_bytes);
        for (group, mut entries) in live {
            entries.sort_by_key(Entry::index);
            let mut rest = &entries[..];
            while !rest.is_empty() {
                let copy;
                (copy, rest) = rest.split_at(copy_length(rest));
                contents.stage_copy(group, copy);
            }
        }
        Ok(())
    }
}

/// Whether cleaning has to copy a part of this record.
fn is_needed(record: &Record, contents: &Contents) -> bool {
    let (Some(id), index) = (record.head.group(), record.place.index) else { return false };
    let Some(group) = contents.groups.get(&id) else {
        let left = contents.tombstones.get(&id).or_else(|| contents.damaged.get(&id));
        return left.is_some_and(|it| it.record.index == index);
    };
    let Some((first, last)) = record.entries.first().zip(record.entries.last()) else {
        return index == group.state_record.index;
    };
    let places = group.places.lock();
    let mut runs = places.runs_from(first.index()).take_while(|run| run.first <= last.index());
    runs.any(|run| run.record == index)
}

/// Stages a live state or tombstone again, and adds the live entries of the record to `live`.
fn keep_live(
    record: &Record,
    contents: &mut Contents,
    live: &mut BTreeMap<GroupId, Vec<Entry>>,
) -> Result<(), StoreError> {
    let Some(id) = record.head.group() else { return Ok(()) };
    let index = record.place.index;
    let Some(group) = contents.groups.get(&id) else {
        if let Some(tombstone) = contents.tombstones.get(&id)
            && tombstone.record.index == index
        {
            contents.stage_tombstone(id, tombstone.incarnation);
        }
        if let Some(mark) = contents.damaged.get(&id).filter(|mark| mark.record.index == index) {
            contents.stage_damage(id, mark.incarnation);
        }
        return Ok(());
    };
    if let (Some(first), Some(last)) = (record.entries.first(), record.entries.last()) {
        let places = group.places.lock();
        let runs = places.runs_from(first.index()).take_while(|run| run.first <= last.index());
        for run in runs.filter(|run| run.record == index) {
            let entries = run.select(&record.entries);
            let entries =
                entries.ok_or_else(|| damaged(index, "some of its entries are missing"))?;
            live.entry(id).or_default().extend_from_slice(entries);
        }
    }
    if group.state_record.index == index {
        contents.stage_state(id);
    }
    Ok(())
}

/// How many of these ascending entries go into the next record; at least one.
fn copy_length(entries: &[Entry]) -> usize {
    let mut weight_bytes = 0;
    let is_continued = |pair: &&[Entry]| {
        weight_bytes += pair[0].weight_bytes();
        weight_bytes < COPY_BYTES_MAX && pair[1].index() == pair[0].index().next()
    };
    entries.windows(2).take_while(is_continued).count() + 1
}
