//! The rights that the operations of etcd's API need.

use bytes::Bytes;

use super::denied::{Denied, Right};
use super::grants::Grants;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::{DeleteRangeRequest, PutRequest, TxnRequest};
use crate::etcd_types::store::command::Op;
use crate::etcd_types::{Error, key_range};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::access::commands";

impl Grants {
    /// Checks an operation, without the keys of the leases that it names.
    pub fn permit_command(&self, op: &Op) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        match op {
            Op::Put(put) => self.permit_put(put),
            Op::DeleteRange(delete) => self.permit_delete(delete),
            Op::Txn(txn) => self.permit_txn(txn),
            Op::Grant(_) => self.permit_holding_leases(),
            Op::Revoke(_) => self.require(Right::WriteSome),
            Op::Compact(_) => self.permit_administration("compact the history of the store"),
            Op::Alarm(_) => self.permit_administration("change alarms"),
            Op::Check(_) | Op::Differs(_) => self.permit_administration("check for corruption"),
            Op::Auth(_) => self.permit_administration("change users and roles"),
            Op::Begin(_) | Op::Expire(_) | Op::Publish(_) | Op::Login(_) | Op::Checked(_) => Ok(()),
        }
    }

    /// Checks that the client may grant and renew leases. Every user may, as in etcd, so only the roles in the
    /// configuration decide.
    pub fn permit_holding_leases(&self) -> Result<(), Denied> {
        self.with_user(None).require(Right::WriteSome)
    }

    /// Both branches count, and a comparison reads its keys.
    pub fn permit_txn(&self, txn: &TxnRequest) -> Result<(), Denied> {
        txn.compare.iter().try_for_each(|it| self.permit_read(&it.key, &it.range_end))?;
        txn.ops().try_for_each(|op| match op {
            Request::RequestRange(range) => self.permit_read(&range.key, &range.range_end),
            Request::RequestPut(put) => self.permit_put(put),
            Request::RequestDeleteRange(delete) => self.permit_delete(delete),
            Request::RequestTxn(nested) => self.permit_txn(nested),
        })
    }

    /// Fails unless the client may read this range.
    pub fn permit_read(&self, key: &Bytes, range_end: &Bytes) -> Result<(), Denied> {
        if self.has_all_keys() {
            return Ok(());
        }
        self.require(Right::Read(key_range(key, range_end)))
    }

    fn permit_put(&self, put: &PutRequest) -> Result<(), Denied> {
        self.permit_write(&key_range(&put.key, &Bytes::new()), put.prev_kv)
    }

    fn permit_delete(&self, delete: &DeleteRangeRequest) -> Result<(), Denied> {
        self.permit_write(&key_range(&delete.key, &delete.range_end), delete.prev_kv)
    }
}

/// Clients compare the whole text, so the missing right is in the log only.
impl From<Denied> for Error {
    fn from(denied: Denied) -> Self {
        tracing::debug!(target: TARGET, "{denied}");
        Self::PERMISSION_DENIED
    }
}
