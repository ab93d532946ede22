//! Applies a request from the log of a stopped etcd as etcd would. That log also has the requests that etcd has refused.

use prost::Message;
use raft_core::LogId;
use raft_server_protocol::commands::Rules;

use super::command::apply_op;
use super::leases;
use crate::access::Grants;
use crate::apply::context::Context;
use crate::apply::store::Store;
use crate::error::CallError;
use crate::etcd_types::etcd::TxnRequest;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::{Code, Error};

/// etcd has none of these bounds.
const RULES: Rules = {
    let mut rules = Rules::V5;
    rules.visited_keys_max = 1 << 48;
    rules.staged_bytes_max = 1 << 48;
    rules.output_bytes_max = 1 << 48;
    rules
};

/// Why an entry is neither applied nor skipped. The log does not say which release has applied it.
pub(crate) const UNCERTAIN: &str = "only some releases of etcd permit it";

/// Who has sent a request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Sender {
    #[prost(string, tag = "2")]
    pub(crate) user: String,
    /// Of etcd's users and roles when the request was made. It begins at 1.
    #[prost(uint64, tag = "3")]
    pub(crate) auth_revision: u64,
}

/// Applies a request to an upgraded store, unless etcd refuses it. An error means that etcd's outcome is not known.
pub(crate) fn replay(
    store: &mut Store,
    id: LogId,
    sender: &Sender,
    op: Op,
) -> Result<(), CallError> {
    let applied = admit(store, sender, &op).and_then(|()| {
        if let Op::Revoke(revoke) = &op {
            leases::revoke_at_once(store, revoke.id)
        } else {
            // Nobody reads the output.
            let context = Context { kept_bytes_max: 0, ..Context::of(&RULES) };
            apply_op(store, id, op, &Grants::of_user(None), context).map(drop)
        }
    });
    match applied {
        Err(CallError::Refused(error)) if error.text().starts_with("etcdserver: ") => Ok(()),
        outcome => outcome,
    }
}

/// Checks the rights that etcd checks when it applies a request: none for a grant and for a compaction.
fn admit(store: &mut Store, sender: &Sender, op: &Op) -> Result<(), CallError> {
    let (grants, is_outdated) = {
        let tables = store.database.tables();
        let users = &tables.users;
        if !users.is_enabled || matches!(op, Op::Grant(_) | Op::Compact(_)) {
            return Ok(());
        }
        let rights = users.rights(users.account(&sender.user).as_ref());
        (rights.map(Grants::of_user), sender.auth_revision <= users.revision)
    };
    let is_root = grants.as_ref().is_ok_and(|it| it.permit_administration("replay").is_ok());
    if is_root && matches!(op, Op::Auth(_) | Op::Revoke(_)) {
        return Ok(());
    }
    let grants = if is_outdated { Err(Error::INVALID_TOKEN) } else { grants };
    if let Op::Revoke(revoke) = op {
        store.write_for_reads()?;
        if store.database.attached_keys(revoke.id, &[], 1, u64::MAX)?.is_empty() {
            return Ok(());
        }
        return leases::permit_keys(store, op, &grants?);
    }
    if let (Err(_), Op::Txn(txn)) = (&grants, op)
        && txn.compare.is_empty()
        && txn.ops().next().is_some()
        && checked_by_every_release(txn).ops().next().is_none()
    {
        return Err(Error::new(Code::Unknown, UNCERTAIN).into());
    }
    let grants = grants?;
    let permitted = grants.permit_command(op).map_err(|it| CallError::Refused(it.into()));
    let permitted = permitted.and_then(|()| leases::permit_keys(store, op, &grants));
    if let (Err(CallError::Refused(_)), Op::Txn(txn)) = (&permitted, op)
        && grants.permit_txn(&checked_by_every_release(txn)).is_ok()
    {
        return Err(Error::new(Code::Unknown, UNCERTAIN).into());
    }
    permitted
}

/// Earlier releases check neither nested transactions, nor what a put returns, nor the keys of its lease.
fn checked_by_every_release(txn: &TxnRequest) -> TxnRequest {
    let mut txn = txn.clone();
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        op.request.take_if(|request| matches!(request, Request::RequestTxn(_)));
        if let Some(Request::RequestPut(put)) = &mut op.request {
            put.prev_kv = false;
        }
    }
    txn
}
