//! Ranges of keys, revisions and leases as the messages state them.

use std::cmp::Ordering;
use std::num::NonZeroI64;
use std::ops::Range;

use bytes::Bytes;
use raft_server_protocol::commands::{KeyRange, Revision};

use super::generated::etcd::ResponseHeader;

/// The id of a lease. Messages have zero for none.
pub type LeaseId = NonZeroI64;

/// The keys from `start`, included, to `end`, excluded: a [`KeyRange`] whose end is computed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Interval {
    /// The first key.
    pub start: Bytes,
    /// The exclusive end; `None` if there is no upper bound.
    pub end: Option<Bytes>,
}

impl Interval {
    /// The keys of a native range.
    pub fn of(range: &KeyRange) -> Self {
        Self { start: range.start().clone(), end: range.end() }
    }

    /// The places of the items whose keys it contains, among items in the order of their keys.
    pub fn within<'a, T>(&self, sorted: &'a [T], key: impl Fn(&'a T) -> &'a Bytes) -> Range<usize> {
        let below = |bound: &Bytes| {
            let found =
                sorted.binary_search_by(|item| key(item).cmp(bound).then(Ordering::Greater));
            found.unwrap_or_else(|place| place)
        };
        let start = below(&self.start);
        start..self.end.as_ref().map_or(sorted.len(), below).max(start)
    }

    /// Whether the key is in the interval.
    pub fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// Whether no key can be in the interval.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

/// The keys that the fields `key` and `range_end` select.
pub fn key_range(key: &Bytes, range_end: &Bytes) -> KeyRange {
    match &range_end[..] {
        [] => KeyRange::Key(key.clone()),
        [0] => KeyRange::From(key.clone()),
        _ => KeyRange::Span { start: key.clone(), end: range_end.clone() },
    }
}

/// The lowest key above `key`.
pub fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The revision that a field names; `None` stands for the newest.
pub fn revision_of(field: i64) -> Option<Revision> {
    u64::try_from(field).ok().filter(|revision| *revision > 0).map(Revision)
}

/// The header of a response inside a transaction.
pub(crate) fn header_at(revision: Revision) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: revision.field(), ..ResponseHeader::default() })
}
