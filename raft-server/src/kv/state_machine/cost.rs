//! Whether a command is too much work for the log.
//!
//! Nodes apply one command after the other, and the log can refuse one only after it has visited as many keys
//! as the [`Rules`] permit. Deleted and superseded versions do not count there, because nodes remove them at
//! different times, and neither do the values that are read for their keys. So a node looks at the ranges of a
//! command before it proposes it, while others are applied.

use std::ops::ControlFlow;

use super::error::ReadError;
use super::reader::{self, KvReader};
use super::txn::holds;
use super::view::{Record, View};
use super::work::{Waiting, Work};
use crate::kv::data::{
    KeyRange, Op, Projection, RangeBounds, RangeRequest, Rules, StoreRefusal, Txn, TxnOp,
};

/// What the ranges of a command have cost so far.
struct Cost<'a> {
    view: View<'a>,
    work: &'a Work,
    keys: u64,
    bytes: u64,
    /// Keys that exist: the rules bound these.
    live_keys: u64,
}

impl Op {
    /// Whether its cost depends on the content of the store.
    pub(in crate::kv) fn has_ranges(&self) -> bool {
        let is_range = |op: &TxnOp| range_of(op).is_some();
        match self {
            Self::DeleteRange(delete) => !matches!(delete.range, KeyRange::Key(_)),
            Self::Txn(txn) => txn.then.iter().chain(&txn.otherwise).any(is_range),
            Self::Put(_) | Self::Compact(_) | Self::OpenSession | Self::ChangeSessionLimits(_) => {
                false
            }
        }
    }
}

impl KvReader {
    /// The refusal of an operation that is too much work for the log.
    ///
    /// # Errors
    /// When the database fails.
    pub(in crate::kv) fn refusal_for_cost(
        &self,
        op: &Op,
        waiting: &Waiting,
    ) -> Result<Option<StoreRefusal>, ReadError> {
        self.refusal_beyond(op, &Work::of_one_turn(waiting))
    }

    fn refusal_beyond(&self, op: &Op, work: &Work) -> Result<Option<StoreRefusal>, ReadError> {
        let database = self.database();
        let snapshot = database.db().snapshot();
        let state = database.state(Some(&snapshot))?;
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let mut cost = Cost { view, work, keys: 0, bytes: 0, live_keys: 0 };
        let refused = match op {
            Op::DeleteRange(delete) => cost.add(&delete.range, None)?,
            Op::Txn(txn) => cost.add_txn(txn)?,
            Op::Put(_) | Op::Compact(_) | Op::OpenSession | Op::ChangeSessionLimits(_) => {
                ControlFlow::Continue(())
            }
        };
        Ok(refused.break_value())
    }
}

impl Cost<'_> {
    /// Adds the list that the comparisons select now.
    fn add_txn(&mut self, txn: &Txn) -> Result<ControlFlow<StoreRefusal>, ReadError> {
        let mut succeeds = true;
        for compare in &txn.compare {
            let record = self.view.get(&compare.key)?;
            let version = record.as_ref().map(Record::version).transpose()?;
            succeeds = succeeds && holds(compare, version.as_ref());
        }
        for op in if succeeds { &txn.then } else { &txn.otherwise } {
            if let Some((range, page)) = range_of(op)
                && let ControlFlow::Break(refusal) = self.add(range, page)?
            {
                return Ok(ControlFlow::Break(refusal));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds a range, or the part of it that fills a page.
    fn add(
        &mut self,
        range: &KeyRange,
        page: Option<Page>,
    ) -> Result<ControlFlow<StoreRefusal>, ReadError> {
        let (start, end) = (range.start(), range.end());
        if matches!(range, KeyRange::Key(_)) || end.as_ref().is_some_and(|end| end <= start) {
            return Ok(ControlFlow::Continue(()));
        }
        let mut page = page;
        let mut versions = self.view.versions_once(end.as_deref());
        versions.seek(start);
        while let Some(newest) = versions.get()? {
            self.keys += 1;
            if let Some(version) = newest.version {
                self.live_keys += 1;
                if page.as_mut().is_some_and(|page| page.is_full_with(newest.key, version.value)) {
                    break;
                }
            }
            if let Some(refusal) = self.refusal() {
                return Ok(ControlFlow::Break(refusal));
            }
            let before = versions.bytes();
            versions.next_key();
            self.bytes += versions.bytes() - before;
        }
        Ok(ControlFlow::Continue(()))
    }

    fn refusal(&self) -> Option<StoreRefusal> {
        let keys_max = Rules::CURRENT.visited_keys_max;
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
}

impl Page {
    /// Adds a key. Returns whether the range ends with it.
    fn is_full_with(&mut self, key: &[u8], value: &[u8]) -> bool {
        let weight = Rules::weight(key, if self.has_values { value } else { &[] });
        if self.keys == 0 || weight > self.bytes {
            return true;
        }
        self.keys -= 1;
        self.bytes -= weight;
        false
    }
}

/// The keys that an operation reads in their order; `None` if it names one key.
fn range_of(op: &TxnOp) -> Option<(&KeyRange, Option<Page>)> {
    let (range, page) = match op {
        TxnOp::Put(_) => return None,
        TxnOp::DeleteRange(delete) => (&delete.range, None),
        TxnOp::Range(RangeRequest { range, projection: Projection::CountOnly, .. }) => {
            (range, None)
        }
        TxnOp::Range(RangeRequest { range, limit, projection, .. }) => {
            let RangeBounds { keys_default, keys_max, bytes_max } = Rules::CURRENT.range;
            let keys = limit.unwrap_or(keys_default).min(keys_max);
            let has_values = *projection == Projection::KeysAndValues;
            (range, Some(Page { keys, bytes: bytes_max, has_values }))
        }
    };
    (!matches!(range, KeyRange::Key(_))).then_some((range, page))
}

#[cfg(test)]
mod tests {
    use super::super::test_store::TestStore;
    use super::*;
    use crate::kv::data::{Compare, DeleteRange, Expected, Relation};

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
            reader.refusal_beyond(op, &work).unwrap()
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
            // The other list is not applied.
            assert_eq!(refusal(&txn(vec![], vec![read(range)]), 1, 1), None, "{prefix}");
        }
        let page =
            |prefix: &str| txn(vec![read(KeyRange::Prefix(prefix.to_owned().into()))], vec![]);
        assert_eq!(refusal(&page("live/"), 5, 2_000), None, "a page ends at its limit");
        assert_eq!(refusal(&page("dead/"), 5, 2_000), too_many);
    }
}
