//! Iterates over all versions of keys, deletions included.

use raft_server_protocol::commands::Revision;
use rocksdb::{DBRawIteratorWithThreadMode, ReadOptions};

use crate::error::ReadError;
use crate::format::engine::{ColumnFamily, Db};
use crate::format::layout;
use crate::format::layout::{NEWEST, Version};

const TIMESTAMP_BYTES: usize = NEWEST.len();
/// What RocksDB appends to a key when it lists all of its versions: the timestamp, and eight bytes of
/// its own.
const SUFFIX_BYTES: usize = TIMESTAMP_BYTES + 8;
/// Steps that are tried before a seek: a seek costs about as much as a few of them.
const STEPS_BEFORE_SEEK: usize = 4;

/// A position among all versions on disk, in the order of their keys, the newest of a key first.
pub(crate) struct Versions<'a> {
    disk: DBRawIteratorWithThreadMode<'a, Db>,
    /// The revision that wrote the next newer version of the same key.
    superseded: Option<Revision>,
    /// Memory for a key.
    key: Vec<u8>,
    /// Bytes of the values that [`Versions::next_key`] has read.
    bytes: u64,
}

/// What one revision wrote of a key.
pub(crate) struct Written<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) at: Revision,
    /// The revision that wrote the key next.
    pub(crate) superseded: Option<Revision>,
    /// `None` if the key was deleted.
    pub(crate) version: Option<Version<'a>>,
}

impl<'a> Written<'a> {
    /// Decodes an item of an iterator that lists all versions.
    pub(crate) fn decode(
        key: &'a [u8],
        record: &'a [u8],
        superseded: Option<Revision>,
    ) -> Result<Self, ReadError> {
        let (key, timestamp) = split(key).ok_or_else(|| ReadError::Corrupt {
            detail: format!("the key of a version has {} bytes", key.len()),
        })?;
        // The record of a version is never empty. It states its revision itself: RocksDB clears the
        // timestamps of old versions.
        let version = if record.is_empty() { None } else { Some(Version::decode(record)?) };
        let at = match &version {
            Some(version) => version.modified,
            None => layout::revision_of(timestamp)?,
        };
        Ok(Self { key, at, superseded, version })
    }
}

impl<'a> Versions<'a> {
    /// The versions within the bounds of `options`. There is no position before a seek.
    pub(crate) fn new(db: &'a Db, family: &ColumnFamily<'_>, mut options: ReadOptions) -> Self {
        options.set_timestamp(NEWEST);
        options.set_iter_start_ts([0; TIMESTAMP_BYTES]);
        let disk = db.raw_iterator_cf_opt(family, options);
        Self { disk, superseded: None, key: Vec::new(), bytes: 0 }
    }

    /// Moves to the newest version of the first key at or above `key`.
    pub(crate) fn seek(&mut self, key: &[u8]) {
        self.disk.seek(key);
        self.superseded = None;
    }

    /// Moves to the next older version of the same key, or else to the newest one of the next key.
    pub(crate) fn next(&mut self) -> Result<(), ReadError> {
        let mut key = std::mem::take(&mut self.key);
        if let Some(written) = self.get()? {
            let at = written.at;
            key.clear();
            key.extend_from_slice(written.key);
            self.disk.next();
            self.superseded = (self.key() == Some(&key)).then_some(at);
        }
        self.key = key;
        Ok(())
    }

    /// Moves to the newest version of the next key.
    pub(crate) fn next_key(&mut self) {
        let mut key = std::mem::take(&mut self.key);
        key.clear();
        key.extend_from_slice(self.key().unwrap_or_default());
        self.superseded = None;
        let is_next = (0..STEPS_BEFORE_SEEK).any(|_| {
            self.bytes += self.disk.value().map_or(0, <[u8]>::len) as u64;
            self.disk.next();
            self.key() != Some(&key)
        });
        if !is_next {
            key.push(0);
            self.disk.seek(&key);
        }
        self.key = key;
    }

    /// Bytes of the values that [`Versions::next_key`] has read, those of deleted keys included.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// What is at the position; `None` past the last version.
    pub(crate) fn get(&self) -> Result<Option<Written<'_>>, ReadError> {
        let Some((key, record)) = self.disk.item() else {
            let status = self.disk.status();
            return match status {
                Ok(()) => Ok(None),
                Err(source) => Err(ReadError::io("iterating over the versions", source)),
            };
        };
        Written::decode(key, record, self.superseded).map(Some)
    }

    fn key(&self) -> Option<&[u8]> {
        self.disk.key().and_then(split).map(|(key, _)| key)
    }
}

/// Splits the key of the iterator into that of the user and the timestamp.
fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key, suffix) = key.split_at_checked(key.len().checked_sub(SUFFIX_BYTES)?)?;
    Some((key, &suffix[..TIMESTAMP_BYTES]))
}
