//! Whether a command is too much work for the log.
//!
//! Nodes apply one command after the other, and the log can refuse one only after it has visited as many keys
//! as the [`Rules`] permit. Deleted and superseded versions do not count there, because nodes remove them at
//! different times, and neither do the values that are read for their keys. So a node looks at the ranges of a
//! command before it proposes it, while others are applied.

use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{
    KeyRange, Op, Projection, RangeBounds, RangeRequest, Revision, Rules, StoreRefusal, TxnOp,
};

use super::budget::weight;
use super::gaps::GapSkipper;
use super::reader::{self, KvReader};
use super::view::View;
use super::work::Work;
use crate::error::ReadError;
use crate::format::layout::State;
use crate::format::value::Value;

/// What the ranges of a command have cost so far.
pub(super) struct Cost<'a> {
    rules: &'static Rules,
    view: View<'a>,
    state: State,
    work: &'a Work,
    keys: u64,
    bytes: u64,
    /// Keys that exist: the rules bound these.
    live_keys: u64,
    /// The size of the keys that it returns.
    output_bytes: u64,
    /// The ranges that earlier operations have deleted or written. Their keys may not fill a page.
    changed: Vec<(Bytes, Option<Bytes>)>,
}

/// Whether the cost of an operation depends on the content of the store.
pub fn has_ranges(op: &Op) -> bool {
    let is_range = |op: &TxnOp| Scan::of(op).is_some();
    match op {
        Op::DeleteRange(delete) => !matches!(delete.range, KeyRange::Key(_)),
        Op::Txn(txn) => txn.then.iter().chain(&txn.otherwise).any(is_range),
        Op::Put(_) | Op::Compact(_) | Op::OpenSession | Op::ChangeSessionLimits(_) => false,
    }
}

impl KvReader {
    /// The refusal of an operation that is too much work for the log.
    ///
    /// # Errors
    /// When the database fails.
    pub fn refusal_for_cost(
        &self,
        op: &Op,
        work: &Work,
    ) -> Result<Option<StoreRefusal>, ReadError> {
        let database = self.database();
        let snapshot = database.db().snapshot();
        let state = database.state(Some(&snapshot))?;
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let cost = || Cost::new(&Rules::CURRENT, view, state, work);
        let refused = match op {
            Op::DeleteRange(delete) => cost().add(Scan::of_all(&delete.range)),
            // The comparisons may have another result when it is applied.
            Op::Txn(txn) => match cost().add_all(&txn.then) {
                Ok(ControlFlow::Continue(())) if !txn.compare.is_empty() => {
                    cost().add_all(&txn.otherwise)
                }
                ended => ended,
            },
            Op::Put(_) | Op::Compact(_) | Op::OpenSession | Op::ChangeSessionLimits(_) => {
                return Ok(None);
            }
        };
        // A sweep lets lookups of earlier revisions fail in spite of the snapshot.
        if refused.is_err() && database.swept() > state.compact_revision {
            return self.refusal_for_cost(op, work);
        }
        Ok(refused?.break_value())
    }
}

impl<'a> Cost<'a> {
    pub(super) const fn new(
        rules: &'static Rules,
        view: View<'a>,
        state: State,
        work: &'a Work,
    ) -> Self {
        let changed = Vec::new();
        Self { rules, view, state, work, keys: 0, bytes: 0, live_keys: 0, output_bytes: 0, changed }
    }

    pub(super) const fn output_bytes(&self) -> u64 {
        self.output_bytes
    }

