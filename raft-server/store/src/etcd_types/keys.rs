//! Ranges of keys, revisions and leases as the messages state them.

use std::num::NonZeroI64;

use bytes::Bytes;

use super::generated::etcd::ResponseHeader;
use crate::kv::data::{KeyRange, Revision};

/// The id of a lease. Messages have zero for none.
pub(in crate::kv) type LeaseId = NonZeroI64;

/// The keys from `start`, included, to `end`, excluded: a [`KeyRange`] whose end is computed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(in crate::kv) struct Interval {
    pub(in crate::kv) start: Bytes,
    pub(in crate::kv) end: Option<Bytes>,
}

impl Interval {
    pub(in crate::kv) fn of(range: &KeyRange) -> Self {
        Self { start: range.start().clone(), end: range.end() }
    }

    pub(in crate::kv) fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    pub(in crate::kv) fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

/// The keys that the fields `key` and `range_end` select.
pub(in crate::kv) fn key_range(key: &Bytes, range_end: &Bytes) -> KeyRange {
    match &range_end[..] {
        [] => KeyRange::Key(key.clone()),
        [0] => KeyRange::From(key.clone()),
        _ => KeyRange::Span { start: key.clone(), end: range_end.clone() },
    }
}

/// The lowest key above `key`.
pub(in crate::kv) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The revision that a field names; `None` stands for the newest.
pub(in crate::kv) fn revision_of(field: i64) -> Option<Revision> {
    u64::try_from(field).ok().filter(|revision| *revision > 0).map(Revision)
}

impl Revision {
    /// As a field of a message.
    pub(in crate::kv) fn field(self) -> i64 {
        i64::try_from(self.0).unwrap_or(i64::MAX)
    }

    /// The revision before this one, or zero.
    pub(in crate::kv) const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl ResponseHeader {
    /// The header of a response inside a transaction.
    pub(in crate::kv) fn at(revision: Revision) -> Option<Self> {
        Some(Self { revision: revision.field(), ..Self::default() })
    }
}
