//! Reading the entries of a group.

use std::iter;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{Entry, GroupId, LogIndex, Payload};

use super::places::{Places, Run, SharedPlaces};
use super::record::{Record, damaged};
use crate::poison::Poison;

/// So many reads may wait for the disk at a time.
const READERS: usize = 16;
/// Two records are read with one call if their indexes differ by at most this.
const DISTANCE_MAX: u64 = 16;
/// The most runs that are looked up and read at a time.
const RUNS_MAX: usize = 512;
/// The weight that a call may read for each record of its range, beyond the size of its runs.
const NEIGHBOUR_BYTES: u64 = 512;

/// The readers of the store. Only the log owns them, so that the store closes with it.
pub(super) struct ReaderPool {
    readers: Vec<Mutex<Box<dyn LogReader>>>,
    /// The reader to wait for if all are in use.
    next: AtomicUsize,
    pub(super) poison: Poison,
}

/// Reads the durable entries of one incarnation of a group.
pub(super) struct GroupReader {
    pub(super) group: GroupId,
    pub(super) places: SharedPlaces,
    pub(super) pool: Weak<ReaderPool>,
}

/// The result of a read so far.
struct Found {
    entries: Vec<Entry>,
    /// What is left of the limit of the read.
    room_bytes: u64,
}

impl ReaderPool {
    pub(super) fn new(store: &dyn LogStore) -> Self {
        let readers = iter::repeat_with(|| Mutex::new(store.reader())).take(READERS).collect();
        Self { readers, next: AtomicUsize::new(0), poison: Poison::default() }
    }

    /// A reader that no other thread uses. Waits if there is none.
    fn take(&self) -> MutexGuard<'_, Box<dyn LogReader>> {
        self.readers.iter().find_map(|reader| reader.try_lock().ok()).unwrap_or_else(|| {
            let next = self.next.fetch_add(1, Ordering::Relaxed) % READERS;
            self.readers[next].lock().unwrap_or_else(PoisonError::into_inner)
        })
    }
}

impl LogReader for GroupReader {
    fn read(
        &mut self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, StoreError> {
        let closed = || StoreError::Poisoned("the shared log is closed".to_owned());
        let pool = self.pool.upgrade().ok_or_else(closed)?;
        pool.poison.check()?;
        let mut found = Found { entries: Vec::new(), room_bytes: bytes_max.max(1) };
        let (mut truncations, mut absent) = (0, None);
        while found.room_bytes > 0 && found.last().is_none_or(|index| index < last) {
            let runs = {
                let places = self.places.lock();
                // The next entries may be of another history than those that are found.
                if found.last().is_some() && places.truncations() != truncations {
                    break;
                }
                truncations = places.truncations();
                let next = found.last().map_or(from, LogIndex::next);
                neighbouring_runs(&places, next, last, found.room_bytes)
            };
            let (Some(first), Some(end)) = (runs.first(), runs.last()) else { break };
            // Entries get their new place before their old record is compacted.
            if absent == Some(first.record) {
                return Err(damaged(first.record, "it is missing"));
            }
            let neighbours_bytes = NEIGHBOUR_BYTES * end.record.distance_from(first.record);
            let bytes = runs.iter().map(|run| run.bytes).sum::<u64>() + neighbours_bytes;
            let read = |last| pool.take().read(first.record, last, bytes);
            let records = match read(end.record) {
                // The damage may be in a record of another group, between those of this group.
                Err(StoreError::Corrupt { .. }) if runs.len() > 1 => read(first.record)?,
                records => records?,
            };
            absent = records.is_empty().then_some(first.record);
            self.collect(&runs, &records, &mut found)?;
        }
        Ok(found.entries)
    }
}

impl GroupReader {
    /// Adds the entries of the runs, as far as their records are there. These begin with that of the first run.
    fn collect(
        &self,
        runs: &[Run],
        records: &[Entry],
        found: &mut Found,
    ) -> Result<(), StoreError> {
        for run in runs {
            let offset = usize::try_from(run.record.distance_from(runs[0].record)).ok();
            let Some(record) = offset.and_then(|offset| records.get(offset)) else { break };
            let record = Record::decode(record)?;
            let is_expected =
                record.place.index == run.record && record.head.group() == Some(self.group);
            let Some(entries) = run.select(&record.entries).filter(|_| is_expected) else {
                let (Run { first, last, .. }, group) = (run, self.group);
                let detail = format!("it lacks the entries {first} to {last} of group {group}");
                return Err(damaged(run.record, &detail));
            };
            for entry in entries {
                if found.room_bytes == 0 {
                    return Ok(());
                }
                found.room_bytes = found.room_bytes.saturating_sub(entry.weight_bytes());
                let is_alone = record.entries.len() == 1;
                found.entries.push(if is_alone { entry.clone() } else { detached(entry) });
            }
        }
        Ok(())
    }
}

impl Found {
    fn last(&self) -> Option<LogIndex> {
        self.entries.last().map(Entry::index)
    }
}

/// The runs from the entry `from` on that one call of the store reads. None if that entry has no place.
fn neighbouring_runs(places: &Places, from: LogIndex, last: LogIndex, bytes_max: u64) -> Vec<Run> {
    let (mut runs, mut bytes) = (Vec::<Run>::new(), 0);
    for run in places.runs_from(from).take(RUNS_MAX) {
        let follows = runs.last().map_or(run.first <= from, |previous| {
            (1..=DISTANCE_MAX).contains(&run.record.distance_from(previous.record))
        });
        let first = run.first.max(from);
        if !follows || first > last || bytes >= bytes_max {
            break;
        }
        let run = run.part(first, run.last.min(last));
        bytes += run.bytes;
        runs.push(run);
    }
    runs
}

/// A copy that does not keep the memory of its whole record.
fn detached(entry: &Entry) -> Entry {
    match &entry.payload {
        Payload::Command(command) => Entry::command(entry.id, Bytes::copy_from_slice(command)),
        Payload::Empty | Payload::Membership(_) => entry.clone(),
    }
}

/// Reads records that the store must have: at least one, contiguous from `from`.
pub(super) fn read_records(
    reader: &mut dyn LogReader,
    from: LogIndex,
    last: LogIndex,
    bytes_max: u64,
) -> Result<Vec<Entry>, StoreError> {
    let records = reader.read(from, last, bytes_max)?;
    let in_order = (0..).zip(&records).take_while(|&(offset, it)| it.index() == from + offset);
    let count = in_order.count();
    if count == 0 || count < records.len() {
        return Err(damaged(from + count as u64, "it is missing"));
    }
    Ok(records)
}