    /// Adds a list of a transaction.
    fn add_all(&mut self, ops: &[TxnOp]) -> Result<ControlFlow<StoreRefusal>, ReadError> {
        for op in ops {
            if let Some(scan) = Scan::of(op)
                && let ControlFlow::Break(refusal) = self.add(scan)?
            {
                return Ok(ControlFlow::Break(refusal));
            }
            let changed = match op {
                TxnOp::Put(put) => &KeyRange::Key(put.key.clone()),
                TxnOp::DeleteRange(delete) => &delete.range,
                TxnOp::Range(_) => continue,
            };
            self.changed.push((changed.start().clone(), changed.end()));
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds a range, or the part of it that fills a page.
    pub(super) fn add(&mut self, scan: Scan<'_>) -> Result<ControlFlow<StoreRefusal>, ReadError> {
        let Scan { range, revision, mut page, returned } = scan;
        let (start, end) = (range.start(), range.end());
        let at = revision.unwrap_or(self.state.revision);
        // The log refuses a compacted revision before it reads anything.
        if at < self.state.compact_revision || end.as_ref().is_some_and(|end| end <= start) {
            return Ok(ControlFlow::Continue(()));
        }
        let mut versions = self.view.versions_once(end.as_deref());
        versions.seek(start);
        let mut skipper = GapSkipper::new(self.view.database, end.as_deref(), at);
        let (mut found, mut sum, mut largest) = (0, 0, 0);
        while let Some(newest) = versions.get()? {
            self.keys += 1;
            // At a past revision the log examines deleted keys too.
            let is_examined = newest.version.is_some() || revision.is_some();
            // A read that names a revision does not see the changes of its own transaction.
            if let Some(record) = self.view.as_of(&newest, at, &mut self.bytes)?
                && (revision.is_some() || !self.is_changed(newest.key))
            {
                self.live_keys += 1;
                let value = record.version()?.value;
                if !returned.are_first || found < returned.keys {
                    let apart = value.reference().filter(|_| returned.has_values);
                    self.bytes += apart.map_or(0, |it| it.bytes as u64);
                    let bytes = returned.bytes_of(newest.key, value);
                    (found, sum, largest) = (found + 1, sum + bytes, bytes.max(largest));
                }
                if page.as_mut().is_some_and(|page| page.is_full_with(newest.key, value)) {
                    break;
                }
            }
            if let Some(refusal) = self.refusal() {
                return Ok(ControlFlow::Break(refusal));
            }
            let before = versions.bytes();
            if !skipper.next_key(&mut versions, is_examined)? {
                break;
            }
            self.bytes += versions.bytes() - before;
        }
        self.output_bytes += sum.min(returned.keys.saturating_mul(largest));
        Ok(ControlFlow::Continue(()))
    }

    fn is_changed(&self, key: &[u8]) -> bool {
        let mut ranges = self.changed.iter();
        ranges.any(|(start, end)| start <= key && end.as_ref().is_none_or(|end| key < end))
    }

    fn refusal(&self) -> Option<StoreRefusal> {
        let keys_max = self.rules.visited_keys_max;
        if self.bytes >= self.work.bytes {
            return Some(StoreRefusal::TooLarge { bytes_max: self.work.bytes });
        }
        let is_refused = self.live_keys > keys_max || !self.work.permits(self.keys, self.bytes);
        is_refused.then_some(StoreRefusal::TooManyKeys { keys_max })
    }
}

/// What a range may still return.
struct Page {
    keys: u64,
    bytes: u64,
    has_values: bool,
    /// The first key is returned whatever its size.
    is_empty: bool,
}

impl Page {
    /// Adds a key. Returns whether the range ends with it.
    fn is_full_with(&mut self, key: &[u8], value: Value<'_>) -> bool {
        let weight = weight(key, if self.has_values { value.len() } else { 0 });
        if self.keys == 0 || (weight > self.bytes && !self.is_empty) {
            return true;
        }
        self.keys -= 1;
        self.bytes = self.bytes.saturating_sub(weight);
        self.is_empty = false;
        false
    }
}

/// The keys that an operation reads in their order.
pub(super) struct Scan<'a> {
    range: &'a KeyRange,
    revision: Option<Revision>,
    /// `None` if it reads the whole range.
    page: Option<Page>,
    returned: Returned,
}

/// The keys of a range that count for the estimate of the output.
#[derive(Clone, Copy, Default)]
pub(super) struct Returned {
    pub(super) keys: u64,
    /// Whether their values are read: to be returned, compared or sorted.
    pub(super) has_values: bool,
    /// Otherwise they may be any keys of the range.
    pub(super) are_first: bool,
}

impl Returned {
    pub(super) const fn bytes_of(self, key: &[u8], value: Value<'_>) -> u64 {
        weight(key, if self.has_values { value.len() } else { 0 })
    }
}

impl<'a> Scan<'a> {
    /// `None` if the operation names one key.
    fn of(op: &'a TxnOp) -> Option<Self> {
        let scan = match op {
            TxnOp::Put(_) => return None,
            TxnOp::DeleteRange(delete) => Self::of_all(&delete.range),
            TxnOp::Range(RangeRequest { range, revision, limit, projection }) => {
                let RangeBounds { keys_default, keys_max, bytes_max } = Rules::CURRENT.range;
                let page = (*projection != Projection::CountOnly).then(|| Page {
                    keys: limit.unwrap_or(keys_default).min(keys_max),
                    bytes: bytes_max,
                    has_values: *projection == Projection::KeysAndValues,
                    is_empty: true,
                });
                Self { range, revision: *revision, page, returned: Returned::default() }
            }
        };
        (!matches!(scan.range, KeyRange::Key(_))).then_some(scan)
    }

