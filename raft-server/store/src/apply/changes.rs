//! The index of changes: which keys each revision has changed, in the order of its operations. And the index of
//! the keys that are attached to each lease, which follows from the same changes.

use std::collections::HashSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use raft_server_protocol::commands::Revision;
use rocksdb::{ErrorKind, ReadOptions, WriteBatch};

use crate::error::ReadError;
use crate::etcd_types::Interval;
use crate::etcd_types::store::{Change, Changes};
use crate::format::record_keys;
use crate::storage::{Database, Operation};
use crate::tables::table_set;

/// Bytes after which the changes of a revision continue in another record.
const PART_BYTES: usize = 64 << 10;

/// A search without an end gives up after so many records of keys that are no longer attached.
const DETACHED_MAX: u64 = 64;

/// What a search for a key of a lease has found.
#[derive(Debug)]
pub(crate) enum Attached {
    Key(Bytes),
    None,
    /// Only former keys so far. RocksDB steps over each of them until it compacts their file.
    GivenUp,
}

/// Adds the records of these operations to a batch.
pub(crate) fn write(operations: &[Operation], batch: &mut WriteBatch) {
    let (mut part, mut record) = (Changes::default(), Vec::new());
    for of_revision in operations.chunk_by(|a, b| a.change.at == b.change.at) {
        write_revision(of_revision, batch, (&mut part, &mut record));
    }
    for operation in operations {
        let before = operation.before.and_then(|before| before.lease);
        let after = operation.change.set.as_ref().and_then(|set| set.lease);
        if before != after {
            if let Some(lease) = before {
                batch.delete(record_keys::attached(lease.get(), &operation.key));
            }
            if let Some(lease) = after {
                batch.put(record_keys::attached(lease.get(), &operation.key), []);
            }
        }
    }
}

/// `part` and `record` only lend their memory.
fn write_revision(
    operations: &[Operation],
    batch: &mut WriteBatch,
    (part, record): (&mut Changes, &mut Vec<u8>),
) {
    let replaced = replaced(operations);
    let (mut number, mut bytes) = (0, 0);
    for (place, operation @ Operation { key, change, .. }) in operations.iter().enumerate() {
        // Only the last version of a revision is in the family of versions.
        let version = change.version().filter(|_| replaced.contains(&place));
        let version = version.map_or_else(Bytes::new, |version| {
            let mut record = Vec::new();
            version.encode(&mut record);
            record.into()
        });
        bytes += key.len() + version.len();
        part.changes.push(Change { key: key.clone(), kind: operation.kind().into(), version });
        if bytes >= PART_BYTES || place + 1 == operations.len() {
            record.clear();
            part.encode(record).expect("a vector grows as needed");
            batch.put(record_keys::change(change.at, number), &record);
            part.changes.clear();
            (number, bytes) = (number + 1, 0);
        }
    }
}

/// The places of the operations whose key a later one changes again.
fn replaced(operations: &[Operation]) -> HashSet<usize> {
    if !operations.iter().any(|operation| operation.is_repeated) {
        return HashSet::new();
    }
    let mut later = HashSet::new();
    (0..operations.len()).rev().filter(|place| !later.insert(&operations[*place].key)).collect()
}

impl Database {
    /// Passes the changes after a revision, up to another one, to `visit`. The caller holds `after`. If `visit`
    /// returns `Break`, the rest of that revision follows. Returns the last revision that is complete.
    pub(crate) fn visit_changes(
        &self,
        after: Revision,
        up_to: Revision,
        mut visit: impl FnMut(Revision, Change) -> Result<ControlFlow<()>, ReadError>,
    ) -> Result<Revision, ReadError> {
        if after >= up_to {
            return Ok(after);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(record_keys::change(up_to.next(), 0));
        let mut records = self.db().raw_iterator_opt(options);
        records.seek(record_keys::change(after.next(), 0));
        let mut last = up_to;
        while let Some((key, value)) = records.item() {
            let at = record_keys::revision_of_change(key)?;
            if at > last {
                break;
            }
            for change in table_set::decode::<Changes>(value)?.changes {
                if visit(at, change)?.is_break() {
                    last = at;
                }
            }
            records.next();
        }
        records.status().map_err(|source| ReadError::io("reading changes", source))?;
        Ok(last)
    }

    /// The first key of a lease from `from` on, unless many former keys precede it.
    pub(crate) fn next_attached(&self, lease: i64, from: &[u8]) -> Result<Attached, ReadError> {
        self.search_attached(lease, from, |options| {
            options.set_max_skippable_internal_keys(DETACHED_MAX);
        })
    }

    /// The first key of a lease in an interval.
    pub(crate) fn attached_within(
        &self,
        lease: i64,
        keys: &Interval,
    ) -> Result<Attached, ReadError> {
        self.search_attached(lease, &keys.start, |options| {
            if let Some(end) = &keys.end {
                options.set_iterate_upper_bound(record_keys::attached(lease, end));
            }
        })
    }

    fn search_attached(
        &self,
        lease: i64,
        from: &[u8],
        bound: impl FnOnce(&mut ReadOptions),
    ) -> Result<Attached, ReadError> {
        let (prefix, mut options) = (record_keys::attached(lease, &[]), ReadOptions::default());
        options.set_iterate_range(rocksdb::PrefixRange(&prefix[..]));
        bound(&mut options);
        let mut records = self.db().raw_iterator_opt(options);
        records.seek(record_keys::attached(lease, from));
        match (records.key().and_then(|key| key.strip_prefix(&prefix[..])), records.status()) {
            (Some(key), _) => Ok(Attached::Key(Bytes::copy_from_slice(key))),
            (None, Ok(())) => Ok(Attached::None),
            (None, Err(error)) if error.kind() == ErrorKind::Incomplete => Ok(Attached::GivenUp),
            (None, Err(source)) => Err(ReadError::io("reading the keys of a lease", source)),
        }
    }

    /// The first keys from `from` on that are attached to a lease, ascending. Only the last one begins beyond
    /// `bytes_max`.
    pub(crate) fn attached_keys(
        &self,
        lease: i64,
        from: &[u8],
        keys_max: usize,
        bytes_max: u64,
    ) -> Result<Vec<Bytes>, ReadError> {
        let prefix = record_keys::attached(lease, &[]);
        let mut options = ReadOptions::default();
        options.set_iterate_range(rocksdb::PrefixRange(&prefix[..]));
        let mut records = self.db().raw_iterator_opt(options);
        records.seek(record_keys::attached(lease, from));
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while keys.len() < keys_max
            && let Some(key) = records.key().and_then(|key| key.strip_prefix(&prefix[..]))
        {
            keys.push(Bytes::copy_from_slice(key));
            if bytes >= bytes_max {
                break;
            }
            bytes += key.len() as u64;
            records.next();
        }
        records.status().map_err(|source| ReadError::io("reading the keys of a lease", source))?;
        Ok(keys)
    }
}
