//! Ranges of keys.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The longest key at which a shard may begin or end. Other keys may be longer.
pub const BOUNDARY_BYTES_MAX: usize = 512;

/// Consecutive keys, in the order of their bytes. The default has all keys.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    pub start: Vec<u8>,
    /// The first key after the range; `None` if the range has no end.
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// The keys from `start` on and before `end`.
    #[must_use]
    pub fn new(start: &[u8], end: &[u8]) -> Self {
        Self { start: start.to_vec(), end: Some(end.to_vec()) }
    }

    /// The range that has only this key.
    #[must_use]
    pub fn single(key: &[u8]) -> Self {
        Self { start: key.to_vec(), end: Some([key, &[0]].concat()) }
    }

    /// Whether the key is in this range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Whether `other` begins and ends within this range.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let ends_within = |end| other.end.as_ref().is_some_and(|other| other <= end);
        self.contains(&other.start) && self.end.as_ref().is_none_or(ends_within)
    }

    /// The keys that both have, if there are any.
    pub(super) fn within(&self, other: &Self) -> Option<Self> {
        let start = self.start.as_slice().max(&other.start).to_vec();
        let both = Self { start, end: self.end.iter().chain(&other.end).min().cloned() };
        both.contains(&both.start).then_some(both)
    }

    /// The first of its keys that these parts of the key space lack. Their first keys are ascending.
    pub(super) fn first_gap<'a>(
        &'a self,
        parts: impl Iterator<Item = &'a Self>,
    ) -> Option<&'a [u8]> {
        let mut next = self.start.as_slice();
        for part in parts {
            if part.contains(next) {
                next = part.end.as_deref()?;
            }
        }
        self.contains(next).then_some(next)
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.start) || other.contains(&self.start)
    }

    /// The keys of this range from `start` on.
    pub(super) fn rest_from(&self, start: &[u8]) -> Self {
        Self { start: start.to_vec(), end: self.end.clone() }
    }

    pub(super) fn ends_at(&self, key: &[u8]) -> bool {
        self.end.as_deref() == Some(key)
    }

    pub(super) fn can_split_at(&self, key: &[u8]) -> bool {
        self.contains(key) && self.start != key && key.len() <= BOUNDARY_BYTES_MAX
    }

    /// Moves the end to the end of `other`, if that is later.
    pub(super) fn extend_to(&mut self, other: &Self) {
        self.end = self.end.take().zip(other.end.clone()).map(|(own, other)| own.max(other));
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"..", self.start.escape_ascii())?;
        self.end.iter().try_for_each(|end| write!(f, "\"{}\"", end.escape_ascii()))
    }
}
