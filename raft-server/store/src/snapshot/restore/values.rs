//! Takes the large values out of the versions of a captured state.

use std::mem;

use raft_server_protocol::commands::Revision;
use rocksdb::WriteBatch;

use crate::error::ReadError;
use crate::format::layout::Version;
use crate::format::value::{self, Reference, Value};
use crate::storage::{Database, Family};

/// A batch is written when it has so many bytes.
const BATCH_BYTES: usize = 512 << 10;

/// Writes the values and their records, as the commands would have.
pub(super) struct RestoredValues<'a> {
    database: &'a Database,
    batch: WriteBatch,
    /// The value of the last version of the current key if it is apart, and whether that version has a lease.
    last: Option<(Reference, bool)>,
}

impl<'a> RestoredValues<'a> {
    pub(super) fn new(database: &'a Database) -> Self {
        Self { database, batch: WriteBatch::default(), last: None }
    }

    /// Takes the next version of the current key, which is empty for a deletion. Returns the record to store.
    pub(super) fn take_from(&mut self, at: Revision, record: &[u8]) -> Result<Vec<u8>, ReadError> {
        if let Some((before, _)) = self.last.take() {
            before.supersede(at, &mut self.batch);
        }
        if let Ok(version @ Version { value: Value::Inline(value), .. }) = Version::decode(record)
            && let Some(reference) = self.database.value_numbers().next(value.len())
        {
            self.batch.put_cf(&self.database.family(Family::Values), reference.key(), value);
            self.last = Some((reference, version.lease.is_some()));
            if self.batch.size_in_bytes() >= BATCH_BYTES {
                self.write()?;
            }
            let mut record = Vec::new();
            Version { value: Value::Apart(reference), ..version }.encode(&mut record);
            return Ok(record);
        }
        Ok(record.to_vec())
    }

    pub(super) fn end_key(&mut self, key: &[u8]) {
        if let Some((newest, true)) = self.last.take() {
            self.batch.put(value::leased_key(key), newest.encode());
        }
    }

    /// Must follow the last key.
    pub(super) fn write(&mut self) -> Result<(), ReadError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.database.value_numbers().write_to(&mut self.batch);
        self.database.write_restored(mem::take(&mut self.batch))
    }
}
