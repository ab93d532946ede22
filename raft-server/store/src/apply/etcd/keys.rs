//! Puts, deletions and transactions.

use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use super::reads::{self, Path, Step};
use crate::apply::store::Store;
use crate::error::CallError;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::response_op::Response;
use crate::etcd_types::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::etcd_types::{Error, LeaseId, key_range};
use crate::read::budget::Budget;
use crate::storage::lookup::Record;
use crate::storage::staged::{Before, NewVersion};

/// The operations of one command. Their changes have one revision.
pub(super) struct KeyWriter<'a> {
    store: &'a mut Store,
    budget: &'a mut Budget,
    has_changed: bool,
}

impl<'a> KeyWriter<'a> {
    /// Keeps all changes of `operations`, or none if they fail.
    pub(super) fn atomically<T>(
        store: &'a mut Store,
        budget: &'a mut Budget,
        operations: impl FnOnce(&mut Self) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let keys = store.state.keys;
        store.staged.begin();
        let mut writer = Self { store, budget, has_changed: false };
        let outcome = operations(&mut writer);
        if outcome.is_ok() {
            writer.store.state.revision = writer.revision();
            writer.store.staged.commit();
        } else {
            writer.store.state.keys = keys;
            writer.store.staged.roll_back();
        }
        outcome
    }

    pub(super) fn put(&mut self, put: &PutRequest) -> Result<PutResponse, CallError> {
        self.check_lease(put)?;
        let at = self.store.state.revision.next();
        let record = self.store.view().get(&put.key)?;
        let old = record.as_ref().map(Record::version).transpose()?;
        let kept = |ignores: bool| ignores.then(|| old.ok_or(Error::KEY_NOT_FOUND)).transpose();
        let value = kept(put.ignore_value)?.map(|old| Bytes::copy_from_slice(old.value));
        let lease =
            kept(put.ignore_lease)?.map_or_else(|| LeaseId::new(put.lease), |old| old.lease);
        let set = NewVersion::after(old, at, value.unwrap_or_else(|| put.value.clone()), lease);
        self.budget.charge_staged(&put.key, &set.value)?;
        let prev_kv = old.filter(|_| put.prev_kv).map(|old| old.message(put.key.clone()));
        prev_kv.iter().try_for_each(|kv| self.budget.charge_output(&kv.key, &kv.value))?;
        let before = old.as_ref().map(Before::of);
        drop(record);
        self.store.set(&put.key, set, before, at);
        self.has_changed = true;
        Ok(PutResponse { header: ResponseHeader::at(at), prev_kv })
    }

    pub(super) fn delete(
        &mut self,
        delete: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, CallError> {
        let (mut keys, mut prev_kvs) = (Vec::new(), Vec::new());
        let range = key_range(&delete.key, &delete.range_end);
        self.store.view().for_each(&range, None, self.budget, |key, version, budget| {
            budget.charge_staged(key, &[])?;
            let key = Bytes::copy_from_slice(key);
            if delete.prev_kv {
                budget.charge_output(&key, version.value)?;
                prev_kvs.push(version.message(key.clone()));
            }
            keys.push((key, Before::of(version)));
            Ok(ControlFlow::Continue(()))
        })?;
        let at = self.store.state.revision.next();
        for (key, before) in &keys {
            self.store.remove(key, *before, at);
            self.has_changed = true;
        }
        let deleted = i64::try_from(keys.len()).unwrap_or(i64::MAX);
        Ok(DeleteRangeResponse { header: ResponseHeader::at(self.revision()), deleted, prev_kvs })
    }

    pub(super) fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, CallError> {
        if txn.any(&|op| matches!(op, Request::RequestRange(range) if range.revision > 0)) {
            self.store.write_for_reads()?;
            self.store.staged.begin();
        }
        let path = Path::of(&self.store.view(), txn, self.budget)?;
        path.check(&|request| {
            let Request::RequestPut(put) = request else { return Ok(()) };
            if (put.ignore_value || put.ignore_lease) && self.store.view().get(&put.key)?.is_none()
            {
                return Err(Error::KEY_NOT_FOUND.into());
            }
            Ok(self.check_lease(put)?)
        })?;
        path.check_revisions(&self.store.state)?;
        self.run(&path)
    }

    fn run(&mut self, path: &Path<'_>) -> Result<TxnResponse, CallError> {
        let mut responses = Vec::with_capacity(path.steps.len());
        for step in &path.steps {
            let response = match step {
                Step::Op(Request::RequestRange(range)) => {
                    let (view, newest) = (self.store.view(), self.revision());
                    Response::ResponseRange(reads::range(&view, range, newest, self.budget)?)
                }
                Step::Op(Request::RequestPut(put)) => Response::ResponsePut(self.put(put)?),
                Step::Op(Request::RequestDeleteRange(delete)) => {
                    Response::ResponseDeleteRange(self.delete(delete)?)
                }
                Step::Op(Request::RequestTxn(_)) => unreachable!("a path has resolved it"),
                Step::Nested(nested) => Response::ResponseTxn(self.run(nested)?),
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        let header = Some(ResponseHeader::default());
        Ok(TxnResponse { header, succeeded: path.succeeded, responses })
    }

    fn check_lease(&self, put: &PutRequest) -> Result<(), Error> {
        let exists =
            put.lease == 0 || self.store.database.tables().leases.live(put.lease).is_some();
        if exists { Ok(()) } else { Err(Error::LEASE_NOT_FOUND) }
    }

    /// The revision of the store with the changes so far.
    const fn revision(&self) -> Revision {
        let before = self.store.state.revision;
        if self.has_changed { before.next() } else { before }
    }
}
