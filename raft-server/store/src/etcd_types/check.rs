//! What is refused in a request whatever the store contains.

use std::collections::BTreeSet;

use super::error::Error;
use super::generated::etcd::range_request::{SortOrder, SortTarget};
use super::generated::etcd::request_op::Request;
use super::generated::etcd::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use super::keys::{Interval, key_range};

/// The longest request that enters the log.
#[doc(hidden)]
pub const REQUEST_BYTES_MAX: usize = 3 << 19;
/// The longest list of a transaction. A nested one has what the longest list around it leaves.
pub(super) const OPS_MAX: usize = 128;
/// The most operations at all depths together. Each put is compared with each deletion.
const ALL_OPS_MAX: usize = 8192 + OPS_MAX;
/// The most transactions within each other. Decoders of protocol buffers stop at about 50.
pub(super) const DEPTH_MAX: usize = 32;

#[doc(hidden)]
pub const fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EMPTY_KEY) } else { Ok(()) }
}

#[doc(hidden)]
pub fn check_range(range: &RangeRequest) -> Result<(), Error> {
    check_key(&range.key)?;
    let is_known = SortOrder::try_from(range.sort_order).is_ok()
        && SortTarget::try_from(range.sort_target).is_ok();
    if is_known { Ok(()) } else { Err(Error::INVALID_SORT) }
}

#[doc(hidden)]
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

#[doc(hidden)]
pub fn check_txn(txn: &TxnRequest) -> Result<(), Error> {
    check_lists(txn, OPS_MAX, DEPTH_MAX)?;
    if count_ops(txn) > ALL_OPS_MAX {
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
    deletions: Vec<Interval>,
}

impl<'a> Written<'a> {
    /// Refuses two puts of a key, and a put into a deleted range. As in etcd, a nested transaction may delete
    /// what an earlier nested one has put, and a deletion with an open end is in conflict with no put.
    fn by(ops: &'a [RequestOp]) -> Result<Self, Error> {
        let mut written = Self::default();
        let requests = || ops.iter().filter_map(|op| op.request.as_ref());
        for request in requests() {
            if let Request::RequestDeleteRange(delete) = request
                && delete.range_end[..] != [0]
            {
                written.deletions.push(Interval::of(&key_range(&delete.key, &delete.range_end)));
            }
        }
        for request in requests() {
            if let Request::RequestTxn(nested) = request {
                // One of the branches runs.
                let (success, failure) = (Self::by(&nested.success)?, Self::by(&nested.failure)?);
                success.puts.union(&failure.puts).try_for_each(|key| written.put(key))?;
                written.deletions.extend(success.deletions.into_iter().chain(failure.deletions));
            }
        }
        for request in requests() {
            if let Request::RequestPut(put) = request {
                written.put(&put.key)?;
            }
        }
        Ok(written)
    }

    fn put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        let is_deleted = self.deletions.iter().any(|deleted| deleted.contains(key));
        if is_deleted || !self.puts.insert(key) { Err(Error::DUPLICATE_KEY) } else { Ok(()) }
    }
}
