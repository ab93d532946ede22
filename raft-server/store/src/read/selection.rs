//! Selects the keys that a range of etcd's API returns: filters, order and limit.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::selector::Selector;
use crate::error::ReadError;
use crate::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use crate::etcd_types::etcd::{KeyValue, RangeRequest};
use crate::format::layout::Version;
use crate::format::memory_bounds::RETURNED_KEY_BYTES;
use crate::format::value::Value;
use crate::storage::Values;

/// What a selected key takes in memory besides its bytes.
#[expect(clippy::cast_possible_truncation, reason = "a small constant")]
const KEY_OVERHEAD_BYTES: usize = RETURNED_KEY_BYTES as usize;

/// A selected key. Its value may be left on disk.
#[derive(Debug)]
pub(crate) struct Selected {
    pub(crate) kv: KeyValue,
    pub(crate) lacks_value: bool,
    /// What it takes in the response, with its value.
    pub(crate) bytes: usize,
}

/// The keys of a result.
#[derive(Default, Debug)]
pub(crate) struct Selections {
    pub(crate) keys: Vec<Selected>,
    /// Further keys, which are not kept: they are read again.
    pub(crate) tail: Option<Tail>,
    pub(crate) more: bool,
    pub(crate) count: u64,
}

/// The last keys of a result in the order of keys.
#[derive(Debug)]
pub(crate) struct Tail {
    pub(crate) first: Bytes,
    pub(crate) keys: usize,
    /// What they take in the response.
    pub(crate) bytes: usize,
    /// The lengths of their keys and values.
    pub(crate) content_bytes: usize,
}

/// Receives all keys of a range in ascending order.
#[derive(Debug)]
pub(crate) struct Selection {
    request: RangeRequest,
    limit: usize,
    is_sorted: bool,
    /// Beyond this, keys or their values are not kept.
    kept_bytes_max: usize,
    kept_bytes: usize,
    /// A scan ends once the kept keys exceed this.
    sorted_bytes_max: usize,
    result: Selections,
}

impl Selection {
    pub(crate) fn new(request: &RangeRequest, kept_bytes_max: usize) -> Self {
        Self {
            request: request.clone(),
            limit: usize::try_from(request.limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX),
            is_sorted: request.is_sorted(),
            kept_bytes_max,
            kept_bytes: 0,
            sorted_bytes_max: usize::MAX,
            result: Selections::default(),
        }
    }

    /// The same, for a scan that ends once a sorted range keeps more than this.
    pub(crate) fn sorting_at_most(self, sorted_bytes_max: usize) -> Self {
        Self { sorted_bytes_max, ..self }
    }

    /// The bound that a sorted range has exceeded, if it has.
    pub(crate) fn exceeded_bound(&self) -> Option<usize> {
        (self.is_sorted && self.kept_bytes > self.sorted_bytes_max).then_some(self.sorted_bytes_max)
    }

    /// The memory that the selected keys would take if all were kept.
    pub(crate) fn selected_bytes(&self) -> usize {
        let of_tail = |tail: &Tail| tail.keys * KEY_OVERHEAD_BYTES + tail.content_bytes;
        self.kept_bytes + self.result.tail.as_ref().map_or(0, of_tail)
    }

