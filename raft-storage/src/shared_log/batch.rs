//! The records that the next sync writes.

use bytes::Bytes;
use raft_core::ports::{LogStore, StoreError};
use raft_core::{Entry, HardState, LogId, LogIndex, Persist, PersistId, Term};

use super::places::{SharedPlaces, Update};
use super::record::{self, Head, RecordPlace};

/// The term of all records, and of the hard state of their store.
pub(crate) const TERM: Term = Term(1);
/// The buffer keeps at most this much memory between batches.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// Staged records, and what they change for readers once they are durable.
#[derive(Debug)]
pub(super) struct Batch {
    /// The last durable record, or the base of the store.
    durable: LogIndex,
    /// The records, one after another.
    buffer: Vec<u8>,
    /// Where each of them ends.
    ends: Vec<usize>,
    /// The space that they take in the store.
    bytes: u64,
    updates: Vec<(SharedPlaces, Update)>,
}

impl Batch {
    /// An empty batch for a store that ends at this record.
    pub(super) const fn after(durable: LogIndex) -> Self {
        Self { durable, buffer: Vec::new(), ends: Vec::new(), bytes: 0, updates: Vec::new() }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(super) const fn durable(&self) -> LogIndex {
        self.durable
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Stages a record, and returns the place that it will have.
    pub(super) fn push(&mut self, head: &Head<'_>, entries: &[Entry]) -> RecordPlace {
        let start = self.buffer.len();
        record::encode(&mut self.buffer, head, entries);
        self.ends.push(self.buffer.len());
        let index = self.durable + self.ends.len() as u64;
        let place = RecordPlace::new(index, self.buffer.len() - start);
        self.bytes += place.bytes;
        place
    }

    /// Updates the places of a group after the sync.
    pub(super) fn update(&mut self, places: &SharedPlaces, update: Update) {
        self.updates.push((places.clone(), update));
    }

    /// Makes the records durable, and then updates the places. `live_bytes` includes their bytes.
    pub(super) fn write(
        &mut self,
        store: &mut dyn LogStore,
        live_bytes: &mut u64,
    ) -> Result<(), StoreError> {
        // A store in memory keeps the allocation, so it must have no spare capacity.
        let records = Bytes::copy_from_slice(&self.buffer);
        let (mut start, mut last) = (0, self.durable);
        let entry = |&end: &usize| {
            last = last.next();
            let record = records.slice(std::mem::replace(&mut start, end)..end);
            Entry::command(LogId::new(TERM, last), record)
        };
        let entries = self.ends.iter().map(entry).collect();
        store.persist(&[Persist {
            id: PersistId(last.get()),
            hard_state: Some(HardState { term: TERM, ..HardState::default() }),
            reset: None,
            truncate_from: None,
            entries,
            broken: None,
        }])?;
        for (places, update) in self.updates.drain(..) {
            let mut places = places.lock();
            *live_bytes -= places.bytes();
            places.apply(update);
            *live_bytes += places.bytes();
        }
        (self.durable, self.bytes) = (last, 0);
        self.ends.clear();
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_MAX);
        Ok(())
    }
}