    fn of_all(range: &'a KeyRange) -> Self {
        Self::returning(range, None, Returned::default())
    }

    /// It reads the whole range.
    pub(super) const fn returning(
        range: &'a KeyRange,
        revision: Option<Revision>,
        returned: Returned,
    ) -> Self {
        Self { range, revision, page: None, returned }
    }
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::commands::{Compare, DeleteRange, Expected, Relation, Txn};

    use super::*;
    use crate::read::work::Waiting;
    use crate::test_store::TestStore;

    fn delete(range: KeyRange) -> Op {
        Op::DeleteRange(DeleteRange { range, prev_kv: false })
    }

    /// Nodes would apply no other command while they skip deleted keys.
    #[test]
    fn deleted_keys_and_values_count_as_work() {
        let mut store = TestStore::new();
        for number in 0..10 {
            store.put(&format!("dead/{number}"), &"v".repeat(100));
            store.put(&format!("live/{number}"), &"v".repeat(100));
        }
        store.delete(KeyRange::Prefix("dead/".into()));
        let reader = store.reader();
        let refusal = |op: &Op, keys, bytes| {
            let work = Work { keys, bytes, waiting: Waiting::default() };
            reader.refusal_for_cost(op, &work).unwrap()
        };
        let too_many = Some(StoreRefusal::TooManyKeys { keys_max: 100_000 });
        let read =
            |range| TxnOp::Range(RangeRequest { limit: Some(2), ..RangeRequest::new(range) });
        let exists = Compare {
            key: "live/0".into(),
            relation: Relation::Greater,
            expected: Expected::Version(0),
        };
        let txn = |then, otherwise| Op::Txn(Txn { compare: vec![exists.clone()], then, otherwise });
        for prefix in ["dead/", "live/"] {
            let range = KeyRange::Prefix(prefix.into());
            assert_eq!(refusal(&delete(range.clone()), 11, 2_000), None, "{prefix}");
            assert_eq!(refusal(&delete(range.clone()), 5, 2_000), too_many, "{prefix}");
            let too_large = Some(StoreRefusal::TooLarge { bytes_max: 500 });
            assert_eq!(refusal(&delete(range.clone()), 11, 500), too_large, "{prefix}");
            // The key may be deleted before the transaction is applied.
            assert_eq!(refusal(&txn(vec![], vec![read(range)]), 1, 2_000), too_many, "{prefix}");
        }
        let page =
            |prefix: &str| txn(vec![read(KeyRange::Prefix(prefix.to_owned().into()))], vec![]);
        assert_eq!(refusal(&page("live/"), 5, 2_000), None, "a page ends at its limit");
        assert_eq!(refusal(&page("dead/"), 5, 2_000), too_many);
    }
}
