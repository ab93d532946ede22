//! Puts, deletions and transactions, in the terms of the [`Executor`].

use bytes::Bytes;

use super::reads::{self, Path, Step};
use crate::apply::executor::{Executor, Returns};
use crate::apply::store::Store;
use crate::error::CallError;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::response_op::Response;
use crate::etcd_types::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, ResponseHeader,
    ResponseOp, TxnRequest, TxnResponse,
};
use crate::etcd_types::{Error, LeaseId, header_at, key_range};

pub(super) fn put(executor: &mut Executor<'_>, put: &PutRequest) -> Result<PutResponse, CallError> {
    check_lease(executor.store, put)?;
    let (value, lease) = value_and_lease(executor.store, put)?;
    if put.ignore_value {
        executor.budget.charge_copies(&value)?;
    }
    let prev_kv = executor.put(&put.key, value, lease, returns(put.prev_kv))?;
    Ok(PutResponse { header: header_at(executor.revision()), prev_kv })
}

pub(super) fn delete(
    executor: &mut Executor<'_>,
    delete: &DeleteRangeRequest,
) -> Result<DeleteRangeResponse, CallError> {
    let range = key_range(&delete.key, &delete.range_end);
    let (count, prev_kvs) = executor.delete(&range, returns(delete.prev_kv))?;
    let deleted = i64::try_from(count).unwrap_or(i64::MAX);
    Ok(DeleteRangeResponse { header: header_at(executor.revision()), deleted, prev_kvs })
}

pub(super) fn txn(executor: &mut Executor<'_>, txn: &TxnRequest) -> Result<TxnResponse, CallError> {
    let Executor { store, budget, .. } = executor;
    if txn.any(&|op| matches!(op, Request::RequestRange(range) if range.revision > 0)) {
        store.write_for_reads()?;
    }
    let path = Path::of(&store.view(), txn, budget)?;
    path.check(&|request| {
        let Request::RequestPut(put) = request else { return Ok(()) };
        value_and_lease(store, put)?;
        Ok(check_lease(store, put)?)
    })?;
    path.check_revisions(&store.state)?;
    executor.begin_txn();
    run(executor, &path)
}

fn run(executor: &mut Executor<'_>, path: &Path<'_>) -> Result<TxnResponse, CallError> {
    let mut responses = Vec::with_capacity(path.steps.len());
    for step in &path.steps {
        let response = match step {
            Step::Op(Request::RequestRange(range)) => {
                executor.counts.ranges += 1;
                let (view, newest) = (executor.store.view(), executor.revision());
                Response::ResponseRange(reads::range(&view, range, newest, &mut executor.budget)?)
            }
            Step::Op(Request::RequestPut(request)) => {
                Response::ResponsePut(put(executor, request)?)
            }
            Step::Op(Request::RequestDeleteRange(request)) => {
                Response::ResponseDeleteRange(delete(executor, request)?)
            }
            Step::Op(Request::RequestTxn(_)) => unreachable!("a path has resolved it"),
            Step::Nested(nested) => Response::ResponseTxn(run(executor, nested)?),
        };
        responses.push(ResponseOp { response: Some(response) });
    }
    let header = Some(ResponseHeader::default());
    Ok(TxnResponse { header, succeeded: path.succeeded, responses })
}

/// What a put writes. It may keep either from the key, which must exist then.
fn value_and_lease(store: &Store, put: &PutRequest) -> Result<(Bytes, Option<LeaseId>), CallError> {
    let (value, lease) = (put.value.clone(), LeaseId::new(put.lease));
    if !put.ignore_value && !put.ignore_lease {
        return Ok((value, lease));
    }
    let record = store.view().get(&put.key)?.ok_or(Error::KEY_NOT_FOUND)?;
    let old = record.version()?;
    let value = if put.ignore_value { store.view().values().copy(old.value)? } else { value };
    Ok((value, if put.ignore_lease { old.lease } else { lease }))
}

fn check_lease(store: &Store, put: &PutRequest) -> Result<(), Error> {
    let exists = put.lease == 0 || store.database.tables().leases.live(put.lease).is_some();
    if exists { Ok(()) } else { Err(Error::LEASE_NOT_FOUND) }
}

fn returns(is_requested: bool) -> Returns<KeyValue> {
    is_requested.then_some(|version, key, values| version.message(key, values))
}
