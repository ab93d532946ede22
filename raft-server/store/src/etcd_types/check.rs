//! What is refused in a request whatever the store contains.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::error::Error;
use super::generated::etcd::range_request::{SortOrder, SortTarget};
use super::generated::etcd::request_op::Request;
use super::generated::etcd::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use super::keys::{Interval, key_range};

/// The longest request that enters the log, unless a node has another limit.
pub const REQUEST_BYTES_MAX: usize = 3 << 19;
/// The same for the longest list of a transaction. A nested one has what the longest list around it leaves.
pub const OPS_MAX: usize = 128;
/// The most operations at all depths together, unless two full branches have more.
const ALL_OPS_MAX: usize = 8192 + OPS_MAX;
/// The most transactions within each other. Decoders of protocol buffers stop at about 50.
pub(super) const DEPTH_MAX: usize = 32;

/// Refuses an empty key.
pub const fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EMPTY_KEY) } else { Ok(()) }
}

/// Refuses an empty key, and an unknown sort order or target.
pub fn check_range(range: &RangeRequest) -> Result<(), Error> {
    check_key(&range.key)?;
    let is_known = SortOrder::try_from(range.sort_order).is_ok()
        && SortTarget::try_from(range.sort_target).is_ok();
    if is_known { Ok(()) } else { Err(Error::INVALID_SORT) }
}

/// Refuses an empty key, and options that contradict each other.
pub fn check_put(put: &PutRequest) -> Result<(), Error> {
    check_key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(Error::VALUE_PROVIDED);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Error::LEASE_PROVIDED);
    }
    Ok(())
}

/// Checks a transaction's operations, their number and their nesting.
pub fn check_txn(txn: &TxnRequest, ops_max: usize) -> Result<(), Error> {
    check_lists(txn, ops_max, DEPTH_MAX)?;
    if count_ops(txn) > ALL_OPS_MAX.max(ops_max.saturating_mul(2)) {
        return Err(Error::TOO_MANY_OPS);
    }
    Written::by(&txn.success)?;
    Written::by(&txn.failure).map(drop)
}

fn count_ops(txn: &TxnRequest) -> usize {
    txn.ops()
        .map(|op| if let Request::RequestTxn(nested) = op { 1 + count_ops(nested) } else { 1 })
        .sum()
}

fn check_lists(txn: &TxnRequest, ops_max: usize, depth_max: usize) -> Result<(), Error> {
    let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if longest > ops_max || depth_max == 0 {
        return Err(Error::TOO_MANY_OPS);
    }
    txn.compare.iter().try_for_each(|compare| check_key(&compare.key))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
        Some(Request::RequestRange(range)) => check_range(range),
        Some(Request::RequestPut(put)) => check_put(put),
        Some(Request::RequestDeleteRange(delete)) => check_key(&delete.key),
        Some(Request::RequestTxn(nested)) => check_lists(nested, ops_max - longest, depth_max - 1),
        None => Err(Error::KEY_NOT_FOUND),
    })
}

/// What a list of operations may write.
#[derive(Default)]
struct Written<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// The start and the end of intervals that do not overlap.
    deletions: BTreeMap<Bytes, Bytes>,
}

impl<'a> Written<'a> {
    /// Refuses two puts of a key, and a put into a deleted range. As in etcd, a nested transaction may delete
    /// what an earlier nested one has put, and a deletion with an open end is in conflict with no put.
    fn by(ops: &'a [RequestOp]) -> Result<Self, Error> {
        let mut written = Self::default();
        let requests = || ops.iter().filter_map(|op| op.request.as_ref());
        for request in requests() {
            if let Request::RequestDeleteRange(delete) = request
                && let Interval { start, end: Some(end) } =
                    Interval::of(&key_range(&delete.key, &delete.range_end))
                && start < end
            {
                written.delete(start, end);
            }
        }
        for request in requests() {
            if let Request::RequestTxn(nested) = request {
                // One of the branches runs.
                let (success, failure) = (Self::by(&nested.success)?, Self::by(&nested.failure)?);
                success.puts.union(&failure.puts).try_for_each(|key| written.put(key))?;
                for (start, end) in success.deletions.into_iter().chain(failure.deletions) {
                    written.delete(start, end);
                }
            }
        }
        for request in requests() {
            if let Request::RequestPut(put) = request {
                written.put(&put.key)?;
            }
        }
        Ok(written)
    }

    fn delete(&mut self, mut start: Bytes, mut end: Bytes) {
        while let Some((first, last)) = self.last_from(&end).filter(|(_, last)| **last >= start) {
            let first = first.clone();
            end = end.max(last.clone());
            self.deletions.remove(&first);
            start = start.min(first);
        }
        self.deletions.insert(start, end);
    }

    /// The last deletion that begins at the key or before it.
    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.deletions.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
    }

    fn put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        let is_deleted = self.last_from(key).is_some_and(|(_, end)| key < &end[..]);
        if is_deleted || !self.puts.insert(key) { Err(Error::DUPLICATE_KEY) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_types::etcd::DeleteRangeRequest;

    #[test]
    fn put_is_refused_exactly_if_one_of_the_deletions_has_its_key() {
        let key = |byte: u8| Bytes::from(vec![byte]);
        let spans: Vec<_> = (1..6).flat_map(|start| (1..6).map(move |end| start..end)).collect();
        let pairs = spans.iter().flat_map(|a| spans.iter().map(move |b| (a, b)));
        for deleted in pairs.flat_map(|(a, b)| spans.iter().map(move |c| [a, b, c])) {
            let deletions = deleted.map(|span| {
                let (key, range_end) = (key(span.start), key(span.end));
                Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
            });
            for written in 1..5 {
                let put =
                    Request::RequestPut(PutRequest { key: key(written), ..Default::default() });
                let ops = deletions.iter().cloned().chain([put]);
                let success = ops.map(|it| RequestOp { request: Some(it) }).collect();
                let checked = check_txn(&TxnRequest { success, ..Default::default() }, OPS_MAX);
                let is_deleted = deleted.iter().any(|span| span.contains(&written));
                assert_eq!(checked.is_err(), is_deleted, "{written} and {deleted:?}");
            }
        }
    }
}
