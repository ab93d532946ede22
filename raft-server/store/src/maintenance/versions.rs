//! Measures the versions of a part, and frees those that are released.
//!
//! RocksDB reports neither that a compaction failed, as without free space, nor that it kept versions. So a part is
//! read before, which finds whether anything is to be freed, and after.

use raft_server_protocol::commands::Revision;
use rocksdb::Range;

use super::part::Part;
use crate::error::ReadError;
use crate::format::sample::{self, Amount};
use crate::read::reader;
use crate::storage::{Database, Family, Written};

/// The sizes of the versions in a part, as [`sample::stored_bytes`] counts them.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Measured {
    pub(super) all_bytes: u64,
    /// What was superseded at the revision or before, and the deletions up to there.
    pub(super) released: Amount,
    /// What RocksDB may drop of that.
    pub(super) freeable_bytes: u64,
    /// What it may drop only with the next horizon.
    pub(super) kept_bytes: u64,
}

/// Reads all versions of a part. `visit` gets each, with the revision that releases it and its bytes.
pub(super) fn measure(
    database: &Database,
    part: &Part,
    (revision, horizon): (Revision, Revision),
    mut visit: impl FnMut(&Written<'_>, Option<Revision>, u64) -> Result<(), ReadError>,
) -> Result<Measured, ReadError> {
    let mut versions = reader::view(database, None, revision).versions_once(part.end.as_deref());
    versions.seek(&part.start);
    let mut measured = Measured::default();
    while let Some(written) = versions.get()? {
        let is_deletion = written.version.is_none();
        let released_at = if is_deletion { Some(written.at) } else { written.superseded };
        let bytes = sample::stored_bytes(
            written.key,
            written.version.map_or(0, |it| it.value.record_bytes()),
        );
        measured.all_bytes += bytes;
        if released_at.is_some_and(|at| at <= revision) {
            measured.released.bytes += bytes;
            measured.released.deleted_keys += u64::from(is_deletion);
            if may_be_dropped(&written, horizon) {
                measured.freeable_bytes += bytes;
            } else if released_at == Some(horizon) {
                measured.kept_bytes += bytes;
            }
        }
        visit(&written, released_at, bytes)?;
        versions.next()?;
    }
    Ok(measured)
}

/// The bytes of a part in table files, by their indexes.
pub(super) fn stored_bytes(database: &Database, part: &Part) -> u64 {
    // RocksDB needs an end that is not below the start.
    let end = part.end.clone().unwrap_or_else(|| [&[0xff; 16][..], &part.start].concat());
    let (versions, range) = (&database.family(Family::Versions), Range::new(&part.start, &end));
    database.db().get_approximate_sizes_cf(versions, &[range]).into_iter().sum()
}

/// Frees what was superseded before the horizon. Returns whether nothing of it is left. There are two attempts: a
/// compaction in progress keeps all versions, and the first one omits its files.
pub(super) fn free(database: &Database, part: &Part, horizon: Revision) -> Result<bool, ReadError> {
    let mut left = part.clone();
    // RocksDB includes the upper bound, which is in the next file.
    for end in [part.end.as_deref().map(key_before), part.end.clone()] {
        database.compact_versions(&part.start, end.as_deref());
        let Some(first) = first_superseded(database, &left, horizon)? else { return Ok(true) };
        left.start = first;
    }
    Ok(false)
}

/// The first key that has a version which RocksDB may drop.
pub(super) fn first_superseded(
    database: &Database,
    part: &Part,
    horizon: Revision,
) -> Result<Option<Vec<u8>>, ReadError> {
    let mut versions = reader::view(database, None, horizon).versions_once(part.end.as_deref());
    versions.seek(&part.start);
    while let Some(written) = versions.get()? {
        if may_be_dropped(&written, horizon) {
            return Ok(Some(written.key.to_vec()));
        }
        versions.next()?;
    }
    Ok(None)
}

/// A key that is above almost all others below `key`.
fn key_before(key: &[u8]) -> Vec<u8> {
    let mut before = key.to_vec();
    if let Some(last) = before.pop()
        && last > 0
    {
        before.push(last - 1);
        before.extend([0xff; 8]);
    }
    before
}

/// RocksDB keeps what was superseded at the horizon itself.
fn may_be_dropped(written: &Written<'_>, horizon: Revision) -> bool {
    match (written.superseded, &written.version) {
        (Some(superseded), _) => superseded < horizon,
        (None, None) => written.at < horizon,
        (None, Some(_)) => false,
    }
}
