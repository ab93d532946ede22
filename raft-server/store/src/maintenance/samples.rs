//! Reads and writes the [samples](crate::format::sample) for the sweep.

use raft_server_protocol::commands::Revision;
use rocksdb::{ReadOptions, WriteBatch};

use super::part::Part;
use crate::error::ReadError;
use crate::format::sample::{self, Amount, SAMPLES, Sample};
use crate::storage::{Database, Written};

/// A batch is written when it has so many bytes.
const BATCH_BYTES: usize = 1 << 20;

/// An estimate of what was superseded in a part at a revision or before. RocksDB may have dropped some of it by itself.
pub(super) fn released(
    database: &Database,
    part: &Part,
    revision: Revision,
) -> Result<Amount, ReadError> {
    sum_before(database, part, revision.next(), |_| Ok(()))
}

/// Removes the samples of what was superseded before a revision, once that is freed.
pub(super) fn forget(database: &Database, part: &Part, before: Revision) -> Result<(), ReadError> {
    let mut batch = WriteBatch::default();
    let freed = sum_before(database, part, before, |key| {
        batch.delete(key);
        write_if_full(database, &mut batch)
    })?;
    let state = database.sweep_state();
    state.set_released_bytes(state.released_bytes().saturating_sub(freed.bytes));
    database.write_samples(batch)
}

/// Replaces the samples of a part by those of its versions. It lacks them, or has wrong ones, if an earlier release has
/// written it, or if it was restored from a stream.
pub(super) struct Sampler<'a> {
    database: &'a Database,
    batch: WriteBatch,
    follows_deletion: bool,
}

impl<'a> Sampler<'a> {
    /// Precedes the read of the versions.
    pub(super) fn begin(database: &'a Database, part: &Part) -> Result<Self, ReadError> {
        forget(database, part, database.revision().next())?;
        Ok(Self { database, batch: WriteBatch::default(), follows_deletion: false })
    }

    /// Takes the versions in their order.
    pub(super) fn add(&mut self, written: &Written<'_>) -> Result<(), ReadError> {
        let is_deleted = std::mem::replace(&mut self.follows_deletion, written.version.is_none());
        if let Some((version, superseded)) = written.version.zip(written.superseded)
            && let Some(sample) =
                Sample::of(written.key, version.value.record_bytes(), superseded, is_deleted)
        {
            sample.write_to(&mut self.batch);
        }
        write_if_full(self.database, &mut self.batch)
    }

    pub(super) fn end(self) -> Result<(), ReadError> {
        self.database.write_samples(self.batch)
    }
}

/// The sum of the samples from before a revision. `visit` gets the key of each.
fn sum_before(
    database: &Database,
    part: &Part,
    before: Revision,
    mut visit: impl FnMut(&[u8]) -> Result<(), ReadError>,
) -> Result<Amount, ReadError> {
    let bound = |key: &Vec<u8>| [SAMPLES[0], &key[..]].concat();
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(part.end.as_ref().map_or_else(|| SAMPLES[1].to_vec(), bound));
    let (mut records, mut sum) = (database.db().raw_iterator_opt(options), Amount::default());
    records.seek(bound(&part.start));
    while let Some((key, value)) = records.item() {
        let (superseded, amount) = sample::decode(key, value);
        if superseded < before {
            sum.bytes = sum.bytes.saturating_add(amount.bytes);
            sum.deleted_keys = sum.deleted_keys.saturating_add(amount.deleted_keys);
            visit(key)?;
        }
        records.next();
    }
    records.status().map_err(|source| ReadError::io("reading what is superseded", source))?;
    Ok(sum)
}

fn write_if_full(database: &Database, batch: &mut WriteBatch) -> Result<(), ReadError> {
    if batch.size_in_bytes() < BATCH_BYTES {
        return Ok(());
    }
    database.write_samples(std::mem::take(batch))
}