    /// The memory of the kept keys.
    pub(crate) const fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    pub(crate) fn add(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<(), ReadError> {
        self.result.count += 1;
        if self.only_counts() || !version.passes(&self.request) {
            return Ok(());
        }
        let tail = &mut self.result.tail;
        let selected = self.result.keys.len() + tail.as_ref().map_or(0, |tail| tail.keys);
        if selected >= self.limit {
            self.result.more = true;
            if !self.is_sorted {
                return Ok(());
            }
        }
        let returned = version.returned_by(&self.request);
        let bytes = returned.response_bytes(key);
        let fits = self.kept_bytes < self.kept_bytes_max;
        if !fits && !self.is_sorted {
            let first =
                || Tail { first: Bytes::copy_from_slice(key), keys: 0, bytes: 0, content_bytes: 0 };
            let tail = tail.get_or_insert_with(first);
            (tail.keys, tail.bytes) = (tail.keys + 1, tail.bytes + bytes);
            tail.content_bytes += key.len() + returned.value.len();
            return Ok(());
        }
        let kept = match self.request.sort_target() {
            SortTarget::Value => *version,
            SortTarget::Key | SortTarget::Version | SortTarget::Create | SortTarget::Mod => {
                if fits { returned } else { Version { value: Value::EMPTY, ..returned } }
            }
        };
        let lacks_value = kept.value.len() < returned.value.len();
        let selected =
            Selected { kv: kept.message(Bytes::copy_from_slice(key), values)?, lacks_value, bytes };
        self.kept_bytes += selected.memory();
        self.result.keys.push(selected);
        if self.is_sorted && self.result.keys.len() >= self.limit.saturating_mul(2) {
            self.sort();
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Selections {
        if self.is_sorted {
            self.sort();
            for selected in self.result.keys.iter_mut().filter(|_| self.request.keys_only) {
                selected.kv.value.clear();
            }
        }
        self.result
    }

    /// Keeps the first keys in the order of the request. Equal ones stay in the order of their keys.
    fn sort(&mut self) {
        let (target, order) = (self.request.sort_target(), self.request.sort_order());
        self.result.keys.sort_by(|Selected { kv: a, .. }, Selected { kv: b, .. }| {
            let ascending = match target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            if order == SortOrder::Descend { Ordering::reverse(ascending) } else { ascending }
        });
        self.result.keys.truncate(self.limit);
        self.kept_bytes = self.result.keys.iter().map(Selected::memory).sum();
    }
}

impl Selector for Selection {
    /// The count is that of the whole range, whatever the limit.
    fn offer(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<ControlFlow<()>, ReadError> {
        self.add(key, version, values)?;
        Ok(self.exceeded_bound().map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(())))
    }

    fn only_counts(&self) -> bool {
        self.request.count_only || (self.result.more && !self.is_sorted)
    }

    fn count_skipped(&mut self, keys: u64) {
        self.result.count += keys;
    }
}

impl Selected {
    /// Not by the size of the type: it decides commands, so it is the same on every machine.
    pub(crate) fn memory(&self) -> usize {
        KEY_OVERHEAD_BYTES + self.kv.key.len() + self.kv.value.len()
    }
}

impl Version<'_> {
    /// Whether it passes the filters of a range.
    pub(crate) fn passes(&self, range: &RangeRequest) -> bool {
        let within = |found: i64, min, max| found >= min && (max == 0 || found <= max);
        within(self.modified.field(), range.min_mod_revision, range.max_mod_revision)
            && within(self.created.field(), range.min_create_revision, range.max_create_revision)
    }

    /// What a range returns of it.
    pub(crate) const fn returned_by(&self, range: &RangeRequest) -> Self {
        if range.keys_only { Self { value: Value::EMPTY, ..*self } } else { *self }
    }

    /// As a message of etcd's API.
    pub(crate) fn message(&self, key: Bytes, values: Values<'_>) -> Result<KeyValue, ReadError> {
        Ok(KeyValue { key, value: values.copy(self.value)?, ..self.numbers() })
    }

    /// The same without key and value.
    fn numbers(&self) -> KeyValue {
        KeyValue {
            key: Bytes::new(),
            create_revision: self.created.field(),
            mod_revision: self.modified.field(),
            version: i64::try_from(self.version).unwrap_or(i64::MAX),
            value: Bytes::new(),
            lease: self.lease.map_or(0, Into::into),
        }
    }

    /// The length of [`Self::message`] as a field of a response, without a copy of key and value.
    fn response_bytes(&self, key: &[u8]) -> usize {
        let field = |length: usize| 1 + prost::length_delimiter_len(length) + length;
        let numbers = self.numbers();
        let lengths = [key.len(), self.value.len()].into_iter().filter(|length| *length > 0);
        field(prost::Message::encoded_len(&numbers) + lengths.map(field).sum::<usize>())
    }
}
