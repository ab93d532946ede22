//! Large values, which a store of format 5 keeps apart from their keys.
//!
//! | column family | key | value |
//! | --- | --- | --- |
//! | `values` | the number of a value | the value |
//! | `default` | `value-last` | the highest number that a value has had |
//! | `default` | `value-leased:`, a user key | the number and the length of its value, if the key has a lease |
//! | `default` | `value-superseded:`, the number of a value | the revision that superseded it, and its length |
//!
//! Numbers ascend in the order of writing, so no two table files of `values` overlap, and RocksDB never merges them.
//! None of this is replicated state: each node numbers its values, and a captured state has them in their versions.

use std::num::NonZero;

use raft_server_protocol::commands::Revision;
use rocksdb::WriteBatch;

/// Column family of the values.
pub(crate) const VALUES: &str = "values";
/// Key of the highest number.
pub(crate) const LAST_KEY: &[u8] = b"value-last";
/// A shorter value stays in its version, where one lookup finds it.
pub(crate) const APART_BYTES_MIN: usize = 2 << 10;
/// What a reference adds to the record of a version.
pub(crate) const REFERENCE_BYTES: usize = 32;

/// The value of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Value<'a> {
    Inline(&'a [u8]),
    Apart(Reference),
}

/// Where a value is in the column family of values. At most one version refers to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reference {
    pub(crate) number: NonZero<u64>,
    pub(crate) bytes: usize,
}

impl Default for Value<'_> {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl Value<'_> {
    pub(crate) const EMPTY: Self = Self::Inline(&[]);

    pub(crate) const fn len(self) -> usize {
        match self {
            Self::Inline(value) => value.len(),
            Self::Apart(reference) => reference.bytes,
        }
    }

    /// What it takes in the record of its version.
    pub(crate) const fn record_bytes(self) -> usize {
        match self {
            Self::Inline(value) => value.len(),
            Self::Apart(_) => REFERENCE_BYTES,
        }
    }

    pub(crate) const fn reference(self) -> Option<Reference> {
        match self {
            Self::Inline(_) => None,
            Self::Apart(reference) => Some(reference),
        }
    }
}

impl Reference {
    pub(crate) const fn key(self) -> [u8; 8] {
        self.number.get().to_be_bytes()
    }

    pub(crate) fn encode(self) -> [u8; 16] {
        encode_pair(self.number.get(), self.bytes as u64)
    }

    pub(crate) fn decode(record: &[u8]) -> Option<Self> {
        let (number, bytes) = decode_pair(record)?;
        Some(Self { number: NonZero::new(number)?, bytes: bytes.try_into().ok()? })
    }

    /// Adds the record by which a sweep frees the value, once this revision is compacted.
    pub(crate) fn supersede(self, at: Revision, batch: &mut WriteBatch) {
        batch.put(superseded_key(self.number.get()), encode_pair(at.get(), self.bytes as u64));
    }
}

/// The end of a lease finds the values of its keys here. It reads no versions, which may have long values in them.
pub(crate) fn leased_key(key: &[u8]) -> Vec<u8> {
    [b"value-leased:", key].concat()
}

pub(crate) fn superseded_key(number: u64) -> Vec<u8> {
    [&b"value-superseded:"[..], &number.to_be_bytes()].concat()
}

/// The number of a superseded value, the revision that superseded it, and its length.
pub(crate) fn decode_superseded(key: &[u8], record: &[u8]) -> Option<(u64, Revision, u64)> {
    let (at, bytes) = decode_pair(record)?;
    Some((number_of(key)?, Revision(at), bytes))
}

/// The number with which a key or a record ends.
pub(crate) fn number_of(bytes: &[u8]) -> Option<u64> {
    bytes.last_chunk().copied().map(u64::from_be_bytes)
}

fn encode_pair(first: u64, second: u64) -> [u8; 16] {
    (u128::from(first) << 64 | u128::from(second)).to_be_bytes()
}

fn decode_pair(record: &[u8]) -> Option<(u64, u64)> {
    let ([first, second], []) = record.as_chunks() else { return None };
    Some((u64::from_be_bytes(*first), u64::from_be_bytes(*second)))
}
